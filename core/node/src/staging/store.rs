//! The requests to the staging bucket that are under way. None is tried twice.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_model::staging::ObjectId;
use chronik_tier::{ObjectOp, ObjectRequest, Token};

use super::Context;
use super::loads::Read;

/// For what no request of a client waits.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);

/// What each request is for.
#[derive(Debug, Default)]
pub(super) struct Store {
    jobs: BTreeMap<Token, Job>,
    asked: u64,
    pub(super) puts: u64,
    pub(super) gets: u64,
}

/// What one request is for.
#[derive(Debug)]
pub(super) enum Job {
    Write(ObjectId),
    Read(Read),
    /// The writer of an object deletes it. If that fails, the sweep does.
    Delete,
    List,
    Sweep,
}

impl Store {
    pub(super) fn take(&mut self, token: Token) -> Job {
        self.jobs
            .remove(&token)
            .expect("a request is answered once")
    }
}

impl Context<'_> {
    pub(super) fn ask(&mut self, op: ObjectOp, job: Job) {
        let timeout = match job {
            Job::Write(_) | Job::Read(_) => self.view.broker.staging.timeout,
            Job::Delete | Job::List | Job::Sweep => BACKGROUND_TIMEOUT,
        };
        let store = &mut *self.store;
        store.puts += u64::from(matches!(job, Job::Write(_)));
        store.gets += u64::from(matches!(job, Job::Read(_)));
        store.asked += 1;
        let token = Token(store.asked);
        store.jobs.insert(token, job);
        self.out.objects.push(ObjectRequest { token, op, timeout });
    }

    pub(super) fn delete(&mut self, object: ObjectId, job: Job) {
        let name = object.to_string();
        self.ask(ObjectOp::Delete { name }, job);
    }
}
