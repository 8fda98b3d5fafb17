//! S3, and servers that speak its API: where a bucket is, as whom to ask, and whom to trust.

mod key_file;
mod platform;

use std::io;
use std::sync::Arc;

use chronik_tls::HttpRequest;
use object_store::StaticCredentialProvider;
use object_store::aws::{
    AmazonS3Builder, AwsAuthorizer, AwsCredential, AwsCredentialProvider, Checksum,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use self::key_file::KeyFile;
use super::failure::Names;
use super::given::{Given, Value, is_address};
use super::transport::Transport;
use super::{Cloud, no_retries};

const NEEDS: &str = "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL for a server that is not AWS's";
const VARIABLES: [&str; 3] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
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
    let (name_of_keys, has_session_token, keys) = keys(bucket, &region, given)?;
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

/// Where the keys stand, whether they are temporary, and what gives them: the settings, their file, the environment or the
/// platform. A source that is named in part is refused, as the next one would be another identity.
fn keys(
    bucket: &str,
    region: &Value,
    given: &Given<'_>,
) -> Result<(String, bool, AwsCredentialProvider), String> {
    let fixed = |name, id: Value, secret: Value, token: Option<Value>| {
        let is_temporary = token.is_some();
        let keys: AwsCredentialProvider = Arc::new(StaticCredentialProvider::new(AwsCredential {
            key_id: id.text,
            secret_key: secret.text,
            token: token.map(|it| it.text),
        }));
        (name, is_temporary, keys)
    };
    let [id, secret, token] = [
        "aws.access.key.id",
        "aws.secret.access.key",
        "aws.session.token",
    ]
    .map(|it| given.setting(it));
    match (id?, secret?, token?, given.setting("aws.credentials.file")?) {
        (Some(id), Some(secret), token, _) => {
            let name = format!("{} and .secret.access.key", id.name);
            return Ok(fixed(name, id, secret, token));
        }
        (None, _, _, Some(file)) => {
            let name = file.name.clone();
            return Ok((name, false, Arc::new(KeyFile::open(file)?)));
        }
        (Some(part), ..) | (_, Some(part), ..) | (_, _, Some(part), _) => {
            return Err(part.lacks("both aws.access.key.id and aws.secret.access.key"));
        }
        (None, None, None, None) => {}
    }
    let [id, secret, token] = VARIABLES.map(|it| given.variable(&[it]));
    if let (Some(id), Some(secret)) = (id?, secret?) {
        let name = "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN".to_owned();
        return Ok(fixed(name, id, secret, token?));
    }
    given.allows_platform(NEEDS)?;
    if let Some(part) = given.variable(&VARIABLES)? {
        return Err(part.lacks("both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
    }
    let keys = platform::keys(bucket, region, given)?;
    Ok(("the platform's role".to_owned(), false, keys))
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
