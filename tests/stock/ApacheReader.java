// A reader on Apache HttpClient 5. test_stock.py describes its input and output.

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import org.apache.hc.client5.http.classic.methods.HttpGet;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.core5.http.ClassicHttpResponse;

public class ApacheReader {
    static String offset;

    public static void main(String[] arguments) throws Exception {
        var client = HttpClients.createDefault();
        var stream = arguments[0];
        var bootstrap = new HttpGet(stream + "/bootstrap");
        bootstrap.setHeader("Accept", "application/vnd.headwater.frames");
        offset = client.execute(bootstrap, ApacheReader::readBootstrap);
        pause();
        for (var isUpToDate = false; !isUpToDate; ) {
            var page = new HttpGet(stream + "?offset=" + offset);
            isUpToDate = client.execute(page, ApacheReader::readPage);
        }
        pause();
        while (true) {
            try {
                var events = new HttpGet(stream + "?live=sse&offset=" + offset);
                if (client.execute(events, ApacheReader::readEvents)) {
                    return;
                }
            } catch (IOException error) {
                System.err.println(error);
            }
            Thread.sleep(200);
        }
    }

    static void pause() throws IOException {
        System.out.println("paused");
        System.in.read();
    }

    static void requireSuccess(ClassicHttpResponse response) {
        if (response.getCode() != 200) {
            throw new IllegalStateException("the status is " + response.getCode());
        }
    }

    /** Returns the offset behind the bootstrap. */
    static String readBootstrap(ClassicHttpResponse response) throws IOException {
        requireSuccess(response);
        var body = response.getEntity().getContent().readAllBytes();
        var frames = new DataInputStream(new ByteArrayInputStream(body));
        for (var form = "snapshot %s%n"; frames.available() > 0; form = "messages [%s]%n") {
            System.out.print(form.formatted(new String(frames.readNBytes(frames.readInt()), UTF_8)));
        }
        return response.getFirstHeader("Stream-Next-Offset").getValue();
    }

    /** Returns whether the page reaches the tail. */
    static boolean readPage(ClassicHttpResponse response) throws IOException {
        requireSuccess(response);
        var body = response.getEntity().getContent().readAllBytes();
        System.out.println("messages " + new String(body, UTF_8));
        offset = response.getFirstHeader("Stream-Next-Offset").getValue();
        return response.containsHeader("Stream-Up-To-Date");
    }

    /** Returns whether the stream is closed. */
    static boolean readEvents(ClassicHttpResponse response) throws IOException {
        // A retry can get another status than these.
        if (response.getCode() >= 500 || response.getCode() == 408 || response.getCode() == 429) {
            return false;
        }
        requireSuccess(response);
        var lines = new BufferedReader(new InputStreamReader(response.getEntity().getContent(), UTF_8));
        var fields = new HashMap<String, String>();
        for (String line; (line = lines.readLine()) != null; ) {
            if (!line.isEmpty()) {
                var field = line.split(": ?", 2);
                fields.merge(field[0], field[1], (earlier, next) -> earlier + "\n" + next);
                continue;
            }
            offset = fields.get("id");
            if (fields.get("event").equals("data")) {
                System.out.println("messages " + fields.get("data"));
            } else if (fields.get("data").contains("streamClosed")) {
                return true;
            }
            fields.clear();
        }
        return false;
    }
}
