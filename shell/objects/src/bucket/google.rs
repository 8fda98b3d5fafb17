//! Google Cloud Storage, through its XML API: where a bucket is, and as whom to ask.

use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_tls::first_cause;
use object_store::StaticCredentialProvider;
use object_store::gcp::{GcpCredential, GcpCredentialProvider, GoogleCloudStorageBuilder};

use super::failure::Names;
use super::given::{Given, Value, is_address};
use super::keys::{Asker, checked};
use super::transport::Transport;
use super::{Cloud, Signer, no_retries};

const NEEDS: &str = "Google Cloud Storage needs the key file of a service account in GOOGLE_APPLICATION_CREDENTIALS";
const ENDPOINT: &str = "https://storage.googleapis.com";
/// Where a user's login is renewed. A service account signs its own tokens.
const TOKEN_SERVICE: &str = "https://accounts.google.com";
/// Below the home directory. `gcloud auth application-default login` writes it.
const FILE_OF_USER: &str = ".config/gcloud/application_default_credentials.json";

/// # Errors
/// Which setting or variable is missing or wrong.
pub(super) fn open(bucket: &str, given: &Given<'_>) -> Result<Cloud, String> {
    let (name_of_keys, keys) = keys(bucket, given)?;
    let endpoint = given.either("gcs.endpoint.url", &["STORAGE_EMULATOR_HOST"])?;
    let url = endpoint.as_ref().map_or(Ok(ENDPOINT), Value::endpoint)?;
    let transport = Transport::to(url, given.user, || Ok(Vec::new()))?;
    let library = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_base_url(url)
        .with_credentials(Arc::clone(&keys))
        .with_http_connector(transport.clone())
        .with_retry(no_retries())
        .with_disable_bulk_delete(true);
    Ok(Cloud {
        signer: Some(Signer::Google(keys)),
        library: Box::new(library.build().map_err(|error| error.to_string())?),
        transport,
        names: Names {
            place: "the address".to_owned(),
            keys: name_of_keys,
        },
        has_session_token: false,
        storage_class: None,
    })
}

/// Where the keys stand, and what makes tokens of them.
fn keys(bucket: &str, given: &Given<'_>) -> Result<(String, GcpCredentialProvider), String> {
    if let Some(Value { name, text: bearer }) = given.setting("gcs.oauth2.token")? {
        let fixed = StaticCredentialProvider::new(GcpCredential { bearer });
        return Ok((name, Arc::new(fixed)));
    }
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_retry(no_retries());
    let (name, builder, service) = if let Some(json) = given.raw_setting("gcs.credentials.json") {
        let builder = builder.with_service_account_key(json.text);
        (json.name, builder, Some(TOKEN_SERVICE))
    } else if let Some(file) = key_file(given)? {
        let builder = builder.with_application_credentials(file.text);
        (file.name, builder, Some(TOKEN_SERVICE))
    } else {
        given.allows_platform(NEEDS)?;
        // The library reads these itself.
        for name in ["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"] {
            if (given.environment)(name).is_some_and(|it| !is_address(&format!("http://{it}"))) {
                return Err(format!("{name} must name a host"));
            }
        }
        ("the platform's service account".to_owned(), builder, None)
    };
    let asking = builder.with_http_connector(Asker::new(service)?).build();
    // What the parser says may quote the key.
    let asking = asking.map_err(
        |error| match first_cause(&error).downcast_ref::<io::Error>() {
            Some(why) => format!("cannot read {name}: {why}"),
            None => {
                format!("{name} is not the JSON of a service account's key, as Google writes it")
            }
        },
    )?;
    Ok((name, checked(asking.credentials(), |it| it.bearer.clone())))
}

fn key_file(given: &Given<'_>) -> Result<Option<Value>, String> {
    let named = given.either("gcs.credentials.path", &["GOOGLE_APPLICATION_CREDENTIALS"])?;
    Ok(named.or_else(|| {
        let path = format!("{}/{FILE_OF_USER}", (given.environment)("HOME")?);
        Path::new(&path).is_file().then(|| Value {
            name: path.clone(),
            text: path,
        })
    }))
}
