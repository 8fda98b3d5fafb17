//! The requests of a job, with their deadlines and further tries.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::mutant;

use crate::ask::{Ask, Reply};
use crate::format::FormatError;
use crate::job::{Call, Failure, Input, Io};
use crate::object::{Listed, ObjectData, ObjectError, ObjectOp};

/// The time for work of the host that may wait for memory, a rate or a pool.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(600);
/// An object is read back in parts of this size, so that it is not in memory twice.
const READ_BACK_BYTES: usize = 8 << 20;

impl Io {
    /// One try.
    pub(crate) async fn send(&self, op: ObjectOp) -> Result<ObjectData, Failure> {
        let (name, timeout) = (op.name().to_owned(), self.retry_policy.timeout);
        let result = match self.wait(Some(Call::Object(op, timeout)), timeout).await {
            Some(Input::Object(done)) => done.result,
            Some(Input::Time | Input::Moving(_) | Input::Reply(..)) | None => {
                Err(ObjectError::timed_out())
            }
        };
        result.map_err(|error| Failure::Store(name, error))
    }

    /// Tries `work` until it succeeds, another try would not help, or patience ends.
    pub(crate) async fn persist<T>(
        &self,
        mut work: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut failures = 0;
        loop {
            failures += 1;
            match work().await {
                Err(failure) if failure.may_pass() && failures < self.retry_policy.tries => {}
                result => return result,
            }
            self.pause(failures).await;
        }
    }

    /// What `open` makes of a part of an object. Bytes that it refuses are asked for again.
    pub(crate) async fn get<T>(
        &self,
        name: &str,
        range: Range<u64>,
        open: impl Fn(Bytes) -> Result<T, FormatError>,
    ) -> Result<T, Failure> {
        self.persist(async || {
            let op = ObjectOp::Get {
                name: name.to_owned(),
                range: range.clone(),
            };
            let ObjectData::Bytes(bytes) = self.send(op).await? else {
                panic!("a GET of {name} is answered with bytes");
            };
            open(bytes).map_err(|error| Failure::Damaged(name.to_owned(), error))
        })
        .await
    }

    /// One PUT, and the proof that the store has these bytes. Some stores keep a body whose checksum header is wrong.
    pub(crate) async fn put_and_compare(&self, name: &str, bytes: &Bytes) -> Result<(), Failure> {
        let op = ObjectOp::Put {
            name: name.to_owned(),
            bytes: bytes.clone(),
        };
        self.send(op).await?;
        let mut start = 0;
        for part in bytes.chunks(READ_BACK_BYTES) {
            let range = start..start + part.len() as u64;
            start = range.end;
            let compare = |found: Bytes| {
                let is_same = found == part || mutant!(UploadNotReadBack);
                is_same.then_some(()).ok_or(FormatError::Checksum)
            };
            self.get(name, range, compare).await?;
        }
        Ok(())
    }

    /// Writes an object unless its name is taken. An earlier try may have taken it, so only reading tells whose it is.
    pub(crate) async fn put_new(&self, name: String, bytes: Bytes) -> Result<(), Failure> {
        let put = ObjectOp::PutNew { name, bytes };
        match self.persist(async || self.send(put.clone()).await).await {
            Ok(_) | Err(Failure::Store(_, ObjectError::Exists)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    pub(crate) async fn list(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<Listed>, Failure> {
        let op = ObjectOp::List {
            prefix: prefix.to_owned(),
            after: after.to_owned(),
            limit,
        };
        let found = self.persist(async || self.send(op.clone()).await).await?;
        let ObjectData::Listing(mut listed) = found else {
            panic!("a listing of {prefix} is answered with names");
        };
        // Names are deleted on a listing's word.
        listed.retain(|it| it.name.starts_with(prefix) && it.name.as_str() > after);
        Ok(listed)
    }

    pub(crate) async fn delete(&self, name: String) -> Result<(), Failure> {
        let op = ObjectOp::Delete { name };
        let done = self.persist(async || self.send(op.clone()).await).await;
        done.map(drop)
    }

    /// Asks the host once. A refusal and a failure are errors.
    pub(crate) async fn ask(&self, ask: Ask) -> Result<Reply, Failure> {
        let is_remote = matches!(ask, Ask::Commit(_) | Ask::Catalog(_) | Ask::Purged(_));
        let (who, timeout) = if is_remote {
            ("the controller", self.retry_policy.timeout)
        } else {
            ("the local log", LOCAL_TIMEOUT)
        };
        match self.wait(Some(Call::Ask(Box::new(ask))), timeout).await {
            Some(Input::Reply(_, Reply::Refused(refusal))) => Err(refusal.into()),
            Some(Input::Reply(_, Reply::Failed(why))) => Err(Failure::Host(why)),
            Some(Input::Reply(_, reply)) => Ok(reply),
            Some(Input::Time | Input::Moving(_) | Input::Object(_)) | None => {
                Err(Failure::Host(format!("{who} has not answered in time")))
            }
        }
    }
}

impl Failure {
    /// Whether another try of the same request may succeed.
    pub(crate) const fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::Store(_, ObjectError::Failed(_)) | Self::Damaged(_, FormatError::Checksum)
        )
    }

    /// The name of the object, if it was missing or damaged. Any other failure says nothing about objects.
    #[must_use]
    pub fn bad_object(&self) -> Option<&str> {
        match self {
            Self::Store(name, ObjectError::Absent) | Self::Damaged(name, _) => Some(name),
            Self::Store(..) | Self::Refused(_) | Self::Host(_) | Self::NoCatalog => None,
        }
    }

    /// Whether an object was not there.
    #[must_use]
    pub const fn is_absent(&self) -> bool {
        matches!(self, Self::Store(_, ObjectError::Absent))
    }
}
