//! Clients that do not behave: they must not matter to anybody else.

use chronik_protocol::messages::MetadataRequest;

use super::connection::Channel;
use super::script::Client;
use crate::actor::Link;

/// What is wrong with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Oddity {
    /// Sends a request and closes at once.
    Hasty,
    /// Sends many requests, and takes no notice of the replies.
    Deaf,
    /// Sends half of a request and nothing more.
    HalfHearted,
    /// Sends what is no request.
    Babbling,
}

/// Misbehaves on a few connections, one after the other.
pub(crate) async fn run(client: &mut Client, oddity: Oddity) {
    client.start_within(0, 2_000).await;
    for _ in 0..client.dice.between(1, 12) {
        if !client.may_begin() {
            return;
        }
        if let Some(link) = client.connect(&client.here().on(Channel::Unread)).await {
            speak(client, link, oddity);
            let end = client.later(200, 6_000);
            let leaves = || oddity == Oddity::Hasty || !client.is_open(link) || !client.may_begin();
            client.until_or(end, leaves).await;
            client.hang_up();
        }
        client.pause(10, 1_000).await;
    }
}

fn speak(client: &mut Client, link: Link, oddity: Oddity) {
    let request = client.frame(9, &MetadataRequest::default().with_topics(None));
    let dice = &mut client.dice;
    let pieces = match oddity {
        Oddity::Hasty => vec![request],
        Oddity::Deaf => vec![request; 1 + dice.index(20)],
        Oddity::HalfHearted => vec![request.slice(..dice.index(request.len()))],
        Oddity::Babbling => {
            // The length is sound, so that there is something to decode.
            let length = dice.small(1, 60);
            let noise = (0..length).map(|_| dice.small(0, 255).to_le_bytes()[0]);
            vec![length.to_be_bytes().into_iter().chain(noise).collect()]
        }
    };
    pieces.into_iter().for_each(|it| client.write(link, it));
}
