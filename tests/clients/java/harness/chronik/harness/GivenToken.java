package chronik.harness;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/** Hands the token of the environment to a client, in every version of kafka-clients. */
public final class GivenToken implements AuthenticateCallbackHandler {
    // The client only plans its next question by it.
    private static final Duration LIFETIME = Duration.ofHours(1);

    private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}

    @Override
    public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

    @Override
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
        for (Callback callback : callbacks) {
            if (!(callback instanceof OAuthBearerTokenCallback asked)) {
                throw new UnsupportedCallbackException(callback);
            }
            long now = System.currentTimeMillis();
            asked.token(new Token(Security.TOKEN, Set.of(), now + LIFETIME.toMillis(), "suite", now));
        }
    }

    @Override
    public void close() {}
}
