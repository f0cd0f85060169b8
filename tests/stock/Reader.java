// A reader on Java's HttpClient. test_stock.py describes its input and output.

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;

public class Reader {
    static final HttpClient client = HttpClient.newHttpClient();
    static String stream;
    static String offset;

    public static void main(String[] arguments) throws Exception {
        stream = arguments[0];
        bootstrap();
        pause();
        catchUp();
        pause();
        while (!follow()) {
            Thread.sleep(200);
        }
    }

    static HttpRequest.Builder get(String suffix) {
        return HttpRequest.newBuilder(URI.create(stream + suffix));
    }

    static void pause() throws IOException {
        System.out.println("paused");
        System.in.read();
    }

    static void requireSuccess(int status) {
        if (status != 200) {
            throw new IllegalStateException("the status is " + status);
        }
    }

    /** Returns whether a retry can get another status. */
    static boolean isTemporary(int status) {
        return status >= 500 || status == 408 || status == 429;
    }

    static void bootstrap() throws Exception {
        var request = get("/bootstrap").header("Accept", "application/vnd.headwater.frames");
        var response = client.send(request.build(), BodyHandlers.ofByteArray());
        requireSuccess(response.statusCode());
        var frames = ByteBuffer.wrap(response.body());
        System.out.println("snapshot " + nextFrame(frames));
        while (frames.hasRemaining()) {
            System.out.println("messages [" + nextFrame(frames) + "]");
        }
        offset = response.headers().firstValue("Stream-Next-Offset").orElseThrow();
    }

    static String nextFrame(ByteBuffer frames) {
        var frame = new byte[frames.getInt()];
        frames.get(frame);
        return new String(frame, StandardCharsets.UTF_8);
    }

    static void catchUp() throws Exception {
        for (var isUpToDate = false; !isUpToDate; ) {
            var response = client.send(get("?offset=" + offset).build(), BodyHandlers.ofString());
            requireSuccess(response.statusCode());
            System.out.println("messages " + response.body());
            offset = response.headers().firstValue("Stream-Next-Offset").orElseThrow();
            isUpToDate = response.headers().firstValue("Stream-Up-To-Date").isPresent();
        }
    }

    /** Reads one SSE response. Returns whether the stream is closed. */
    static boolean follow() throws InterruptedException {
        try {
            var request = get("?live=sse&offset=" + offset).build();
            var response = client.send(request, BodyHandlers.ofLines());
            if (isTemporary(response.statusCode())) {
                response.body().close();
                return false;
            }
            requireSuccess(response.statusCode());
            var event = new HashMap<String, String>();
            var lines = response.body().iterator();
            while (lines.hasNext()) {
                var field = lines.next().split(": ?", 2);
                if (field.length == 2) {
                    event.merge(field[0], field[1], (earlier, line) -> earlier + "\n" + line);
                } else if (field[0].isEmpty()) {
                    offset = event.get("id");
                    if (event.get("event").equals("data")) {
                        System.out.println("messages " + event.get("data"));
                    } else if (event.get("data").contains("streamClosed")) {
                        return true;
                    }
                    event.clear();
                }
            }
        } catch (IOException | UncheckedIOException error) {
            System.err.println(error);
        }
        return false;
    }
}
