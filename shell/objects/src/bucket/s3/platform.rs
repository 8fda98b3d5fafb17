//! The role of a pod, a container or an instance, in the order of AWS's SDKs.
//!
//! The library takes the instance's role whenever it lacks a part of another. So the role is chosen here.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredentialProvider};

use super::service;
use crate::bucket::given::{Given, Value, is_address};
use crate::bucket::keys::{Asker, checked};
use crate::bucket::no_retries;

const TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
/// The library asks a container's endpoint only with the token in a file. For an empty one, [`Asker`] sends its own, or none.
const EMPTY_FILE: &str = "/dev/null";

/// The library's keys that name a role, and the client that asks for it.
type Role = (Vec<(Key, String)>, Asker);

/// What asks for keys at the first request, and again before they expire.
pub(super) fn keys(
    bucket: &str,
    region: &Value,
    given: &Given<'_>,
) -> Result<AwsCredentialProvider, String> {
    let (role, asker) = match of_web_identity(region, given)? {
        Some(role) => role,
        None => of_container(given)?.map_or_else(|| of_instance(given), Ok)?,
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&region.text)
        .with_retry(no_retries())
        .with_http_connector(asker);
    for (key, value) in role {
        builder = builder.with_config(key, value);
    }
    let asking = builder.build().map_err(|error| error.to_string())?;
    Ok(checked(asking.credentials(), |it| {
        format!("{}{}", it.key_id, it.token.as_deref().unwrap_or_default())
    }))
}

fn of_web_identity(region: &Value, given: &Given<'_>) -> Result<Option<Role>, String> {
    let one = |name| given.variable(&[name]);
    let (file, role) = match (one("AWS_WEB_IDENTITY_TOKEN_FILE")?, one("AWS_ROLE_ARN")?) {
        (Some(file), Some(role)) => (file, role),
        (Some(file), None) => return Err(file.lacks("AWS_ROLE_ARN")),
        (None, Some(role)) => return Err(role.lacks("AWS_WEB_IDENTITY_TOKEN_FILE")),
        (None, None) => return Ok(None),
    };
    let service = match one("AWS_ENDPOINT_URL_STS")? {
        Some(endpoint) => endpoint.endpoint()?.to_owned(),
        None => service("sts", region.word()?),
    };
    let asker = Asker::new(Some(&service))?;
    let mut keys = vec![
        (Key::WebIdentityTokenFile, file.text),
        (Key::RoleArn, role.text),
        (Key::StsEndpoint, service),
    ];
    keys.extend(one("AWS_ROLE_SESSION_NAME")?.map(|it| (Key::RoleSessionName, it.text)));
    Ok(Some((keys, asker)))
}

fn of_container(given: &Given<'_>) -> Result<Option<Role>, String> {
    let one = |name| given.variable(&[name]);
    if let Some(path) = one("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")? {
        let keys = vec![(Key::ContainerCredentialsRelativeUri, path.text)];
        return Ok(Some((keys, Asker::new(None)?)));
    }
    let Some(url) = one("AWS_CONTAINER_CREDENTIALS_FULL_URI")? else {
        let token = given.variable(&[TOKEN_FILE, TOKEN])?;
        return token.map_or(Ok(None), |it| {
            Err(it.lacks("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
        });
    };
    if !is_address(url.text.split('?').next().unwrap_or_default()) {
        return Err(format!("{} must begin with http:// or https://", url.name));
    }
    let (file, token) = match one(TOKEN_FILE)? {
        Some(file) => (file.text, None),
        None => (EMPTY_FILE.to_owned(), one(TOKEN)?.map(|it| it.text)),
    };
    let keys = vec![
        (Key::ContainerCredentialsFullUri, url.text),
        (Key::ContainerAuthorizationTokenFile, file),
    ];
    Ok(Some((keys, Asker::new(None)?.with_token(token.as_deref()))))
}

fn of_instance(given: &Given<'_>) -> Result<Role, String> {
    let one = |name| given.variable(&[name]);
    if one("AWS_PROFILE")?.is_some() {
        return Err("AWS_PROFILE is set, and profiles are not read: give keys, or unset it to take the instance's role".to_owned());
    }
    if one("AWS_EC2_METADATA_DISABLED")?.is_some_and(|it| it.flag() == Ok(true)) {
        return Err("AWS_EC2_METADATA_DISABLED is true, and nothing names another role than the instance's: give keys, or unset it".to_owned());
    }
    let mut keys = Vec::new();
    if let Some(endpoint) = one("AWS_EC2_METADATA_SERVICE_ENDPOINT")? {
        keys.push((Key::MetadataEndpoint, endpoint.endpoint()?.to_owned()));
    }
    Ok((keys, Asker::new(None)?))
}
