//! Lines for the operator about brokers that come and go, elections, and ISRs that shrink. A change of many partitions is
//! one line.

use std::collections::BTreeMap;

use chronik_controller::{Cause, Demotion, MetadataDelta, MetadataImage, PartitionImage, Sickness};
use chronik_messages::Severity;
use chronik_model::NodeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Elected(NodeId, Cause),
    Leaderless,
    Lagging(NodeId),
    InSync(NodeId),
    MoveBegun,
    MoveEnded,
    MovedByController,
    CopyPaused(NodeId),
}

/// What happened between two images.
pub(super) fn lines(
    before: &MetadataImage,
    image: &MetadataImage,
    delta: &MetadataDelta,
) -> Vec<(Severity, String)> {
    let brokers = delta
        .brokers_changed
        .iter()
        .filter_map(|node| image.broker(*node));
    let brokers =
        brokers.filter(|it| before.live_epoch(it.node_id) != image.live_epoch(it.node_id));
    let mut lines: Vec<_> = brokers.map(|it| of_broker(it.node_id, it.fenced)).collect();
    lines.extend(delta.brokers_changed.iter().filter_map(|node| {
        let demotion = image.last_demotion(*node);
        let is_or_was = image.demotion(*node).is_some() || before.demotion(*node).is_some();
        let news = demotion.filter(|_| is_or_was && demotion != before.last_demotion(*node));
        news.map(|demotion| of_demotion(*node, demotion))
    }));
    lines.extend(
        of_members(before, image)
            .into_iter()
            .map(|line| (Severity::Info, line)),
    );
    lines.extend(of_restart_lock(before, image).map(|line| (Severity::Info, line)));
    if before.level() < image.level() {
        let line = format!(
            "chronik.version is {} from now on: earlier versions refuse this data directory",
            image.level()
        );
        lines.push((Severity::Info, line));
    }
    let mut events = BTreeMap::new();
    for partition in &delta.partitions_changed {
        let states = before
            .partition(*partition)
            .zip(image.partition(*partition));
        let (old, new) = states.expect("a changed partition is in both images");
        for event in events_of(image, old, new) {
            events.entry(event).or_insert((*partition, 0)).1 += 1;
        }
    }
    // That is how a cluster of one stops.
    let is_alone = image.members().is_some_and(|it| it.nodes.len() == 1);
    if is_alone && image.brokers().all(|it| it.fenced == Some(Cause::Shutdown)) {
        events.remove(&Event::Leaderless);
    }
    lines.extend(events.into_iter().map(|(event, (first, count))| {
        let topic = image
            .topic(first.topic_id)
            .expect("its partition was found");
        let first = format!("{}-{}", topic.name, first.partition.0);
        match count {
            1 => of_partitions(event, &first),
            _ => of_partitions(event, &format!("{first} and {} more", count - 1)),
        }
    }));
    lines
}

fn of_restart_lock(before: &MetadataImage, image: &MetadataImage) -> Option<String> {
    let [old, new] = [before, image].map(|it| it.restart_lock().map(|lock| lock.node_id.0));
    match new {
        _ if old == new => None,
        Some(node) => Some(format!("node {node} has the restart lock")),
        None => old.map(|node| format!("the restart lock of node {node} has ended")),
    }
}

fn of_members(before: &MetadataImage, image: &MetadataImage) -> Vec<String> {
    let Some((old, new)) = before.members().zip(image.members()) else {
        return Vec::new();
    };
    let left = old.nodes.iter().filter(|it| new.get(it.node_id).is_none());
    let left = left.map(|it| (it, "has left the cluster"));
    let changed = new.nodes.iter().filter_map(|member| {
        let news = match old
            .get(member.node_id)
            .filter(|it| it.directory.is_some() || member.directory.is_none())
        {
            None => "has joined the cluster",
            Some(was) if was.directory != member.directory => {
                "has joined again with a new data directory"
            }
            Some(was) if was.is_voter == member.is_voter => return None,
            Some(_) if member.is_voter => "votes from now on",
            Some(_) => "no longer votes",
        };
        Some((member, news))
    });
    changed
        .chain(left)
        .map(|(member, news)| format!("node {} {news}", member.node_id.0))
        .collect()
}

fn events_of(image: &MetadataImage, old: &PartitionImage, new: &PartitionImage) -> Vec<Event> {
    if new.left.as_ref().map(|it| it.at_ms) != old.left.as_ref().map(|it| it.at_ms) {
        return vec![Event::MovedByController];
    }
    if let Some(node) = new.waiting().find(|it| old.replicas.contains(it)) {
        return vec![Event::CopyPaused(node)];
    }
    if old.leader == new.leader && old.moving.is_some() != new.moving.is_some() {
        return vec![
            new.moving
                .as_ref()
                .map_or(Event::MoveEnded, |_| Event::MoveBegun),
        ];
    }
    if old.leader_epoch != new.leader_epoch {
        return vec![new.leader.map_or(Event::Leaderless, |leader| {
            Event::Elected(leader, new.cause)
        })];
    }
    let event = |node: &NodeId| match (old.isr.contains(node), new.isr.contains(node)) {
        (true, false) => image.live_epoch(*node).map(|_| Event::Lagging(*node)),
        (false, true) => Some(Event::InSync(*node)),
        (true, true) | (false, false) => None,
    };
    new.replicas.iter().filter_map(event).collect()
}

fn of_broker(NodeId(node): NodeId, fenced: Option<Cause>) -> (Severity, String) {
    match fenced {
        None => (Severity::Info, format!("node {node} is unfenced")),
        Some(cause @ Cause::Shutdown) => (
            Severity::Info,
            format!("node {node} is fenced (cause: {cause})"),
        ),
        Some(cause) => (
            Severity::Warning,
            format!("node {node} is fenced (cause: {cause}): check its process, disk and network"),
        ),
    }
}

fn of_demotion(NodeId(node): NodeId, demotion: &Demotion) -> (Severity, String) {
    if demotion.until_ms.is_some() {
        return (Severity::Info, format!("node {node} is no longer demoted"));
    }
    let [own, others] = [demotion.own_us, demotion.others_us].map(|us| f64::from(us) / 1e3);
    let why = match demotion.sickness {
        Sickness::SlowDisk => format!(
            "its disk takes {own:.0} ms for a write, and those of other nodes {others:.1} ms. Check the disk"
        ),
        Sickness::SlowAnswers => format!(
            "it answers after {own:.0} ms, and other nodes after {others:.1} ms. Check its CPU, memory and network"
        ),
        Sickness::Silent => {
            format!("it has not answered for {own:.0} ms. Check its host and network")
        }
        Sickness::Unreachable => "records do not pass between it and most other nodes. Check the firewall and the wal addresses".to_owned(),
        Sickness::FullDisk => "its disk is full. Free some space".to_owned(),
    };
    let (sickness, seconds) = (demotion.sickness, demotion.probation().as_secs());
    let line = format!(
        "node {node} is demoted ({sickness}): {why}. It returns when it has been healthy for {seconds} s"
    );
    (Severity::Warning, line)
}

fn of_partitions(event: Event, partitions: &str) -> (Severity, String) {
    match event {
        Event::Elected(NodeId(node), cause @ Cause::Unclean) => (
            Severity::Warning,
            format!(
                "node {node} is elected for {partitions} (cause: {cause}): acknowledged records may be lost"
            ),
        ),
        Event::Elected(NodeId(node), cause) => (
            Severity::Info,
            format!("node {node} is elected for {partitions} (cause: {cause})"),
        ),
        Event::MoveBegun => (
            Severity::Info,
            format!("replicas of {partitions} begin to move"),
        ),
        Event::MoveEnded => (
            Severity::Info,
            format!("the move of {partitions} has ended"),
        ),
        Event::MovedByController => (
            Severity::Info,
            format!("the controller moves {partitions} by itself (chronik.balance.mode)"),
        ),
        Event::CopyPaused(NodeId(node)) => (
            Severity::Warning,
            format!(
                "the move of {partitions} waits for disk space on node {node}, which deletes its unfinished copy"
            ),
        ),
        Event::Leaderless => (
            Severity::Warning,
            format!("no leader for {partitions}: start the nodes that were in sync last"),
        ),
        Event::Lagging(NodeId(node)) => (
            Severity::Warning,
            format!("node {node} has left the ISR of {partitions}: check its disk and its network"),
        ),
        Event::InSync(NodeId(node)) => (
            Severity::Info,
            format!("node {node} is in sync for {partitions}"),
        ),
    }
}
