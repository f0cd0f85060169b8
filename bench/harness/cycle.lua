-- Lets wrk send the requests of a file in a cycle. `rates.py` writes that file and reads the result.
-- The arguments are the file, the number of threads, the first sequence number and its placeholder.

local threads_set_up = 0

function setup(thread)
  thread:set("thread_number", threads_set_up)
  threads_set_up = threads_set_up + 1
end

local requests, position, sequence, placeholder = {}, 1, 0, ""
local has_sequence, is_trial = false, false

function init(args)
  local file, number = assert(io.open(args[1], "rb")), 0
  for length in file:lines() do
    local text = file:read(tonumber(length))
    if number % tonumber(args[2]) == thread_number then
      table.insert(requests, text)
    end
    number = number + 1
  end
  sequence, placeholder = tonumber(args[3]), args[4]
  has_sequence = requests[1]:find(placeholder, 1, true) ~= nil
  -- wrk asks its first thread for one request that it only checks.
  is_trial = thread_number == 0
end

function request()
  local text = requests[position]
  if has_sequence then
    text = text:gsub(placeholder, sequence)
  end
  if is_trial then
    is_trial = false
  elseif position < #requests then
    position = position + 1
  else
    position, sequence = 1, sequence + 1
  end
  return text
end

function done(summary)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.status + errors.timeout
  print(summary.requests, summary.duration, failed)
end
