//! Restores one topic by the steps of `chronik backup restore`, slowly enough to meet faults, and reads it back.

mod backup;
mod reader;

use chronik_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::restore::{
    BeginRestore, DescribedTopic, RestoreRequest, RestoreResponse,
};

use self::backup::Backup;
use super::script::{Call, Client};
use crate::actor::BrokerId;
use crate::history::{Cleanup, Fact, Place, RestoreFact, Safety};

/// The restorer of a run. It ends when its topic is open, also after the other clients.
pub(crate) async fn restore(client: &mut Client, segment_bytes: u64) {
    let budget = client.terms.budget;
    let batches = client.dice.between(budget / 2, budget * 3 / 2);
    let mut restorer = Restorer {
        backup: Backup::draw(client.terms.id, batches, &mut client.dice),
        segment_bytes: client.dice.pick(&[1 << 10, segment_bytes]),
        progress: None,
    };
    let go_on = async |client: &mut Client| restorer.go_on(client).await;
    run_with_retries(client, false, go_on).await;
    reader::read_back(client, false).await;
}

/// Reads the restored topic when all is over.
pub(crate) async fn scan(client: &mut Client) {
    client.be_patient();
    run_with_retries(client, true, async |it| reader::read_back(it, true).await).await;
}

#[derive(Debug)]
struct Restorer {
    backup: Backup,
    segment_bytes: u64,
    progress: Option<Progress>,
}

#[derive(Debug, Clone, Copy)]
struct Progress {
    place: Place,
    /// The end that a leader has told last.
    end: i64,
    /// Whether only Finish is left.
    is_filled: bool,
}

impl Restorer {
    /// Does what is left. `None` after any failure: the next call finds out where things stand.
    async fn go_on(&mut self, client: &mut Client) -> Option<()> {
        let topic = match describe(client).await? {
            Some(topic) => topic,
            None => self.begin(client).await?,
        };
        let place = place_of(&topic);
        let known = self.progress.filter(|it| it.place == place);
        let fresh = || announce(client, place, &self.backup);
        let progress = self.progress.insert(known.unwrap_or_else(fresh));
        if !progress.is_filled {
            fill(client, leader_of(&topic)?, &self.backup, progress).await?;
            progress.is_filled = true;
            client.note(Fact::Restore(RestoreFact::Opens));
        }
        let finish = RestoreRequest::Finish(vec![place.topic]);
        ask(client, Call::any(), &finish).await.map(drop)
    }

    async fn begin(&self, client: &mut Client) -> Option<DescribedTopic> {
        let configs = [
            ("retention.ms", "-1".to_owned()),
            ("segment.bytes", self.segment_bytes.to_string()),
        ];
        let request = RestoreRequest::Begin(BeginRestore {
            topic: TOPIC.to_owned(),
            origin: [1; 16],
            newest_epoch: LeaderEpoch(self.backup.newest_epoch),
            partitions: 1,
            replication_factor: -1,
            configs: configs.map(|(key, value)| (key.to_owned(), value)).into(),
            validate_only: false,
        });
        let refusals = [
            ErrorCode::TopicAlreadyExists,
            ErrorCode::InvalidReplicationFactor,
        ];
        let call = Call::any().refusals(&refusals);
        ask(client, call, &request).await?.topic
    }
}

/// Repeats an attempt until it succeeds, or the faults have been over for long.
async fn run_with_retries(
    client: &mut Client,
    are_faults_over: bool,
    mut attempt: impl AsyncFnMut(&mut Client) -> Option<()>,
) {
    let mut healed = None;
    while attempt(client).await.is_none() {
        let now = client.now();
        if (are_faults_over || !client.may_begin())
            && healed.get_or_insert(now).plus_ms(GIVE_UP_MS) < now
        {
            return client.note(Fact::Restore(RestoreFact::GivesUp));
        }
        client.sleep(20, 150).await;
    }
}

/// Tells the history of a topic that is new.
fn announce(client: &Client, place: Place, backup: &Backup) -> Progress {
    client.note(Fact::Created {
        name: TOPIC.to_owned(),
        topic: place.topic,
        partitions: 1,
        safety: Safety::Durable,
        cleanup: Cleanup::Never,
    });
    client.note(Fact::Restore(RestoreFact::Begins {
        place,
        start: backup.start,
        records: backup.records.clone(),
    }));
    Progress {
        place,
        end: backup.begin,
        is_filled: false,
    }
}

/// Appends what the leader lacks, and moves the log start.
async fn fill(
    client: &mut Client,
    leader: BrokerId,
    backup: &Backup,
    progress: &mut Progress,
) -> Option<()> {
    let partition = TopicPartition {
        topic_id: progress.place.topic,
        partition: PartitionIndex(progress.place.partition),
    };
    loop {
        let append = RestoreRequest::Append {
            partition,
            begin: Offset(backup.begin),
            at: Offset(progress.end),
            records: backup.behind(progress.end, client.dice.pick(&[0, 1, 1, 2, 4])),
        };
        if client.dice.chance(15) {
            // Another run of the same restore is at work.
            let call = Call::broker(leader).version(0);
            client.post(&call, &wire(&append)).await;
        }
        progress.end = ask(client, Call::broker(leader), &append).await?.offset.0;
        let (asked, end) = (client.asked, progress.end);
        client.note(Fact::Restore(RestoreFact::Reached { asked, end }));
        if end >= backup.end {
            break;
        }
        if client.dice.chance(10) {
            reader::probe(client, leader, progress.place, backup.begin).await;
        }
        client.think(2_000).await;
    }
    let start = Offset(backup.start);
    let trim = RestoreRequest::Trim { partition, start };
    ask(client, Call::broker(leader), &trim).await.map(drop)
}

/// What any broker knows of the topic; `None` if it does not answer.
async fn describe(client: &mut Client) -> Option<Option<DescribedTopic>> {
    let request = RestoreRequest::Describe(TOPIC.to_owned());
    ask(client, Call::any(), &request).await.map(|it| it.topic)
}

async fn ask(client: &mut Client, call: Call, request: &RestoreRequest) -> Option<RestoreResponse> {
    let reply = client.ask(&call.version(0), &wire(request)).await.ok()?;
    let answer = RestoreResponse::decode(&reply.0);
    let complain = |error| client.complain(format!("the answer to Restore: {error}"));
    answer.map_err(complain).ok()
}

fn wire(request: &RestoreRequest) -> OwnRequest<{ ApiKey::Restore.code() }> {
    OwnRequest(request.encode())
}

const fn place_of(topic: &DescribedTopic) -> Place {
    Place {
        topic: topic.id,
        partition: 0,
    }
}

fn leader_of(topic: &DescribedTopic) -> Option<BrokerId> {
    BrokerId::of_node(topic.leaders.first().copied()??.0)
}

const TOPIC: &str = "restored";
const GIVE_UP_MS: i64 = 60_000;
