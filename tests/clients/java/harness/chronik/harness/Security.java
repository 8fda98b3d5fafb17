package chronik.harness;

import java.io.IOException;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;

/** How a client connects and logs in, taken from the environment. What is not set there is empty here. */
public final class Security {
    static final String PROTOCOL = variable("PROTOCOL");
    static final String MECHANISM = variable("MECHANISM");
    static final String USER = variable("USER");
    static final String PASSWORD = variable("PASSWORD");
    static final String TOKEN = variable("TOKEN");
    private static final String CA = variable("CA");
    private static final String CERTIFICATE = variable("CERTIFICATE");
    private static final String KEY = variable("KEY");

    private static final String MODULES = "org.apache.kafka.common.security.";

    private Security() {}

    /** Whether the broker is a secured one, which also has an authorizer. */
    public static boolean isOn() {
        return !PROTOCOL.isEmpty();
    }

    static boolean hasTls() {
        return PROTOCOL.endsWith("SSL");
    }

    /** The settings of a client, and with them those of security. */
    public static Map<String, Object> with(Map<String, ?> others) {
        Map<String, Object> all = new HashMap<>(others);
        all.putAll(settings());
        return all;
    }

    /** The settings as a file of properties has them, once for each prefix of their keys. */
    public static String asFile(String... prefixes) throws IOException {
        Properties properties = new Properties();
        for (String prefix : prefixes) {
            settings().forEach((key, value) -> properties.put(prefix + key, value));
        }
        StringWriter text = new StringWriter();
        properties.store(text, null);
        return text.toString();
    }

    /** The settings of any client; none for plain text. */
    public static Map<String, String> settings() {
        Map<String, String> settings = new HashMap<>();
        if (isOn()) {
            settings.put("security.protocol", PROTOCOL);
        }
        if (hasTls()) {
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", CA);
        }
        if (!CERTIFICATE.isEmpty()) {
            settings.put("ssl.keystore.type", "PEM");
            settings.put("ssl.keystore.certificate.chain", read(CERTIFICATE));
            settings.put("ssl.keystore.key", read(KEY));
        }
        if (!MECHANISM.isEmpty()) {
            settings.put("sasl.mechanism", MECHANISM);
            settings.put("sasl.jaas.config", loginModule());
        }
        if (!TOKEN.isEmpty()) {
            settings.put("sasl.login.callback.handler.class", GivenToken.class.getName());
        }
        return settings;
    }

    private static String loginModule() {
        if (MECHANISM.equals("OAUTHBEARER")) {
            return MODULES + "oauthbearer.OAuthBearerLoginModule required;";
        }
        String module = MECHANISM.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return "%s%s required username=\"%s\" password=\"%s\";".formatted(MODULES, module, USER, PASSWORD);
    }

    private static String read(String file) {
        try {
            return Files.readString(Path.of(file));
        } catch (IOException failed) {
            throw new UncheckedIOException(failed);
        }
    }

    private static String variable(String name) {
        return System.getenv().getOrDefault("SECURITY_" + name, "");
    }
}
