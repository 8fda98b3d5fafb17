//! A store in a bucket of S3, or of a server that speaks its API.
//!
//! `object_store` makes and signs the requests, and reads listings. What counts as a failure, and which are repeated, is
//! decided here.

mod environment;
mod failure;
mod once;
mod platform;
mod transport;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use std::{future, io, thread};

use bytes::Bytes;
use chronik_client::Retry;
use chronik_tier::{ObjectData, ObjectError, ObjectOp};
use http::StatusCode;
use object_store::aws::{AmazonS3, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig};
use tokio::runtime::{Builder, Handle};

use crate::pool::give_way;
use crate::store::User;
use crate::{Settings, Store};
use environment::{Environment, Names};
use failure::Failure;
use transport::Transport;

/// A body leaves in pieces of this size, and each shows that the server still reads.
const PIECE_BYTES: usize = 16 << 10;

/// A store in a bucket of S3.
#[derive(Debug)]
pub(crate) struct Bucket {
    s3: AmazonS3,
    transport: Transport,
    runtime: Handle,
    /// What stands before every key; empty, or with a slash at the end.
    prefix: String,
    /// How long a request that fails is repeated.
    patience: Duration,
    names: Names,
    has_session_token: bool,
    refuses_keys: AtomicBool,
}

impl Bucket {
    /// `address` is `BUCKET/PREFIX`.
    pub(crate) fn open(address: &str, settings: &Settings, user: User) -> Result<Self, String> {
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        let is_of_name = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'.' | b'_');
        if bucket.is_empty() || !bucket.bytes().all(is_of_name) {
            return Err(format!(
                "{bucket:?} is no name of a bucket: write s3://BUCKET/PREFIX"
            ));
        }
        let parts = prefix.split('/').filter(|part| !part.is_empty());
        let prefix: String = parts.flat_map(|part| [part, "/"]).collect();
        if Path::parse(&prefix).is_err() {
            return Err(format!(
                "{prefix:?} is no prefix in a bucket: write it without ., .. and control characters"
            ));
        }
        let environment = Environment::read(bucket, settings, user)?;
        let transport = Transport::to(&environment, user)?;
        let s3 = environment
            .builder
            .with_http_connector(transport.clone())
            .with_retry(no_retries())
            // A bucket with Object Lock takes no object without it.
            .with_checksum_algorithm(Checksum::SHA256)
            // Not every server has the request that deletes many.
            .with_disable_bulk_delete(true);
        Ok(Self {
            s3: s3.build().map_err(|error| error.to_string())?,
            transport,
            runtime: start_runtime(user)
                .map_err(|error| format!("cannot start a thread: {error}"))?,
            prefix,
            patience: match user {
                User::Backup(timeout) => 3 * timeout,
                User::Tier => Duration::ZERO,
            },
            names: environment.names,
            has_session_token: environment.has_session_token,
            refuses_keys: AtomicBool::new(false),
        })
    }

    fn path(&self, key: &str) -> io::Result<Path> {
        Path::parse(format!("{}{key}", self.prefix)).map_err(io::Error::other)
    }

    /// Sends a request, and again while the network or the server fails. Every request here may be repeated.
    ///
    /// `None` if the server answers with the status `expected`.
    fn send<T>(
        &self,
        expected: Option<StatusCode>,
        request: impl AsyncFn() -> object_store::Result<T>,
    ) -> io::Result<Option<T>> {
        let mut retry = None;
        loop {
            let failure = match self.runtime.block_on(request()) {
                Ok(answer) => return Ok(Some(answer)),
                Err(error) => Failure::from(error),
            };
            if expected.is_some() && failure.status == expected {
                return Ok(None);
            }
            let retry = retry.get_or_insert_with(|| Retry::within(self.patience));
            if !failure.may_pass || !retry.again() {
                let is_about_keys = failure.is_about_keys(self.has_session_token);
                self.refuses_keys.fetch_or(is_about_keys, Relaxed);
                return Err(io::Error::other(failure.with_advice(self.names)));
            }
        }
    }

    /// `false` if the mode forbids it.
    fn write(&self, key: &str, bytes: &[u8], mode: &PutMode) -> io::Result<bool> {
        let path = self.path(key)?;
        let pieces = bytes.chunks(PIECE_BYTES).map(Bytes::copy_from_slice);
        let payload: PutPayload = pieces.collect();
        let taken = (*mode == PutMode::Create).then_some(StatusCode::PRECONDITION_FAILED);
        let put = async || {
            let options = mode.clone().into();
            self.s3.put_opts(&path, payload.clone(), options).await
        };
        Ok(self.send(taken, put)?.is_some())
    }
}

impl Store for Bucket {
    fn once(&self, op: &ObjectOp, time: Duration) -> Result<ObjectData, ObjectError> {
        self.try_within(op, time)
    }

    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(key)?;
        let get = async || self.s3.get(&path).await?.bytes().await;
        Ok(self.send(Some(StatusCode::NOT_FOUND), get)?.map(Vec::from))
    }

    fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        self.write(key, bytes, &PutMode::Overwrite).map(drop)
    }

    fn put_new(&self, key: &str, bytes: &[u8]) -> io::Result<bool> {
        // A file that is there may be that of an attempt whose answer was lost.
        Ok(self.write(key, bytes, &PutMode::Create)?
            || self.get(key)?.is_some_and(|stored| stored == bytes))
    }

    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        let prefix = format!("{}{directory}/", self.prefix);
        let (mut found, mut options) = (BTreeMap::new(), PaginatedListOptions::default());
        loop {
            let list = async || self.s3.list_paginated(Some(&prefix), options.clone()).await;
            let page = self.send(None, list)?.expect("no status is expected");
            found.extend(page.result.objects.iter().filter_map(|object| {
                let key = object.location.as_ref().strip_prefix(&self.prefix)?;
                Some((key.to_owned(), object.size))
            }));
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok(found),
                token if token == options.page_token => {
                    return Err(io::Error::other(Failure::unlike_s3("a listing has no end")));
                }
                token => options.page_token = token,
            }
        }
    }

    fn remove(&self, key: &str) -> io::Result<()> {
        let path = self.path(key)?;
        let delete = async || self.s3.delete(&path).await;
        self.send(Some(StatusCode::NOT_FOUND), delete).map(drop)
    }

    fn keeps_versions(&self) -> bool {
        self.transport.has_seen_versions()
    }

    fn refuses_keys(&self) -> bool {
        self.refuses_keys.load(Relaxed)
    }
}

fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

/// A thread serves the connections until the process ends, so none waits while a caller computes a hash.
fn start_runtime(user: User) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let serve = move || {
        if user == User::Tier {
            give_way();
        }
        runtime.block_on(future::pending::<()>());
    };
    thread::Builder::new().name("s3".to_owned()).spawn(serve)?;
    Ok(handle)
}
