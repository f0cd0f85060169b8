# A reader on Ruby's Net::HTTP. test_stock.py describes its input and output.

require "json"
require "net/http"
require "openssl"

STREAM = ARGV.fetch(0)
$stdout.sync = true

def pause
  puts "paused"
  $stdin.gets
end

def require_success(response)
  abort "#{response.code}: #{response.body}" unless response.code == "200"
end

# Returns whether a retry can get another status.
def temporary?(response)
  response.code.start_with?("5") || %w[408 429].include?(response.code)
end

# Returns the offset behind the bootstrap.
def bootstrap
  accept = { "Accept" => "application/vnd.headwater.frames" }
  response = Net::HTTP.get_response(URI("#{STREAM}/bootstrap"), accept)
  require_success(response)
  frames = response.body.b
  position = 0
  while position < frames.size
    length = frames.unpack1("N", offset: position)
    frame = frames[position + 4, length]
    puts position.zero? ? "snapshot #{frame}" : "messages [#{frame}]"
    position += 4 + length
  end
  response["Stream-Next-Offset"]
end

# Returns the offset of the tail.
def catch_up(offset)
  loop do
    response = Net::HTTP.get_response(URI("#{STREAM}?offset=#{offset}"))
    require_success(response)
    puts "messages #{response.body}"
    offset = response["Stream-Next-Offset"]
    return offset if response["Stream-Up-To-Date"]
  end
end

# Yields the fields of each event of a response.
def parse_events(response)
  text = "".b
  response.read_body do |chunk|
    *events, text = (text + chunk).split("\n\n", -1)
    text ||= "".b
    events.each do |event|
      fields = event.lines(chomp: true).map { |line| line.split(/: ?/, 2) }.group_by(&:first)
      yield fields.transform_values { |lines| lines.map(&:last).join("\n") }
    end
  end
end

# Yields each event of one SSE request.
def each_event(offset, &block)
  uri = URI("#{STREAM}?live=sse&offset=#{offset}")
  # By default, Net::HTTP repeats a broken request with its old offset, and so repeats messages.
  Net::HTTP.start(uri.host, uri.port, use_ssl: uri.scheme == "https", max_retries: 0) do |http|
    http.request_get(uri) do |response|
      next if temporary?(response)

      require_success(response)
      parse_events(response, &block)
    end
  end
rescue IOError, SystemCallError, OpenSSL::SSL::SSLError => error
  warn error
end

offset = bootstrap
pause
offset = catch_up(offset)
pause
loop do
  each_event(offset) do |event|
    offset = event.fetch("id", offset)
    puts "messages #{event["data"]}" if event["event"] == "data"
    exit if event["event"] == "control" && JSON.parse(event["data"])["streamClosed"]
  end
  sleep 0.2
end
