//! A client of the soak that keeps leaving things behind which brokers have to forget: groups, members, transactional ids,
//! topics and connections.

use std::cell::Cell;

use chronik_model::ErrorCode;

use super::catalog::Partition;
use super::group::{Member, Membership, Protocol, group_name};
use super::producer::ProducerSession;
use super::requests;
use super::script::{ATTEMPTS, Call, Client};

/// The mean time between two rounds.
const ROUND_MS: u64 = 600_000;
const TIMEOUT_MS: i32 = 1_000;
/// Of so many deleted topics the metadata keeps the ids (rule C10).
const RETIRED_IDS: usize = 4_096;

/// Its groups name `topic`. `rounds` counts the rounds in which everything was done.
pub(crate) async fn run(client: &mut Client, topic: &'static str, rounds: &Cell<u64>) {
    // The rounds alone would take a month to fill that list, which would look like a leak.
    for _ in 0..RETIRED_IDS {
        create_and_delete(client).await;
    }
    let mut group = 0_u16;
    while client.may_begin() {
        group = group.wrapping_add(2);
        let commit = Member::outside(group_name(group)).commit(&[(Partition::named(topic, 0), 0)]);
        let name = format!("chore-{group}");
        let init = ProducerSession::transactional(&name).init(TIMEOUT_MS);
        let coordinator = Call::transaction(&name).version(4);
        let done = [
            client
                .call_with_retries(&Call::group(group), &commit)
                .await
                .is_ok(),
            join(client, group + 1, topic).await,
            client.call_with_retries(&coordinator, &init).await.is_ok(),
            create_and_delete(client).await,
        ];
        rounds.update(|it| it + u64::from(done == [true; 4]));
        client.hang_up();
        client.pause(ROUND_MS / 2, ROUND_MS * 3 / 2).await;
    }
}

/// The member is never heard of again.
async fn join(client: &mut Client, group: u16, topic: &'static str) -> bool {
    let mut membership = Membership::new(group, Protocol::Consumer, vec![topic], 0);
    for attempt in 0..ATTEMPTS {
        if membership.step(client, &[]).await.is_ok() {
            return true;
        }
        client.back_off(attempt).await;
    }
    false
}

async fn create_and_delete(client: &mut Client) -> bool {
    let call = Call::broker(client.any_broker());
    let create = call.clone().refusals(&[
        ErrorCode::TopicAlreadyExists,
        ErrorCode::InvalidReplicationFactor,
    ]);
    let request = requests::create_topics(vec![requests::new_topic("passing", 2, &[])], TIMEOUT_MS);
    let is_created = client.call_with_retries(&create, &request).await.is_ok();
    client.sleep(1_000, 2_000).await;
    let request = requests::delete_topic("passing", TIMEOUT_MS);
    client
        .call_with_retries(&call.version(5), &request)
        .await
        .is_ok()
        && is_created
}
