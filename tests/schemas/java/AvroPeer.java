import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;

/** Answers the cases of schema_driver.py with Apache Avro's library. */
public class AvroPeer {
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] args) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.write(JSON.writeValueAsBytes(answer(JSON.readTree(line))));
            System.out.println();
        }
    }

    @SuppressWarnings("deprecation")
    static ObjectNode answer(JsonNode question) throws IOException {
        ObjectNode answer = JSON.createObjectNode();
        List<Schema> imports = new ArrayList<>();
        Schema schema;
        Schema earlier;
        try {
            schema = parse(question, imports);
            earlier = question.has("earlier") ? parse(question.get("earlier"), new ArrayList<>()) : null;
        } catch (RuntimeException error) {
            return answer.put("error", error.toString());
        }
        answer.put("text", schema.toString(imports, false));
        if (earlier != null) {
            answer.put("backward", reads(schema, earlier)).put("forward", reads(earlier, schema));
        }
        ArrayNode texts = answer.putArray("avro_values");
        ArrayNode blocks = answer.putArray("in_blocks");
        for (JsonNode payload : question.path("payloads")) {
            var decoder = DecoderFactory.get().binaryDecoder(payload.binaryValue(), null);
            Object value = new GenericDatumReader<>(schema).read(null, decoder);
            var out = new ByteArrayOutputStream();
            write(schema, value, EncoderFactory.get().jsonEncoder(schema, out));
            texts.add(out.toString(StandardCharsets.UTF_8));
            out = new ByteArrayOutputStream();
            write(schema, value, new EncoderFactory().configureBlockSize(64).blockingBinaryEncoder(out, null));
            blocks.add(out.toByteArray());
        }
        return answer;
    }

    static Schema parse(JsonNode question, List<Schema> imports) {
        var parser = new Schema.Parser(NameValidator.STRICT_VALIDATOR);
        for (JsonNode pair : question.path("imports")) {
            imports.add(parser.parse(pair.get(1).asText()));
        }
        return parser.parse(question.get("schema").asText());
    }

    static boolean reads(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer)
                    .getResult().getIncompatibilities().isEmpty();
        } catch (AvroRuntimeException twoFieldsMatchOne) {
            return false;
        }
    }

    static void write(Schema schema, Object value, Encoder encoder) throws IOException {
        new GenericDatumWriter<>(schema).write(value, encoder);
        encoder.flush();
    }
}
