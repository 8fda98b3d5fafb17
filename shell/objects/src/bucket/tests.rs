//! Which address and keys are taken. A bucket is only opened here, which sends nothing.

use std::time::Duration;

use super::Cloud;
use super::given::Given;
use crate::Settings;
use crate::store::User;

/// The host and the name of the keys, or the refusal. Each word of `text` is a setting or, in capitals, a variable.
fn opened(scheme: &str, text: &str, user: User) -> String {
    let pairs = || text.split(' ').filter_map(|it| it.split_once('='));
    let settings = Settings {
        url: String::new(),
        prefix: "rsm.config.storage.".to_owned(),
        storage: pairs().map(|(key, it)| (key.into(), it.into())).collect(),
        may_ask_platform: false,
    };
    let given = Given {
        settings: &settings,
        user,
        environment: &|name| pairs().find(|it| it.0 == name).map(|it| it.1.into()),
    };
    match Cloud::open(scheme, "b", &given) {
        Ok(cloud) => format!("{} by {}", cloud.transport.host(), cloud.names.keys),
        Err(refusal) => refusal,
    }
}

#[test]
fn without_keys_a_bucket_is_refused() {
    let halves = "AWS_ACCESS_KEY_ID=id AZURE_STORAGE_ACCOUNT=a AZURE_CLIENT_ID=c gcs.credentials.default=true";
    for more in [
        "AZURE_CLIENT_SECRET=s",
        "AZURE_TENANT_ID=t AZURE_FEDERATED_TOKEN_FILE=f",
    ] {
        let text = format!("{halves} {more}");
        for scheme in ["s3", "gs", "az"] {
            let of_node = opened(scheme, &text, User::Tier);
            assert!(
                of_node.ends_with("chronik.remote.credentials=platform"),
                "{of_node}"
            );
            let of_backup = opened(scheme, &text, User::Backup(Duration::ZERO));
            assert!(of_backup.contains(" needs "), "{of_backup}");
        }
    }
}

#[test]
fn the_settings_of_s3_are_followed_or_refused_by_name() {
    let usual = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s s3.endpoint.url=http://localhost:1";
    for (text, expected) in [
        ("s3.path.style.access.enabled=False", "b.localhost:1 by"),
        ("AWS_S3_FORCE_PATH_STYLE=false", "b.localhost:1 by"),
        ("s3.path.style.access.enabled=no", "must be true or false"),
        ("s3.sse.type=custom", "s3.sse.type must be kms"),
        ("s3.sse.type=s3 s3.sse.key=k", "or s3 without a key"),
        ("s3.storage.class=GLACIER", "s3.storage.class is GLACIER"),
        (
            "aws.credentials.file=/no/file",
            "credentials.file, /no/file",
        ),
        ("aws.credentials.file=/dev/null", "lacks aws.access.key.id"),
    ] {
        let found = opened("s3", &format!("{usual} {text}"), User::Tier);
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn azures_account_comes_from_the_settings_before_the_environment() {
    let connection = "AZURE_STORAGE_CONNECTION_STRING=AccountName=c;AccountKey=AA==";
    let variables = "AZURE_STORAGE_ACCOUNT=v AZURE_STORAGE_KEY=AA==";
    let principal =
        "AZURE_STORAGE_ACCOUNT=v AZURE_CLIENT_ID=c AZURE_CLIENT_SECRET=s AZURE_TENANT_ID=t";
    for (text, expected) in [
        (
            variables.to_owned(),
            "v.blob.core.windows.net by AZURE_STORAGE_KEY",
        ),
        (
            format!("{variables} {connection}"),
            "c.blob.core.windows.net by AccountKey in AZURE",
        ),
        (
            format!("{connection};EndpointSuffix=example"),
            "c.blob.example by",
        ),
        (
            format!("{connection};blobendpoint=http://h:1/c/;"),
            "h:1 by",
        ),
        (
            format!("{variables} azure.account.name=s"),
            "s.blob.core.windows.net by AZURE_STORAGE_KEY",
        ),
        (
            format!("{variables} azure.sas.token=?sig=x"),
            "by rsm.config.storage.azure.sas.token",
        ),
        (format!("{connection} azure.account.name=s"), "Azure needs"),
        (
            "azure.endpoint.url=http://h azure.account.key=AA==".to_owned(),
            "Azure needs",
        ),
        (principal.to_owned(), "by AZURE_CLIENT_SECRET"),
        (format!("{principal}/<"), "AZURE_TENANT_ID must be a name"),
        (
            format!("{principal} AZURE_AUTHORITY_HOST=h"),
            "AZURE_AUTHORITY_HOST must begin",
        ),
        (
            format!("{variables} azure.account.name=a/b"),
            "azure.account.name must be a name",
        ),
        (
            format!("{variables}!"),
            "AZURE_STORAGE_KEY is not as Azure writes it",
        ),
        (
            format!("{variables}\n"),
            "AZURE_STORAGE_KEY has a line break",
        ),
    ] {
        let found = opened("az", &text, User::Tier);
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn a_key_of_google_that_can_not_be_used_is_named_and_not_shown() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".config/gcloud");
    std::fs::create_dir_all(&folder).unwrap();
    let user =
        r#"{"type": "authorized_user", "client_id": "", "client_secret": "", "refresh_token": ""}"#;
    std::fs::write(folder.join("application_default_credentials.json"), user).unwrap();
    let home = format!("HOME={}", home.path().display());
    let broken = r#"{"private_key":"hunter2","private_key_id":"","client_email":""}"#;
    for (text, expected) in [
        (home.clone(), "storage.googleapis.com by /"),
        (
            format!("{home} STORAGE_EMULATOR_HOST=http://h:1"),
            "h:1 by /",
        ),
        (
            format!("{home} GOOGLE_APPLICATION_CREDENTIALS=/no/file"),
            "cannot read GOOGLE_APP",
        ),
        (
            "gcs.credentials.json=\"hunter2\"".to_owned(),
            "credentials.json is not the JSON",
        ),
        (
            format!("gcs.credentials.json={broken}"),
            "credentials.json is not the JSON",
        ),
    ] {
        let found = opened("gs", &text, User::Tier);
        assert!(
            found.contains(expected) && !found.contains("hunter2"),
            "{text}: {found}"
        );
    }
}
