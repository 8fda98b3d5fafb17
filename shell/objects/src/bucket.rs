//! A store in a bucket of S3, of Google Cloud Storage or of Azure. Each cloud has a file for its address and keys. All else is shared.
//!
//! `object_store` makes and signs the requests, and reads listings. What counts as a failure, and which are repeated, is
//! decided here.

mod azure;
mod failure;
mod given;
mod google;
mod keys;
mod listing;
mod once;
mod progress;
mod s3;
#[cfg(test)]
mod tests;
mod transport;
mod xml;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use std::{env, fmt, future, io, thread};

use async_trait::async_trait;
use bytes::Bytes;
use chronik_client::Retry;
use chronik_tier::{ObjectData, ObjectError, ObjectOp};
use chronik_tls::HttpRequest;
use object_store::gcp::GcpCredentialProvider;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig};
use tokio::runtime::{Builder, Handle};

use crate::pool::give_way;
use crate::store::User;
use crate::{Archived, Settings, Store, Stored};
use failure::{Failure, Names};
use given::{Given, is_word};
use listing::ArchivedNames;
use transport::Transport;

/// A body leaves in pieces of this size, and each shows that the server still reads.
const PIECE_BYTES: usize = 16 << 10;
/// How long a table's request is repeated. Its writer then tells of the failure, and begins again.
const TABLE_PATIENCE: Duration = Duration::from_secs(5);

/// A store in a bucket.
#[derive(Debug)]
pub(crate) struct Bucket {
    cloud: Cloud,
    runtime: Handle,
    /// What stands before every key; empty, or with a slash at the end.
    prefix: String,
    /// How long a request that fails is repeated.
    patience: Duration,
    refuses_keys: AtomicBool,
}

/// The way to a bucket.
#[derive(Debug)]
struct Cloud {
    /// It has keys, or a provider of them. With neither, the library would ask the cloud's metadata address.
    library: Box<dyn Library>,
    transport: Transport,
    names: Names,
    has_session_token: bool,
    /// Of the objects of tiered storage; `None` leaves it to the bucket.
    storage_class: Option<String>,
    /// Azure has none.
    signer: Option<Signer>,
}

/// Authenticates requests to other services of a cloud.
#[derive(Debug)]
enum Signer {
    Aws(s3::Signer),
    Google(GcpCredentialProvider),
}

/// What the library has for each cloud.
trait Objects: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Objects for T {}

/// The library's client, and how it deletes one object.
#[async_trait]
trait Library: fmt::Debug + Send + Sync {
    fn objects(&self) -> &dyn Objects;

    async fn remove(&self, path: &Path) -> Result<(), Failure>;
}

#[async_trait]
impl<T: Objects> Library for T {
    fn objects(&self) -> &dyn Objects {
        self
    }

    async fn remove(&self, path: &Path) -> Result<(), Failure> {
        Ok(self.delete(path).await?)
    }
}

impl Bucket {
    /// `scheme` is `s3`, `gs` or `az`, and `address` is `BUCKET/PREFIX`.
    pub(crate) fn open(
        (scheme, address): (&str, &str),
        settings: &Settings,
        user: User,
    ) -> Result<Self, String> {
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        if !is_word(bucket) {
            return Err(format!(
                "{bucket:?} is no name of a bucket: write {scheme}://BUCKET/PREFIX"
            ));
        }
        let parts = prefix.split('/').filter(|part| !part.is_empty());
        let prefix: String = parts.flat_map(|part| [part, "/"]).collect();
        if Path::parse(&prefix).is_err() {
            return Err(format!(
                "{prefix:?} is no prefix in a bucket: write it without ., .. and control characters"
            ));
        }
        let given = Given {
            settings,
            user,
            environment: &|name| env::var(name).ok(),
        };
        Ok(Self {
            cloud: Cloud::open(scheme, bucket, &given)?,
            runtime: runtime_of(user).map_err(|error| format!("cannot start a thread: {error}"))?,
            prefix,
            patience: match user {
                User::Backup(timeout) => 3 * timeout,
                User::Table => TABLE_PATIENCE,
                User::Tier | User::Staging => Duration::ZERO,
            },
            refuses_keys: AtomicBool::new(false),
        })
    }

    fn objects(&self) -> &dyn Objects {
        self.cloud.library.objects()
    }

    fn path(&self, key: &str) -> io::Result<Path> {
        Path::parse(format!("{}{key}", self.prefix)).map_err(io::Error::other)
    }

    /// Sends a request, and again while the network or the server fails. Every request here may be repeated.
    ///
    /// `None` if the server's refusal `is_expected`.
    fn send<T, E: Into<Failure>>(
        &self,
        is_expected: fn(&Failure) -> bool,
        request: impl AsyncFn() -> Result<T, E>,
    ) -> io::Result<Option<T>> {
        let mut retry = None;
        loop {
            let failure: Failure = match self.runtime.block_on(request()) {
                Ok(answer) => return Ok(Some(answer)),
                Err(error) => error.into(),
            };
            if is_expected(&failure) {
                return Ok(None);
            }
            if failure.is_archived() {
                return Err(io::Error::other(Archived));
            }
            let retry = retry.get_or_insert_with(|| Retry::within(self.patience));
            if !failure.may_pass || !retry.again() {
                let is_about_keys = failure.is_about_keys(self.cloud.has_session_token);
                self.refuses_keys.fetch_or(is_about_keys, Relaxed);
                return Err(io::Error::other(failure.with_advice(&self.cloud.names)));
            }
        }
    }

    /// `false` if the mode forbids it.
    fn write(&self, key: &str, bytes: &Bytes, mode: &PutMode) -> io::Result<bool> {
        let path = self.path(key)?;
        let pieces = bytes.chunks(PIECE_BYTES).map(|it| bytes.slice_ref(it));
        let payload: PutPayload = pieces.collect();
        let taken: fn(&Failure) -> bool = match *mode == PutMode::Create {
            true => Failure::is_taken,
            false => |_| false,
        };
        let put = async || {
            let options = mode.clone().into();
            self.objects()
                .put_opts(&path, payload.clone(), options)
                .await
        };
        Ok(self.send(taken, put)?.is_some())
    }
}

impl Store for Bucket {
    fn once(&self, op: &ObjectOp, time: Duration) -> Result<ObjectData, ObjectError> {
        self.try_within(op, time, &|| {})
    }

    fn once_watched(
        &self,
        op: &ObjectOp,
        time: Duration,
        moving: &dyn Fn(),
    ) -> Result<ObjectData, ObjectError> {
        self.try_within(op, time, moving)
    }

    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(key)?;
        let get = async || self.objects().get(&path).await?.bytes().await;
        Ok(self.send(Failure::is_absent, get)?.map(Vec::from))
    }

    fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        self.put_shared(key, Bytes::copy_from_slice(bytes))
    }

    fn put_shared(&self, key: &str, bytes: Bytes) -> io::Result<()> {
        self.write(key, &bytes, &PutMode::Overwrite).map(drop)
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(key)?;
        let get = async || self.objects().get_range(&path, range.clone()).await;
        Ok(self.send(Failure::is_absent, get)?.map(Vec::from))
    }

    fn sign(
        &self,
        service: &str,
        url: &str,
        request: HttpRequest<'_>,
    ) -> io::Result<Vec<(String, Vec<u8>)>> {
        match &self.cloud.signer {
            Some(Signer::Aws(signer)) => self.runtime.block_on(signer.sign(service, url, request)),
            Some(Signer::Google(keys)) => {
                let token = &self.runtime.block_on(keys.get_credential())?.bearer;
                let value = format!("Bearer {token}").into_bytes();
                Ok(vec![("Authorization".to_owned(), value)])
            }
            None => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn put_new(&self, key: &str, bytes: &[u8]) -> io::Result<bool> {
        // A file that is there may be that of an attempt whose answer was lost.
        Ok(
            self.write(key, &Bytes::copy_from_slice(bytes), &PutMode::Create)?
                || self.get(key)?.is_some_and(|stored| stored == bytes),
        )
    }

    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, Stored>> {
        let prefix = format!("{}{directory}/", self.prefix);
        let (mut found, mut options) = (BTreeMap::new(), PaginatedListOptions::default());
        loop {
            let list = async || {
                self.objects()
                    .list_paginated(Some(&prefix), options.clone())
                    .await
            };
            let page = self.send(|_| false, list)?.expect("no refusal is expected");
            let archived = page.result.extensions.get::<ArchivedNames>();
            found.extend(page.result.objects.iter().filter_map(|object| {
                let name: &str = object.location.as_ref();
                let stored = Stored {
                    bytes: object.size,
                    is_archived: archived.is_some_and(|it| it.0.contains(name)),
                };
                Some((name.strip_prefix(&self.prefix)?.to_owned(), stored))
            }));
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok(found),
                token if token == options.page_token => {
                    return Err(io::Error::other(Failure::unlike_a_bucket(
                        "a listing has no end",
                    )));
                }
                token => options.page_token = token,
            }
        }
    }

    fn remove(&self, key: &str) -> io::Result<()> {
        let path = self.path(key)?;
        let delete = async || self.cloud.library.remove(&path).await;
        self.send(Failure::is_absent, delete).map(drop)
    }

    fn keeps_versions(&self) -> bool {
        self.cloud.transport.has_seen_versions()
    }

    fn refuses_keys(&self) -> bool {
        self.refuses_keys.load(Relaxed)
    }
}

impl Cloud {
    /// Nothing is sent yet.
    fn open(scheme: &str, bucket: &str, given: &Given<'_>) -> Result<Self, String> {
        match scheme {
            "gs" => google::open(bucket, given),
            "az" => azure::open(bucket, given),
            _ => s3::open(bucket, given),
        }
    }
}

fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

/// Tables share one, as the bucket of each is opened again whenever its catalog hands out new keys.
fn runtime_of(user: User) -> io::Result<Handle> {
    static OF_TABLES: OnceLock<Handle> = OnceLock::new();
    match (user, OF_TABLES.get()) {
        (User::Table, Some(shared)) => Ok(shared.clone()),
        (User::Table, None) => start_runtime(user).map(|it| OF_TABLES.get_or_init(|| it).clone()),
        (User::Backup(_) | User::Tier | User::Staging, _) => start_runtime(user),
    }
}

/// A thread serves the connections until the process ends, so none waits while a caller computes a hash.
fn start_runtime(user: User) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let serve = move || {
        if matches!(user, User::Tier | User::Table) {
            give_way();
        }
        runtime.block_on(future::pending::<()>());
    };
    thread::Builder::new()
        .name("bucket".to_owned())
        .spawn(serve)?;
    Ok(handle)
}
