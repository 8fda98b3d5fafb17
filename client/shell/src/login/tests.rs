use super::{JavaOptions, Login, Properties};

fn login(text: &str) -> Result<Login, String> {
    let properties = Properties::parse(text.replace(" | ", "\n").as_bytes(), &mut drop)?;
    Login::of(&properties, &JavaOptions::default())
}

#[test]
fn the_names_of_java_and_of_librdkafka_mean_the_same() {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    for text in [
        format!(
            "security.protocol=SASL_PLAINTEXT | sasl.mechanism=SCRAM-SHA-512 | sasl.jaas.config={module} required \\\n username=\"zo\\u00eb\" password=\"hunter2\";"
        ),
        "security.protocol=sasl_plaintext | sasl.mechanisms=SCRAM-SHA-512 | sasl.username=zo\u{eb} | sasl.password=hunter2".to_owned(),
    ] {
        let login = login(&text).unwrap();
        assert_eq!(login.security_protocol(), "SASL_PLAINTEXT");
        let credentials = login.credentials().unwrap().unwrap();
        assert_eq!(credentials.mechanism().name(), "SCRAM-SHA-512");
        assert_eq!(credentials.user(), Some("zo\u{eb}"));
        assert!(!format!("{login:?}").contains("hunter2"));
    }
    let other = login("client.id=app | linger.ms=5").unwrap();
    assert_eq!((other.is_plain(), other.client_id()), (true, Some("app")));
}

#[test]
fn a_file_says_which_servers_may_have_its_login() {
    let allows = |text: &str, addresses: &[&str]| {
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        let properties = Properties::parse(text.as_bytes(), &mut drop).unwrap();
        properties.check_servers(&addresses).is_ok()
    };
    let named = "bootstrap.servers=a, SASL_SSL://b:1";
    assert!(allows(named, &["b:1", "a:9092"]));
    assert!(!allows(named, &["a:9092", "b:2"]));
    assert!(!allows(named, &["c://b:1"]));
    assert!(!allows("client.id=a", &["a:9092"]));
}

#[test]
fn mistakes_say_what_to_change_and_show_no_password() {
    let check = |text: &str, expected: &str| {
        let text = text.replace("SASL |", "security.protocol=SASL_PLAINTEXT |");
        let error = login(&text).expect_err(&text);
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    };
    check("sasl.password=hunter2", "security.protocol is not");
    check("security.protocol=TLS", "SASL_SSL");
    check("sasl.password=hunter2\\u12", "line 1");
    check("config.providers=file", "config.providers");
    check("SASL | sasl.password=hunter2", "sasl.mechanism is missing");
    check("SASL | sasl.mechanism=GSSAPI", "not built");
    check("SASL | sasl.mechanism=PLAIN", "sasl.username");
    check(
        "SASL | sasl.mechanism=PLAIN | sasl.jaas.config=hunter2",
        "jaas",
    );
    check(
        "SASL | sasl.mechanism=PLAIN | sasl.jaas.config=a.B required;",
        "Java code",
    );
    check(
        "SASL | sasl.mechanism=PLAIN | sasl.login.class=a.B",
        "Java code",
    );
    check("SASL | sasl.mechanism=OAUTHBEARER", "token.endpoint.url");
    check(
        "security.protocol=SSL | ssl.ca.location=/nowhere",
        "/nowhere",
    );
    check(
        "security.protocol=SSL | enable.ssl.certificate.verification=false",
        "ssl.ca.location",
    );
}
