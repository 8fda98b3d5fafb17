import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import javax.tools.ToolProvider;
import org.apache.avro.Schema;
import org.apache.avro.compiler.specific.SpecificCompiler;
import org.apache.avro.specific.SpecificData;

/** Generates and compiles the classes of Avro schemas, and prints the schema of each class as a serializer sends it. */
public class GeneratedClasses {
    /** The arguments are an empty folder, and then each schema after those that it refers to. */
    public static void main(String[] args) throws Exception {
        Path folder = Path.of(args[0]);
        var parser = new Schema.Parser();
        List<String> names = new ArrayList<>();
        for (String text : List.of(args).subList(1, args.length)) {
            Schema schema = parser.parse(text);
            new SpecificCompiler(schema).compileToDestination(null, folder.toFile());
            names.add(schema.getFullName());
        }
        try (var files = Files.walk(folder)) {
            String[] sources = files.filter(Files::isRegularFile).map(Path::toString).toArray(String[]::new);
            if (ToolProvider.getSystemJavaCompiler().run(null, null, null, sources) != 0) {
                throw new IllegalStateException("the generated classes do not compile");
            }
        }
        try (var loader = new URLClassLoader(new URL[] {folder.toUri().toURL()})) {
            for (String name : names) {
                System.out.println(SpecificData.get().getSchema(loader.loadClass(name)));
            }
        }
    }
}
