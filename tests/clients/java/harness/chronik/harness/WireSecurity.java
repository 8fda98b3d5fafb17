package chronik.harness;

import java.io.EOFException;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.NameCallback;
import javax.security.auth.callback.PasswordCallback;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.security.scram.internals.ScramSaslClientProvider;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/** TLS and the login for requests that are written by hand. */
final class WireSecurity {
    private static final short SASL_HANDSHAKE = 17;
    private static final short SASL_AUTHENTICATE = 36;

    private WireSecurity() {}

    /** The connection, within TLS if the environment asks for it. */
    static Socket encrypted(Socket plain, String host) throws IOException {
        if (!Security.hasTls()) {
            return plain;
        }
        try (DefaultSslEngineFactory factory = new DefaultSslEngineFactory()) {
            factory.configure(new AdminClientConfig(Security.with(Map.of("bootstrap.servers", host))).values());
            return factory.sslContext().getSocketFactory().createSocket(plain, host, plain.getPort(), true);
        }
    }

    /** Logs in if the environment names a mechanism. */
    static void logIn(Wire wire) throws IOException {
        if (Security.MECHANISM.isEmpty()) {
            return;
        }
        byte[] name = Security.MECHANISM.getBytes(StandardCharsets.UTF_8);
        ByteBuffer handshake = ByteBuffer.allocate(Short.BYTES + name.length).putShort((short) name.length).put(name);
        ask(wire, SASL_HANDSHAKE, (short) 1, handshake);
        if (!Security.TOKEN.isEmpty()) {
            authenticate(wire, ("n,,\1auth=Bearer " + Security.TOKEN + "\1\1").getBytes(StandardCharsets.UTF_8));
            return;
        }
        ScramSaslClientProvider.initialize();
        SaslClient client = Sasl.createSaslClient(
                new String[] {Security.MECHANISM}, null, "kafka", "broker", Map.of(), WireSecurity::credentials);
        byte[] challenge = {};
        while (!client.isComplete()) {
            byte[] response = client.evaluateChallenge(challenge);
            if (response != null) {
                challenge = authenticate(wire, response);
            }
        }
    }

    private static void credentials(Callback[] callbacks) {
        for (Callback callback : callbacks) {
            if (callback instanceof NameCallback user) {
                user.setName(Security.USER);
            } else if (callback instanceof PasswordCallback password) {
                password.setPassword(Security.PASSWORD.toCharArray());
            }
        }
    }

    private static byte[] authenticate(Wire wire, byte[] message) throws IOException {
        ByteBuffer request = ByteBuffer.allocate(Integer.BYTES + message.length).putInt(message.length).put(message);
        ByteBuffer answer = ask(wire, SASL_AUTHENTICATE, (short) 0, request);
        int errorMessage = Math.max(answer.getShort(), 0);
        answer.position(answer.position() + errorMessage);
        byte[] challenge = new byte[answer.getInt()];
        answer.get(challenge);
        return challenge;
    }

    /** The answer behind its error code, which must be none. */
    private static ByteBuffer ask(Wire wire, short api, short version, ByteBuffer body) throws IOException {
        wire.send(api, version, body.array());
        ByteBuffer answer = wire.receive().orElseThrow(() -> new EOFException("closed during the login"));
        Expect.equal("error code of API " + api, (short) 0, answer.getShort());
        return answer;
    }
}
