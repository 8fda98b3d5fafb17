//! S3, and servers that speak its API: where a bucket is, as whom to ask, and whom to trust.

mod key_file;

use std::io;
use std::sync::Arc;

use chronik_tls::HttpRequest;
use object_store::StaticCredentialProvider;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsAuthorizer, AwsCredential, AwsCredentialProvider,
    Checksum,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use self::key_file::KeyFile;
use super::failure::Names;
use super::given::{Given, Value, is_address};
use super::keys::{Asker, checked};
use super::transport::Transport;
use super::{Cloud, no_retries};

const NEEDS: &str = "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL for a server that is not AWS's";
const TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
/// AWS's variables that say whom to ask for keys.
const PLATFORM: [(&str, Key); 8] = [
    (TOKEN_FILE, Key::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Key::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Key::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", Key::StsEndpoint),
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        Key::ContainerCredentialsRelativeUri,
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        Key::ContainerCredentialsFullUri,
    ),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        Key::ContainerAuthorizationTokenFile,
    ),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Key::MetadataEndpoint),
];

/// Signs requests to other services of AWS.
#[derive(Debug)]
pub(super) struct Signer {
    keys: AwsCredentialProvider,
    region: String,
}

impl Signer {
    /// See [`crate::Store::sign`].
    pub(super) async fn sign(
        &self,
        service: &str,
        url: &str,
        request: HttpRequest<'_>,
    ) -> io::Result<Vec<(String, Vec<u8>)>> {
        let keys = self.keys.get_credential().await?;
        let head = http::Request::builder()
            .method(request.method)
            .uri(format!("{url}{}", request.path));
        let mut signed = head
            .body(request.body.to_vec().into())
            .map_err(io::Error::other)?;
        AwsAuthorizer::new(&keys, service, &self.region).try_authorize(&mut signed, None)?;
        let headers = signed.headers().iter();
        Ok(headers
            .map(|(name, value)| (name.to_string(), value.as_bytes().to_vec()))
            .collect())
    }
}

/// # Errors
/// Which setting or variable is missing or wrong.
pub(super) fn open(bucket: &str, given: &Given<'_>) -> Result<Cloud, String> {
    let region = given.either("s3.region", &["AWS_REGION", "AWS_DEFAULT_REGION"])?;
    let region = region.unwrap_or_else(|| Value {
        name: "AWS_REGION".to_owned(),
        text: "us-east-1".to_owned(),
    });
    let variables = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
    let endpoint = given.either("s3.endpoint.url", &variables)?;
    if bucket.ends_with("--x-s3") {
        return Err(format!(
            "{bucket} is a directory bucket, which takes other signatures and does not list its objects in order: use a general purpose bucket"
        ));
    }
    let (name_of_keys, keys) = keys(given)?;
    let has_session_token = keys.as_ref().is_some_and(|it| it.token.is_some());
    let file = given.setting("aws.credentials.file")?;
    let file = file.filter(|_| given.raw_setting("aws.access.key.id").is_none());
    let (name_of_keys, keys): (_, AwsCredentialProvider) = match (file, keys) {
        (Some(file), _) => (file.name.clone(), Arc::new(KeyFile::open(file)?)),
        (None, Some(keys)) => (name_of_keys, Arc::new(StaticCredentialProvider::new(keys))),
        (None, None) => (name_of_keys, of_platform(bucket, &region, given)?),
    };
    let path_style = given.either("s3.path.style.access.enabled", &["AWS_S3_FORCE_PATH_STYLE"])?;
    let path_style = path_style.as_ref().map(Value::flag).transpose()?;
    let url = address(bucket, &region, endpoint.as_ref(), path_style)?;
    let transport = Transport::to(&url, given.user, || authorities(given))?;
    let signer = Signer {
        keys: Arc::clone(&keys),
        region: region.text.clone(),
    };
    let mut library = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region.text)
        // The library adds no name of a bucket to such an endpoint.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(url)
        .with_credentials(keys)
        .with_http_connector(transport.clone())
        .with_retry(no_retries())
        // Not every server has the request that deletes many.
        .with_disable_bulk_delete(true);
    for (key, value) in encryption(given)? {
        library = library.with_config(key.parse().expect("the library has this key"), value);
    }
    if sends_checksum(given)? {
        library = library.with_checksum_algorithm(Checksum::SHA256);
    }
    Ok(Cloud {
        library: Box::new(library.build().map_err(|error| error.to_string())?),
        transport,
        names: Names {
            place: region.name,
            keys: name_of_keys,
        },
        has_session_token,
        storage_class: storage_class(given)?,
        signer: Some(super::Signer::Aws(signer)),
    })
}

/// The keys of the settings, or else those of the environment, and where they stand.
fn keys(given: &Given<'_>) -> Result<(String, Option<AwsCredential>), String> {
    let (name, id, secret, token) = match given.setting("aws.access.key.id")? {
        Some(id) => (
            format!("{} and .secret.access.key", id.name),
            Some(id),
            given.setting("aws.secret.access.key")?,
            given.setting("aws.session.token")?,
        ),
        None => (
            "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN".to_owned(),
            given.variable(&["AWS_ACCESS_KEY_ID"])?,
            given.variable(&["AWS_SECRET_ACCESS_KEY"])?,
            given.variable(&["AWS_SESSION_TOKEN"])?,
        ),
    };
    let keys = id.zip(secret).map(|(id, secret)| AwsCredential {
        key_id: id.text,
        secret_key: secret.text,
        token: token.map(|it| it.text),
    });
    Ok((name, keys))
}

/// What asks for keys at the first request, and again before they expire.
fn of_platform(
    bucket: &str,
    region: &Value,
    given: &Given<'_>,
) -> Result<AwsCredentialProvider, String> {
    given.allows_platform(NEEDS)?;
    let service = service("sts", region.word()?);
    let role = (given.variable(&[TOKEN_FILE])?).and(given.variable(&["AWS_ROLE_ARN"])?);
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&region.text)
        .with_config(Key::StsEndpoint, &service)
        .with_retry(no_retries())
        .with_http_connector(Asker::new(role.and(Some(&service)))?);
    for (name, key) in PLATFORM {
        if let Some(value) = given.variable(&[name])? {
            builder = builder.with_config(key, value.text.trim_end_matches('/'));
        }
    }
    let asking = builder.build().map_err(|error| error.to_string())?;
    Ok(checked(asking.credentials(), |it| {
        format!("{}{}", it.key_id, it.token.as_deref().unwrap_or_default())
    }))
}

/// `path_style` says whether the bucket is named in the path or in the host, if the operator has chosen.
fn address(
    bucket: &str,
    region: &Value,
    endpoint: Option<&Value>,
    path_style: Option<bool>,
) -> Result<String, String> {
    let of_aws = service("s3", &region.text);
    let (server, is_in_path) = match endpoint {
        Some(endpoint) => (endpoint.endpoint()?, path_style != Some(false)),
        // AWS's certificate does not cover a name with dots.
        None => (
            of_aws.as_str(),
            path_style == Some(true) || bucket.contains('.'),
        ),
    };
    // An IP address has no names below it.
    let has_name = reqwest::Url::parse(server).is_ok_and(|it| it.domain().is_some());
    let url = match is_in_path || !has_name {
        true => format!("{server}/{bucket}"),
        false => server.replacen("://", &format!("://{bucket}."), 1),
    };
    let Value { name, text: region } = region;
    let url = Some(url).filter(|it| is_address(it));
    url.ok_or_else(|| format!("{region:?} is no region: check {name}"))
}

/// The address of a service of AWS.
fn service(name: &str, region: &str) -> String {
    let country = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("https://{name}.{region}.amazonaws.com{country}")
}

/// A bucket with Object Lock takes no object without `x-amz-checksum-sha256`, and some servers take none with it.
fn sends_checksum(given: &Given<'_>) -> Result<bool, String> {
    if let Some(setting) = given.setting("aws.checksum.check.enabled")? {
        return setting.flag();
    }
    let when = given.variable(&["AWS_REQUEST_CHECKSUM_CALCULATION"])?;
    Ok(when.is_none_or(|it| !it.text.eq_ignore_ascii_case("when_required")))
}

/// The library's keys for server-side encryption. The types have Iceberg's names, or those of the header.
fn encryption(given: &Given<'_>) -> Result<Vec<(&'static str, String)>, String> {
    let key = given.either("s3.sse.key", &["AWS_SSE_KMS_KEY_ID"])?;
    // A catalog that asks for none does not switch off what the environment asks for.
    let kind = given.setting("s3.sse.type")?.filter(|it| it.text != "none");
    let kind = kind.or(given.variable(&["AWS_SERVER_SIDE_ENCRYPTION"])?);
    let header = match kind.as_ref().map(|it| (it.text.as_str(), &it.name)) {
        None if key.is_none() => return Ok(Vec::new()),
        Some(("s3" | "AES256", _)) if key.is_none() => "AES256",
        None | Some(("kms" | "aws:kms", _)) => "aws:kms",
        Some(("dsse-kms" | "aws:kms:dsse", _)) => "aws:kms:dsse",
        Some((_, name)) => {
            return Err(format!(
                "{name} must be kms or dsse-kms, or s3 without a key"
            ));
        }
    };
    let mut keys = vec![("aws_server_side_encryption", header.to_owned())];
    keys.extend(key.map(|it| ("aws_sse_kms_key_id", it.text)));
    Ok(keys)
}

fn storage_class(given: &Given<'_>) -> Result<Option<String>, String> {
    let Some(setting) = given.setting("s3.storage.class")? else {
        return Ok(None);
    };
    match setting.word()? {
        class @ ("GLACIER" | "DEEP_ARCHIVE") => Err(format!(
            "{} is {class}, whose objects can not be read without a restore: choose another class, such as GLACIER_IR",
            setting.name
        )),
        class => Ok(Some(class.to_owned())),
    }
}

/// Those that are trusted beside the system's.
fn authorities(given: &Given<'_>) -> Result<Vec<CertificateDer<'static>>, String> {
    let Some(Value { name, text: path }) = given.variable(&["AWS_CA_BUNDLE"])? else {
        return Ok(Vec::new());
    };
    let read = CertificateDer::pem_file_iter(&path).and_then(Iterator::collect);
    read.map_err(|why| format!("cannot read {name}, {path}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_a_bucket_is_one_that_requests_can_have() {
        let value = |text: &str| Value {
            name: String::new(),
            text: text.to_owned(),
        };
        let check = |bucket, region, endpoint: Option<&str>, expected: Option<&str>| {
            let found = address(bucket, &value(region), endpoint.map(value).as_ref(), None).ok();
            assert_eq!(found.as_deref(), expected, "{endpoint:?}");
        };
        check("b", "r", None, Some("https://b.s3.r.amazonaws.com"));
        check("a.b", "r", None, Some("https://s3.r.amazonaws.com/a.b"));
        check("b", "r", Some("http://h:1/x/"), Some("http://h:1/x/b"));
        check(
            "b",
            "cn-north-1",
            None,
            Some("https://b.s3.cn-north-1.amazonaws.com.cn"),
        );
        assert_eq!(
            service("sts", "cn-north-1"),
            "https://sts.cn-north-1.amazonaws.com.cn"
        );
        for (endpoint, path_style, expected) in [
            (None, true, "https://s3.r.amazonaws.com/b"),
            (Some("https://h:1/x"), false, "https://b.h:1/x"),
            (Some("http://127.0.0.1:1"), false, "http://127.0.0.1:1/b"),
            (Some("http://[::1]"), false, "http://[::1]/b"),
        ] {
            let found = address(
                "b",
                &value("r"),
                endpoint.map(value).as_ref(),
                Some(path_style),
            );
            assert_eq!(found.as_deref(), Ok(expected));
        }
        check("b", "eu west", None, None);
        for endpoint in [
            "h:1",
            "ftp://h",
            "http://${H}",
            "http://h:99999",
            "http://u:p@h",
        ] {
            check("b", "r", Some(endpoint), None);
        }
    }
}
