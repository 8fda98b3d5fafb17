//! Restores one topic by the steps of `chronik backup restore`, slowly enough to meet faults, and reads it back.

mod backup;
mod reader;

use chronik_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::restore::{
    BeginRestore, DescribedTopic, RestoreRequest, RestoreResponse,
};
use chronik_protocol::own::{OwnRequest, OwnResponse};

use self::backup::Backup;
use super::desk::Terms;
use super::dice::Dice;
use super::script::{Api, Call, Client, Scripted, Target};
use crate::actor::{Actor, BrokerId};
use crate::history::{Cleanup, Fact, Place, RestoreFact, Safety};

/// The restorer of a run. It ends when its topic is open, also after the other clients.
#[must_use]
pub fn restorer(terms: &Terms, segment_bytes: u64, dice: Dice) -> Box<dyn Actor> {
    let budget = terms.budget;
    let script = async move |mut client: Client| {
        let batches = client.dice.between(budget / 2, budget * 3 / 2);
        let mut restorer = Restorer {
            backup: Backup::draw(client.id, batches, &mut client.dice),
            segment_bytes: client.dice.pick(&[1 << 10, segment_bytes]),
            progress: None,
        };
        let go_on = async |client: &mut Client| restorer.go_on(client).await;
        insist(&mut client, false, go_on).await;
        reader::read_back(&mut client, false).await;
    };
    Box::new(Scripted::new(format_args!("restorer"), terms, dice, script))
}

/// Reads the restored topic when all is over.
#[must_use]
pub fn scanner(terms: &Terms, dice: Dice) -> Box<dyn Actor> {
    let script = async |mut client: Client| {
        // A broker without faults answers, however slow its disk is.
        client.timeout = client.timeout.max(PATIENCE_NS);
        let read = async |client: &mut Client| reader::read_back(client, true).await;
        insist(&mut client, true, read).await;
    };
    let role = format_args!("scanner of the restored topic");
    Box::new(Scripted::new(role, terms, dice, script))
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
        let (broker, finish) = (client.any_broker(), vec![place.topic]);
        let answer = ask(client, broker, &RestoreRequest::Finish(finish), &[]).await;
        answer.map(drop)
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
        let broker = client.any_broker();
        ask(client, broker, &request, &refusals).await?.topic
    }
}

/// Repeats an attempt until it succeeds, or the faults have been over for long.
async fn insist(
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
            let target = Target::Broker(leader);
            client.post(&target, RESTORE, &wire(&append)).await;
        }
        progress.end = ask(client, leader, &append, &[]).await?.offset.0;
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
    let answer = ask(
        client,
        leader,
        &RestoreRequest::Trim { partition, start },
        &[],
    )
    .await;
    answer.map(drop)
}

/// What any broker knows of the topic; `None` if it does not answer.
async fn describe(client: &mut Client) -> Option<Option<DescribedTopic>> {
    let (broker, name) = (client.any_broker(), TOPIC.to_owned());
    let answer = ask(client, broker, &RestoreRequest::Describe(name), &[]).await;
    answer.map(|it| it.topic)
}

async fn ask(
    client: &mut Client,
    broker: BrokerId,
    request: &RestoreRequest,
    refusals: &[ErrorCode],
) -> Option<RestoreResponse> {
    let call = Call {
        target: Target::Broker(broker),
        api: RESTORE,
        request: &wire(request),
        refusals,
    };
    let code = |it: &OwnResponse| RestoreResponse::decode(&it.0).map_or(0, |it| it.error_code);
    let answer = RestoreResponse::decode(&client.ask(&call, code).await.ok()?.0);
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
const PATIENCE_NS: u64 = 2_000_000_000;
const RESTORE: Api = (ApiKey::Restore, 0);
