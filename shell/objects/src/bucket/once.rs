//! The operations of tiered storage on a bucket, each in one try.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chronik_tier::{Listed, ObjectData, ObjectError, ObjectOp};
use http::StatusCode;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{Attribute, ObjectStoreExt, PutMode, PutOptions};

use super::failure::Failure;
use super::progress::Progress;
use super::{Bucket, PIECE_BYTES};
use crate::Archived;

/// The most names that S3 and Google give in one answer.
const PAGE_NAMES: usize = 1000;

impl Bucket {
    pub(super) fn try_within(
        &self,
        op: &ObjectOp,
        time: Duration,
        moving: &dyn Fn(),
    ) -> Result<ObjectData, ObjectError> {
        let work = async {
            let outcome = self.carry_out(op).await;
            outcome.or_else(|failure| self.judge(op, &failure))
        };
        let limited = Progress::current().watch(Box::pin(work), time, moving);
        self.runtime.block_on(limited).unwrap_or_else(|| {
            let (host, seconds) = (self.cloud.transport.host(), time.as_secs_f64());
            let said = format!("{host} has not answered within {seconds:.1} s");
            Err(ObjectError::Failed(said))
        })
    }

    async fn carry_out(&self, op: &ObjectOp) -> Result<ObjectData, Failure> {
        let path = || {
            let path = self.path(op.name());
            path.map_err(|error| Failure::new(error.to_string(), false))
        };
        match op {
            ObjectOp::Put { bytes, .. } => self.upload(&path()?, bytes, PutMode::Overwrite).await?,
            ObjectOp::PutNew { bytes, .. } => self.upload(&path()?, bytes, PutMode::Create).await?,
            ObjectOp::Delete { .. } => self.cloud.library.remove(&path()?).await?,
            ObjectOp::Get { range, .. } => {
                return self.part(&path()?, range).await.map(ObjectData::Bytes);
            }
            ObjectOp::List {
                prefix,
                after,
                limit,
            } => {
                let listed = self.names(prefix, after, *limit).await;
                return listed.map(ObjectData::Listing);
            }
        }
        Ok(ObjectData::Done)
    }

    /// What a refusal means for `op`.
    fn judge(&self, op: &ObjectOp, failure: &Failure) -> Result<ObjectData, ObjectError> {
        match (op, failure.status) {
            (ObjectOp::Get { .. }, _) if failure.is_absent() => Err(ObjectError::Absent),
            (ObjectOp::Delete { .. }, _) if failure.is_absent() => Ok(ObjectData::Done),
            (ObjectOp::Get { .. }, Some(StatusCode::RANGE_NOT_SATISFIABLE)) => {
                Ok(ObjectData::Bytes(Bytes::new()))
            }
            _ if failure.is_archived() => {
                Err(ObjectError::Denied(format!("the object {Archived}")))
            }
            (ObjectOp::PutNew { .. }, _) if failure.is_taken() => Err(ObjectError::Exists),
            (_, status)
                if status == Some(StatusCode::FORBIDDEN) || failure.is_about_keys(false) =>
            {
                Err(ObjectError::Denied(failure.with_advice(&self.cloud.names)))
            }
            _ => Err(ObjectError::Failed(failure.with_advice(&self.cloud.names))),
        }
    }

    async fn upload(&self, path: &Path, bytes: &Bytes, mode: PutMode) -> Result<(), Failure> {
        let pieces = bytes.chunks(PIECE_BYTES).map(|it| bytes.slice_ref(it));
        let mut options = PutOptions::from(mode);
        if let Some(class) = self.cloud.storage_class.clone() {
            options
                .attributes
                .insert(Attribute::StorageClass, class.into());
        }
        let put = self.objects().put_opts(path, pieces.collect(), options);
        Ok(put.await.map(drop)?)
    }

    async fn part(&self, path: &Path, range: &Range<u64>) -> Result<Bytes, Failure> {
        // HTTP has no empty range. The first byte shows whether the object is there.
        let asked = if range.is_empty() {
            0..1
        } else {
            range.clone()
        };
        let bytes = self.objects().get_range(path, asked).await?;
        Ok(if range.is_empty() {
            Bytes::new()
        } else {
            bytes
        })
    }

    /// A page may be short, or even empty, while more names follow. A server that ignores where to start is read from the beginning,
    /// so only the first page is a small one.
    async fn names(&self, folder: &str, after: &str, limit: usize) -> Result<Vec<Listed>, Failure> {
        let prefix = format!("{}{folder}", self.prefix);
        let mut found: Vec<Listed> = Vec::new();
        let mut options = PaginatedListOptions {
            offset: (!after.is_empty()).then(|| format!("{}{after}", self.prefix)),
            max_keys: Some(PAGE_NAMES.min(limit)),
            ..PaginatedListOptions::default()
        };
        while found.len() < limit {
            let page = self
                .objects()
                .list_paginated(Some(&prefix), options.clone());
            let page = page.await?;
            options.max_keys = Some(PAGE_NAMES);
            found.extend(page.result.objects.iter().filter_map(|object| {
                let name = object.location.as_ref().strip_prefix(&self.prefix)?;
                (name.starts_with(folder) && name > after).then(|| Listed {
                    name: name.to_owned(),
                    bytes: object.size,
                })
            }));
            match page.page_token.filter(|token| !token.is_empty()) {
                None => break,
                token if token == options.page_token => {
                    return Err(Failure::unlike_a_bucket("a listing has no end"));
                }
                token => options.page_token = token,
            }
        }
        found.sort_by(|a, b| a.name.cmp(&b.name));
        found.truncate(limit);
        Ok(found)
    }
}
