import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.github.erosb.jsonsKema.IJsonValue;
import com.github.erosb.jsonsKema.JsonParser;
import com.github.erosb.jsonsKema.PrepopulatedSchemaClient;
import com.github.erosb.jsonsKema.SchemaClient;
import com.github.erosb.jsonsKema.SchemaLoaderConfig;
import com.squareup.wire.schema.Location;
import com.squareup.wire.schema.internal.parser.ProtoParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.everit.json.schema.loader.SchemaLoader;
import org.json.JSONObject;

/** Says whether the libraries under Confluent's clients load a schema. They fetch no document. */
public class LoaderPeer {
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] args) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            JsonNode question = JSON.readTree(line);
            ObjectNode answer = JSON.createObjectNode();
            try {
                load(question.get("format").asText(), question.get("schema").asText());
            } catch (Exception error) {
                answer.put("error", error.toString());
            }
            System.out.write(JSON.writeValueAsBytes(answer));
            System.out.println();
        }
    }

    static void load(String format, String text) throws IOException {
        if (format.equals("PROTOBUF")) {
            ProtoParser.Companion.parse(Location.get(""), text);
        } else if (JSON.readTree(text).path("$schema").asText().contains("/draft/20")) {
            var config = new SchemaLoaderConfig(new PrepopulatedSchemaClient(new Offline(), Map.of()), URI.create("mem://input"), Map.of());
            new com.github.erosb.jsonsKema.SchemaLoader(new JsonParser(text).parse(), config).load();
        } else {
            var builder = SchemaLoader.builder().schemaClient(LoaderPeer::refuse).useDefaults(true).draftV7Support();
            builder.schemaJson(new JSONObject(text)).build().load().build();
        }
    }

    static <T> T refuse(Object address) {
        throw new IllegalArgumentException(address + " is not fetched");
    }

    static class Offline implements SchemaClient {
        public InputStream get(URI address) {
            return refuse(address);
        }

        public IJsonValue getParsed(URI address) {
            return refuse(address);
        }
    }
}
