//! Authentication, TLS and authorization. Most can carry a listener prefix.

use crate::config::key::{ANY, Validator, at_least, between, config_keys};

const CLIENT_AUTH: &[&str] = &["required", "requested", "none"];
const ASSERTION_ALGORITHMS: &[&str] = &["ES256", "RS256"];

config_keys! { SECURITY:
    "allow.everyone.if.no.acl.found" Boolean ["false"] ANY, ReadOnly Honoured
        "Allows everybody to use a resource that has no ACL.";
    "authorizer.class.name" String [""] ANY, ReadOnly Honoured
        "Turns ACLs on if it names Kafka's StandardAuthorizer, which is built in.";
    "chronik.oauthbearer.groups.claim.name" String ["groups"] ANY, ReadOnly Honoured
        "Claim that holds the user's groups, for ACLs of Group: principals. Dots lead into nested claims, as in realm_access.roles.";
    "connections.max.reauth.ms" Long ["0"] ANY, ReadOnly Honoured
        "Milliseconds after which a SASL connection must authenticate again; 0 for never (KIP-368).";
    "delegation.token.expiry.check.interval.ms" Long ["3600000"] at_least(1), ReadOnly AcceptedNoEffect
        "Milliseconds between two looks for delegation tokens that have expired.";
    "delegation.token.expiry.time.ms" Long ["86400000"] at_least(1), ReadOnly Honoured
        "Milliseconds until a delegation token must be renewed.";
    "delegation.token.max.lifetime.ms" Long ["604800000"] at_least(1), ReadOnly Honoured
        "Maximum lifetime of a delegation token in milliseconds.";
    "delegation.token.secret.key" Password [] ANY, ReadOnly Honoured
        "Secret that signs delegation tokens. Without it there are none.";
    "principal.builder.class" Class ["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"] ANY, PerBroker Honoured(Never)
        "Java class that names the user of a connection; only Kafka's own is accepted.";
    "sasl.client.callback.handler.class" Class [] ANY, ReadOnly AcceptedNoEffect
        "Java class that answers for the client side of SASL.";
    "sasl.enabled.mechanisms" List ["GSSAPI"] ANY, ReadOnly Honoured
        "SASL mechanisms that clients may use.";
    "sasl.jaas.config" Password [] ANY, ReadOnly Honoured
        "Login module and its options for one mechanism; PLAIN, SCRAM and OAUTHBEARER modules are read.";
    "sasl.kerberos.kinit.cmd" String ["/usr/bin/kinit"] ANY, PerBroker AcceptedNoEffect
        "Program that gets Kerberos tickets.";
    "sasl.kerberos.min.time.before.relogin" Long ["60000"] ANY, PerBroker AcceptedNoEffect
        "Milliseconds between two Kerberos logins at least.";
    "sasl.kerberos.principal.to.local.rules" List ["DEFAULT"] ANY, PerBroker AcceptedNoEffect
        "How Kerberos names become user names.";
    "sasl.kerberos.service.name" String [] ANY, PerBroker AcceptedNoEffect
        "Kerberos service of the broker.";
    "sasl.kerberos.ticket.renew.jitter" Double ["0.05"] ANY, PerBroker AcceptedNoEffect
        "Share by which the time of a ticket renewal is spread.";
    "sasl.kerberos.ticket.renew.window.factor" Double ["0.8"] ANY, PerBroker AcceptedNoEffect
        "Share of its life after which a Kerberos ticket is renewed.";
    "sasl.login.callback.handler.class" Class [] ANY, ReadOnly AcceptedNoEffect
        "Java class that answers for a SASL login.";
    "sasl.login.class" Class [] ANY, ReadOnly AcceptedNoEffect
        "Java class that performs a SASL login.";
    "sasl.login.connect.timeout.ms" Int [] ANY, ReadOnly AcceptedNoEffect
        "Milliseconds to connect to a login provider.";
    "sasl.login.read.timeout.ms" Int [] ANY, ReadOnly AcceptedNoEffect
        "Milliseconds to read from a login provider.";
    "sasl.login.refresh.buffer.seconds" Short ["300"] ANY, PerBroker AcceptedNoEffect
        "Seconds before its end at which a login is renewed at the latest.";
    "sasl.login.refresh.min.period.seconds" Short ["60"] ANY, PerBroker AcceptedNoEffect
        "Seconds that a login is kept at least before it is renewed.";
    "sasl.login.refresh.window.factor" Double ["0.8"] ANY, PerBroker AcceptedNoEffect
        "Share of its life after which a login is renewed.";
    "sasl.login.refresh.window.jitter" Double ["0.05"] ANY, PerBroker AcceptedNoEffect
        "Share by which the time of that renewal is spread.";
    "sasl.login.retry.backoff.max.ms" Long ["10000"] ANY, ReadOnly AcceptedNoEffect
        "Longest wait in milliseconds before a login provider is asked again.";
    "sasl.login.retry.backoff.ms" Long ["100"] ANY, ReadOnly AcceptedNoEffect
        "First wait in milliseconds before a login provider is asked again.";
    "sasl.mechanism.controller.protocol" String ["GSSAPI"] ANY, ReadOnly Honoured
        "SASL mechanism with which this node authenticates to controllers.";
    "sasl.mechanism.inter.broker.protocol" String ["GSSAPI"] ANY, ReadOnly Honoured
        "SASL mechanism with which this node authenticates to other brokers.";
    "sasl.oauthbearer.allow.unverified.audience" Boolean ["false"] ANY, ReadOnly Honoured
        "Lets a broker start without an expected audience, and take tokens of any audience.";
    "sasl.oauthbearer.allow.unverified.issuer" Boolean ["false"] ANY, ReadOnly Honoured
        "Lets a broker start without an expected issuer, and take tokens of any issuer.";
    "sasl.oauthbearer.assertion.algorithm" String ["RS256"] Validator::OneOfIgnoreCase(ASSERTION_ALGORITHMS), ReadOnly AcceptedNoEffect
        "Signature of the assertion that this broker gets its own tokens with (KIP-1139).";
    "sasl.oauthbearer.assertion.claim.aud" String [] ANY, ReadOnly AcceptedNoEffect
        "Audience in that assertion.";
    "sasl.oauthbearer.assertion.claim.exp.seconds" Int ["300"] between(0, 86400), ReadOnly AcceptedNoEffect
        "Seconds that the assertion is valid.";
    "sasl.oauthbearer.assertion.claim.iss" String [] ANY, ReadOnly AcceptedNoEffect
        "Issuer in the assertion.";
    "sasl.oauthbearer.assertion.claim.jti.include" Boolean ["false"] ANY, ReadOnly AcceptedNoEffect
        "Gives each assertion an id.";
    "sasl.oauthbearer.assertion.claim.nbf.seconds" Int ["60"] between(0, 3600), ReadOnly AcceptedNoEffect
        "Seconds before now from which the assertion is valid.";
    "sasl.oauthbearer.assertion.claim.sub" String [] ANY, ReadOnly AcceptedNoEffect
        "Subject in the assertion.";
    "sasl.oauthbearer.assertion.file" String [] ANY, ReadOnly AcceptedNoEffect
        "File with a finished assertion.";
    "sasl.oauthbearer.assertion.private.key.file" String [] ANY, ReadOnly AcceptedNoEffect
        "File with the key that signs the assertion.";
    "sasl.oauthbearer.assertion.private.key.passphrase" Password [] ANY, ReadOnly AcceptedNoEffect
        "Passphrase of that key.";
    "sasl.oauthbearer.assertion.template.file" String [] ANY, ReadOnly AcceptedNoEffect
        "File with further headers and claims of the assertion.";
    "sasl.oauthbearer.client.credentials.client.id" String [] ANY, ReadOnly AcceptedNoEffect
        "Client id with which this broker gets tokens of its own.";
    "sasl.oauthbearer.client.credentials.client.secret" Password [] ANY, ReadOnly AcceptedNoEffect
        "Secret of that client.";
    "sasl.oauthbearer.clock.skew.seconds" Int ["30"] ANY, ReadOnly Honoured
        "Seconds that the clocks of broker and token issuer may differ.";
    "sasl.oauthbearer.expected.audience" List [""] ANY, ReadOnly Honoured
        "Audiences of which a token must name one.";
    "sasl.oauthbearer.expected.issuer" String [] ANY, ReadOnly Honoured
        "Issuer that a token must name.";
    "sasl.oauthbearer.header.urlencode" Boolean ["false"] ANY, ReadOnly AcceptedNoEffect
        "Encodes the client id and secret for the token endpoint.";
    "sasl.oauthbearer.jwks.endpoint.refresh.ms" Long ["3600000"] ANY, ReadOnly Honoured
        "Milliseconds between two reads of the issuer's keys.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" Long ["10000"] ANY, ReadOnly Honoured
        "Longest wait in milliseconds before the issuer's keys are asked for again.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" Long ["100"] ANY, ReadOnly Honoured
        "First wait in milliseconds before the issuer's keys are asked for again.";
    "sasl.oauthbearer.jwks.endpoint.url" String [] ANY, ReadOnly Honoured
        "Where the token issuer's keys (JWKS) are: an http, https or file URL.";
    "sasl.oauthbearer.jwt.retriever.class" Class ["org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"] ANY, ReadOnly AcceptedNoEffect
        "Java class that gets tokens.";
    "sasl.oauthbearer.jwt.validator.class" Class ["org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"] ANY, ReadOnly Honoured
        "Java class that checks tokens; only Kafka's own are accepted.";
    "sasl.oauthbearer.scope" String [] ANY, ReadOnly AcceptedNoEffect
        "Scope that this broker asks for in tokens of its own.";
    "sasl.oauthbearer.scope.claim.name" String ["scope"] ANY, ReadOnly AcceptedNoEffect
        "Claim that holds the scope.";
    "sasl.oauthbearer.sub.claim.name" String ["sub"] ANY, ReadOnly Honoured
        "Claim that holds the user name.";
    "sasl.oauthbearer.token.endpoint.url" String [] ANY, ReadOnly AcceptedNoEffect
        "Where this broker gets tokens of its own.";
    "sasl.server.callback.handler.class" Class [] ANY, ReadOnly Honoured
        "Java class that checks SASL credentials; only Kafka's own are accepted.";
    "sasl.server.max.receive.size" Int ["524288"] ANY, ReadOnly Honoured
        "Largest message in bytes before a connection has authenticated.";
    "ssl.allow.dn.changes" Boolean ["false"] ANY, ReadOnly Honoured
        "Lets a renewed certificate have another subject.";
    "ssl.allow.san.changes" Boolean ["false"] ANY, ReadOnly Honoured
        "Lets a renewed certificate have other alternative names.";
    "ssl.cipher.suites" List [""] ANY, PerBroker Honoured(NewConnections)
        "Cipher suites that TLS may use; all safe ones when empty.";
    "ssl.client.auth" String ["none"] Validator::OneOf(CLIENT_AUTH), PerBroker Honoured(NewConnections)
        "Whether clients must present a certificate (mTLS).";
    "ssl.enabled.protocols" List ["TLSv1.2,TLSv1.3"] ANY, PerBroker Honoured(NewConnections)
        "TLS versions that clients may use.";
    "ssl.endpoint.identification.algorithm" String ["https"] ANY, PerBroker Honoured(NewConnections)
        "With https this node verifies the host names of other nodes; an empty value turns that off.";
    "ssl.engine.factory.class" Class [] ANY, PerBroker Honoured(NewConnections)
        "Java class that makes TLS engines; only Kafka's own are accepted.";
    "ssl.key.password" Password [] ANY, PerBroker Honoured(NewConnections)
        "Password of the private key.";
    "ssl.keymanager.algorithm" String ["SunX509"] ANY, PerBroker AcceptedNoEffect
        "Key manager of Java.";
    "ssl.keystore.certificate.chain" Password [] ANY, PerBroker Honoured(NewConnections)
        "Certificate chain as PEM text (KIP-651).";
    "ssl.keystore.key" Password [] ANY, PerBroker Honoured(NewConnections)
        "Private key as PEM text (KIP-651).";
    "ssl.keystore.location" String [] ANY, PerBroker Honoured(NewConnections)
        "File with the private key and its certificates.";
    "ssl.keystore.password" Password [] ANY, PerBroker Honoured(NewConnections)
        "Password of the keystore.";
    "ssl.keystore.type" String ["JKS"] ANY, PerBroker Honoured(NewConnections)
        "Format of the keystore: PEM, PKCS12 or JKS. The format of a file is detected from its content.";
    "ssl.principal.mapping.rules" String ["DEFAULT"] ANY, ReadOnly Honoured
        "How the subject of a certificate becomes a user name (KIP-371).";
    "ssl.protocol" String ["TLSv1.3"] ANY, PerBroker AcceptedNoEffect
        "TLS version that Java starts from.";
    "ssl.provider" String [] ANY, PerBroker AcceptedNoEffect
        "Security provider of Java.";
    "ssl.secure.random.implementation" String [] ANY, PerBroker AcceptedNoEffect
        "Random number generator of Java.";
    "ssl.trustmanager.algorithm" String ["PKIX"] ANY, PerBroker AcceptedNoEffect
        "Trust manager of Java.";
    "ssl.truststore.certificates" Password [] ANY, PerBroker Honoured(NewConnections)
        "Trusted certificates as PEM text (KIP-651).";
    "ssl.truststore.location" String [] ANY, PerBroker Honoured(NewConnections)
        "File with the trusted certificates.";
    "ssl.truststore.password" Password [] ANY, PerBroker Honoured(NewConnections)
        "Password of the truststore.";
    "ssl.truststore.type" String ["JKS"] ANY, PerBroker Honoured(NewConnections)
        "Format of the truststore: PEM, PKCS12 or JKS. The format of a file is detected from its content.";
    "super.users" String [""] ANY, ReadOnly Honoured
        "Users that are allowed everything whatever the ACLs say, separated by semicolons.";
}
