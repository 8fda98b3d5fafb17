//! The bucket of a cluster. Of the commands, only `remote claim` writes to it.

use std::time::Duration;

use chronik_client::{now_ms, system};
use chronik_model::{Mono, Now};
use chronik_objects::{Settings, Store};
use chronik_tier::catalog::Catalog;
use chronik_tier::{Failure, Input, Job, ObjectDone, ObjectError, Outbox, RetryPolicy, inspect};

use super::simulated;
use crate::error::CommandError;

/// A bucket with its address.
#[derive(Debug)]
pub(super) struct Bucket {
    pub(super) url: String,
    store: Box<dyn Store>,
}

impl Bucket {
    /// Nothing is read yet. Keys come from the environment only.
    pub(super) fn at(url: &str) -> Result<Self, CommandError> {
        Ok(Self {
            store: chronik_objects::of_tier(&Settings::at(url)).map_err(CommandError::Usage)?,
            url: url.trim_end_matches('/').to_owned(),
        })
    }

    /// Runs a job to its end.
    pub(super) fn run<T>(&self, job: impl FnOnce(RetryPolicy) -> Job<T>) -> T {
        let (mut job, began) = (job(RetryPolicy::default()), system::now());
        let (mut out, mut input) = (Outbox::default(), Input::Time);
        loop {
            let mono = Mono(0) + system::since(began);
            let wall_ms = now_ms();
            if let Some(result) = job.step(Now::new(mono, wall_ms), input, &mut out) {
                return result;
            }
            input = if let Some(request) = out.objects.pop() {
                let (token, result) = (
                    request.token,
                    simulated::once(&*self.store, &self.url, &request),
                );
                Input::Object(ObjectDone { token, result })
            } else {
                let due = job.deadline().expect("a job that has not ended waits");
                system::sleep(Duration::from_nanos(due.0.saturating_sub(mono.0)));
                Input::Time
            };
        }
    }

    /// The newest catalog that is whole, and the names of newer ones that are damaged.
    pub(super) fn catalog(&self) -> Result<(Catalog, Vec<String>), CommandError> {
        /// A cluster that runs deletes older catalogs, perhaps between the listing and the reading.
        const TRIES: usize = 3;
        let mut newest = self.run(inspect::newest_catalog);
        for _ in 1..TRIES {
            if newest.as_ref().is_err_and(Failure::is_absent) {
                newest = self.run(inspect::newest_catalog);
            }
        }
        newest.map_err(|failure| match failure == Failure::NoCatalog {
            true => CommandError::Usage(format!(
                "{0} has no catalog that can be read: give the chronik.remote.url of a cluster with tiered topics. If that cluster runs, `chronik remote claim {0}` writes its catalog anew",
                self.url
            )),
            false => self.failed(&failure),
        })
    }

    /// What a job has found wrong with the objects, in words.
    ///
    /// # Errors
    /// The store has failed, which says nothing about them.
    pub(super) fn fault(&self, failure: &Failure) -> Result<String, CommandError> {
        match failure {
            Failure::Store(name, ObjectError::Absent) => Ok(format!("{name} is missing")),
            Failure::Damaged(..) => Ok(failure.to_string()),
            Failure::Store(..) | Failure::Refused(_) | Failure::Host(_) | Failure::NoCatalog => {
                Err(self.failed(failure))
            }
        }
    }

    pub(super) fn failed(&self, failure: &Failure) -> CommandError {
        let (name, why) = match failure {
            Failure::Store(name, ObjectError::Denied(why)) => (name.as_str(), why.clone()),
            Failure::Store(name, error) => (name.as_str(), error.to_string()),
            Failure::Damaged(..) | Failure::Refused(_) | Failure::Host(_) | Failure::NoCatalog => {
                ("", failure.to_string())
            }
        };
        let what = format!("read {}/{name}", self.url);
        CommandError::Storage { what, why }
    }
}
