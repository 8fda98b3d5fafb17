"""What a node stores of share groups, streams groups, their settings, and subscriptions to the metrics of clients.

For a new version of any format, run this. It fills a server of the release build, or of CHRONIK_SERVER, and writes
`queues.tar.xz` and `queues.json` into the folder:

    PYTHONPATH=tests target/venv/bin/python -m stored.stock_queues tests/stored/DATE

The archive has the folders `killed` and `clean`, each with `data`. The settings are in the metadata log of the first,
and in a metadata snapshot of the second.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from differential.scenarios.settings import CLIENT_METRICS, DELETE, GROUP, change, resource
from differential.scenarios.streams_groups import kept, part, running
from queues.sharing import ACCEPT, NOT_YET, REJECT, RELEASE, Answer, Member, Queue, connect
from support.admin import create_topic, delete_topic
from support.deadline import PATIENCE_S, wait_until
from support.exchange import error_codes
from support.harness import Broker, ChronikBroker

# The stored members send no heartbeats, and stay for an hour after each start.
SESSION_MS = "3600000"
PROPERTIES = {
    "chronik.journal.bytes": str(32 << 20),
    "log.retention.ms": "-1",
    "offsets.topic.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
    "group.share.assignment.interval.ms": "0",
    "group.share.max.session.timeout.ms": SESSION_MS,
    "group.streams.max.session.timeout.ms": SESSION_MS,
}
JOBS, WORKERS, AUDITORS, STREAMS = "jobs", "workers", "auditors", "counter"
LETTERS, TAKES_LETTERS = "dlq.jobs", {"errors.deadletterqueue.group.enable": "true"}
RECORDS = 100
# The offset of the record whose dead letter is not written yet.
UNSENT = 7
# The sources of a setting that somebody gave to a subscription or to a group.
SET_BY_SOMEBODY = (7, 8)
TOPOLOGY = [
    part("0", JOBS, repartitionSinkTopics=["counter-moved"]),
    part("1", repartitionSourceTopics=[kept("counter-moved")], stateChangelogTopics=[kept("counter-counts")]),
]


def ask(broker: Broker, api: str, **body: Any) -> Answer:
    """The first answer that does not say "not yet". It must have no other error."""

    def answered() -> Answer | None:
        with connect(broker.port) as line:
            answer = line.ask(api, **body)
        return answer if NOT_YET.isdisjoint(error_codes(answer)) else None

    answer = wait_until(f"an answer to {api}", PATIENCE_S, answered)
    assert not any(error_codes(answer)), answer
    return answer


def state(broker: Broker) -> dict:
    """What clients see without a change to anything."""
    listed = {group["groupId"]: group["groupType"] for group in ask(broker, "ListGroups")["groups"]}
    shares = sorted(name for name, kind in listed.items() if kind == "share")
    offsets = ask(broker, "DescribeShareGroupOffsets", groups=[{"groupId": name, "topics": None} for name in shares])
    rows = lambda group: [row for topic in group["topics"] for row in topic["partitions"]]
    (committed,) = ask(broker, "OffsetFetch", groups=[{"groupId": STREAMS, "topics": None}])["groups"]
    terms = ask(broker, "GetTelemetrySubscriptions")
    return {
        "groups": listed,
        "share groups": ask(broker, "ShareGroupDescribe", groupIds=shares)["groups"],
        "start offsets and lags": {
            group["groupId"]: [[row["startOffset"], row["lag"]] for row in rows(group)] for group in offsets["groups"]
        },
        "streams groups": ask(broker, "StreamsGroupDescribe", version=0, groupIds=[STREAMS])["groups"],
        "committed": [row["committedOffset"] for row in rows(committed)],
        "group settings": settings(broker, GROUP),
        "subscriptions": settings(broker, CLIENT_METRICS),
        "terms": [sorted(terms["requestedMetrics"]), terms["pushIntervalMs"]],
    }


def settings(broker: Broker, kind: int) -> dict[str, dict[str, str]]:
    listed = ask(broker, "ListConfigResources", resourceTypes=[kind])["configResources"]
    asked = [resource(kind, one["resourceName"], configurationKeys=None) for one in listed]
    given = lambda configs: {one["name"]: one["value"] for one in configs if one["configSource"] in SET_BY_SOMEBODY}
    results = ask(broker, "DescribeConfigs", resources=asked)["results"]
    return {result["resourceName"]: given(result["configs"]) for result in results}


def alter(broker: Broker, kind: int, name: str, values: dict[str, str | None]) -> None:
    """Deletes the keys without a value."""
    changes = [change(key, value) if value else change(key, None, DELETE) for key, value in values.items()]
    ask(broker, "IncrementalAlterConfigs", resources=[resource(kind, name, configs=changes)])


def fill_workers(broker: Broker) -> Queue:
    """Partition 0 gets a snapshot with each state, and partition 1 so many ranges that it has an update too."""
    create_topic(broker.bootstrap, LETTERS, 1, TAKES_LETTERS)
    given = {"share.session.timeout.ms": SESSION_MS, "share.delivery.count.limit": 4}
    given |= {"errors.deadletterqueue.topic.name": LETTERS, "errors.deadletterqueue.copy.record.enable": "true"}
    queue = Queue(broker.bootstrap, JOBS, 2, given, group=WORKERS)
    queue.fill(1, RECORDS)
    member = Member(queue)
    assert member.take(10) == [(0, 9, 1)]
    assert member.acknowledge((0, 2, ACCEPT), (3, 4, RELEASE), (5, 5, ACCEPT), (6, 6, REJECT)) == 0
    assert member.take(1) == [(3, 3, 2)]
    assert member.acknowledge((3, 3, RELEASE), (8, 8, RELEASE), (9, 9, ACCEPT)) == 0
    wait_until("a dead letter", PATIENCE_S, lambda: queue.offsets()[0] == (3, RECORDS - 6))
    delete_topic(broker.bootstrap, LETTERS)
    assert member.acknowledge((UNSENT, UNSENT, REJECT)) == 0

    other = Member(queue, 1)
    assert other.take() == [(0, RECORDS - 1, 1)]
    assert other.acknowledge((0, RECORDS - 3, [RELEASE, ACCEPT] * (RECORDS // 2 - 1))) == 0
    assert other.acknowledge((RECORDS - 2, RECORDS - 1, [RELEASE, ACCEPT])) == 0
    return queue


def fill_other_shares(broker: Broker) -> None:
    """An empty group whose offsets were reset, and one that was deleted."""
    starts = [{"partitionIndex": 0, "startOffset": 42}, {"partitionIndex": 1, "startOffset": RECORDS}]
    for group in (AUDITORS, "gone"):
        Member(Queue(broker.bootstrap, JOBS, 2, group=group)).leave()
        ask(broker, "AlterShareGroupOffsets", groupId=group, topics=[{"topicName": JOBS, "partitions": starts}])
    ask(broker, "DeleteGroups", groupsNames=["gone"])


def fill_streams(broker: Broker, topic_id: str) -> None:
    """Two members with active and standby tasks, and a committed offset."""
    at_once = {"streams.initial.rebalance.delay.ms": "0", "streams.assignment.interval.ms": "0"}
    given = {"streams.num.standby.replicas": "1", "streams.session.timeout.ms": SESSION_MS}
    alter(broker, GROUP, STREAMS, at_once | given)
    epochs = {"first": 0, "second": 0}
    tasks = {name: running() for name in epochs}

    def is_stable() -> bool:
        for name, epoch in epochs.items():
            body = {"groupId": STREAMS, "memberId": name, "memberEpoch": epoch, **tasks[name]}
            if epoch == 0:
                body |= {"topology": {"subtopologies": TOPOLOGY}, "processId": name, "rebalanceTimeoutMs": 60_000}
                body |= {"rackId": "a", "clientTags": [{"key": "zone", "value": name}]}
                body |= {"instanceId": f"{name}-instance", "userEndpoint": {"host": name, "port": 8080}}
            answer = ask(broker, "StreamsGroupHeartbeat", **body)
            epochs[name] = answer["memberEpoch"]
            if answer["activeTasks"] is not None:
                tasks[name] = {role: answer[role] for role in tasks[name]}
        (group,) = ask(broker, "StreamsGroupDescribe", groupIds=[STREAMS])["groups"]
        return group["groupState"] == "Stable" and all(one["standbyTasks"] for one in tasks.values())

    wait_until("a stable streams group", PATIENCE_S, is_stable)
    topics = [{"topicId": topic_id, "partitions": [{"partitionIndex": 0, "committedOffset": 17}]}]
    member = {"memberId": "first", "generationIdOrMemberEpoch": epochs["first"]}
    ask(broker, "OffsetCommit", groupId=STREAMS, topics=topics, **member)


def keep(broker: Broker, copy: Path) -> None:
    copy.mkdir()
    subprocess.run(["cp", "-a", broker.data_dir, copy], check=True)


def main(folder: Path, root: Path) -> None:
    broker = ChronikBroker(root / "work", PROPERTIES)
    broker.start()
    topic_id = fill_workers(broker).topic_id
    fill_other_shares(broker)
    fill_streams(broker, topic_id)
    alter(broker, CLIENT_METRICS, "own", {"metrics": "a.,b.", "interval.ms": "15000", "match": "client_id=que.*"})
    alter(broker, CLIENT_METRICS, "shops", {"metrics": "*", "match": "client_id=shop-.*"})
    for value in ("c.", None):
        alter(broker, CLIENT_METRICS, "gone", {"metrics": value})
    expected = state(broker)
    broker.kill9()
    keep(broker, root / "killed")
    broker.properties["metadata.log.max.record.bytes.between.snapshots"] = "1"
    broker.start()
    assert state(broker) == expected
    broker.stop()
    keep(broker, root / "clean")
    folder.mkdir(exist_ok=True)
    subprocess.run(["tar", "cSJf", folder / "queues.tar.xz", "-C", root, "killed", "clean"], check=True)
    (folder / "queues.json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(sys.argv[1]), Path(scratch))
