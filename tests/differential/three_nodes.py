"""Puts the scenarios to three nodes of Kafka and three of Chronik, and prints the answers that differ.

    PYTHONPATH=tests target/venv/bin/python -m differential.three_nodes

Node 1 leads all partitions and is every coordinator. Each scenario is asked there, and all but those of transactions
at node 2, a follower. Records and groups are also asked at a forwarding listener of node 2, which must answer as the
leader does.
"""

import argparse
import pickle
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from differential.comparing import Line, compare, plain
from differential.questions import Answers
from differential.running import ask_scenario
from differential.scenarios import SCENARIOS
from differential.test_differential import PROPERTIES
from support import messages
from support.clusters import Cluster
from support.codes import NO_COORDINATOR
from support.exchange import AGES, Peer, Request, error_codes
from support.kafka_nodes import make_kafka_nodes
from support.nodes import make_nodes
from support.routes import add_forwarding_listener

REPLICAS = [1, 2, 3]
NOT_COORDINATOR = 16
SETTINGS = PROPERTIES | {"replica.fetch.wait.max.ms": "50"}
# A follower has heard of a write by then.
COPIED_S = 0.15
FORWARDED = ("records", "groups", "new groups")
# Patterns of "place, scenario: API vN, what is special: field". docs/reference/differences.md has the reasons.
KNOWN = (
    # Chance, and a setting of kafka_nodes.py.
    r"controllerId$|DescribeQuorum .*leaderId$|configs\[file\.delete\.delay\.ms\]",
    r", what it has now: .*(leaderId|replicaNodes|isrNodes)",
    r" AlterConfigs v\d+, the old request.*errorCode$",
    r"^follower, .* DescribeProducers .*errorCode$",
    r"^follower, .* Fetch .*(errorCode|nodeEndpoints\[1\])$",
    r"^follower, .* Produce v\d+, (half a batch|magic \d|nothing|two batches at once): ",
    r"^follower, .* (ListOffsets|OffsetForLeaderEpoch|DeleteRecords) .*(time|tiered|here|epoch|view|internal).*Code$",
    r"^follower, .* (JoinGroup|ConsumerGroupHeartbeat) .*: (errorCode|memberId)$",
    r"^forwarding, .* (Fetch .*session|FindCoordinator .*nodeId$)",
)


class Leader(Peer):
    """Topics that a scenario wants with one replica get three, led by node 1."""

    def exchange(self, request: Request, version: int) -> dict[str, Any]:
        if request.api == "CreateTopics":
            request = replace(request, body=request.body | {"topics": [placed(one) for one in request.body["topics"]]})
        return super().exchange(request, version)


class Follower(Leader):
    """Each write also goes to the leader, so that there is something to read."""

    transient = NO_COORDINATOR - {NOT_COORDINATOR}
    leader: Leader

    def exchange(self, request: Request, version: int) -> dict[str, Any]:
        answer = super().exchange(replace(request, until=None), version)
        # A refusal names no member, and later requests need some value.
        for name in request.keep:
            if self.kept.get(name) is None:
                self.kept[name] = ""
        if request.api in ("Produce", "DeleteRecords") and not request.later:
            self.leader.kept = self.kept
            if 0 in error_codes(self.leader.exchange(request, version)):
                time.sleep(COPIED_S)
        return answer


def placed(topic: dict[str, Any]) -> dict[str, Any]:
    if topic["replicationFactor"] != 1 or not 0 < topic["numPartitions"] < 100 or topic.get("assignments"):
        return topic
    assignments = [{"partitionIndex": index, "brokerIds": REPLICAS} for index in range(topic["numPartitions"])]
    return topic | {"numPartitions": -1, "replicationFactor": -1, "assignments": assignments}


@contextmanager
def started(cluster: Cluster) -> Iterator[Leader]:
    try:
        cluster.start(SETTINGS)
        leader = Leader(cluster.nodes[0])
        compacted = [{"name": "cleanup.policy", "value": "compact"}]
        offsets = {"name": "__consumer_offsets", "numPartitions": 3, "replicationFactor": 1, "configs": compacted}
        for internal in (offsets, offsets | {"name": "__transaction_state", "numPartitions": 1}):
            leader.exchange(Request("CreateTopics", "", {"topics": [internal]}, until=0), 7)
        leader.prepare()
        yield leader
    finally:
        cluster.kill9()


def ask_all(peer: Peer, place: str, versions: dict[str, range], subjects: tuple[str, ...] = ("",)) -> Answers:
    answers = {}
    for age in AGES:
        print(f"  as {place}, {age} versions", file=sys.stderr)
        for scenario, steps in SCENARIOS.items():
            if scenario.startswith(subjects) and not (place == "follower" and scenario.startswith("transactions")):
                for question, answer in ask_scenario(peer, f"{place} {scenario}", age, steps, versions):
                    answers[replace(question, scenario=scenario)] = plain(answer, peer, question.api)
    return answers


def ask_cluster(cluster: Cluster, versions: dict[str, range]) -> dict[str, Answers]:
    with started(cluster) as leader:
        follower = Follower(cluster.nodes[1])
        follower.leader = leader
        follower.prepare()
        return {"leader": ask_all(leader, "leader", versions), "follower": ask_all(follower, "follower", versions)}


def ask_forwarding(cluster: Cluster) -> tuple[Answers, dict[str, range]]:
    """The answers, and the versions that both Chronik and Kafka's definitions have."""
    port = add_forwarding_listener(cluster.nodes[1])
    with started(cluster):
        peer = Leader(cluster.nodes[1], port=port)
        peer.prepare()
        versions = {}
        for api, served in peer.served.items():
            defined = messages.request(api).versions
            versions[api] = range(max(served.start, defined.start), min(served.stop, defined.stop))
        return ask_all(peer, "leader", versions, FORWARDED), versions


def report(place: str, expected: Answers, found: Answers) -> int:
    def is_known(line: Line) -> bool:
        return line.is_meant() or any(re.search(pattern, f"{place}, {line.place}") for pattern in KNOWN)

    lines = [line for line in compare(expected, found) if line.question in found and not is_known(line)]
    for line in lines:
        print(f"{place}, {line}")
    print(f"{place}: {len(found)} answers, {len(lines)} fields differ for no known reason")
    return len(lines)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "--kafka-answers", type=Path, help="keeps Kafka's answers, so that only the first run starts it"
    )
    kept = parser.parse_args().kafka_answers
    with tempfile.TemporaryDirectory(prefix="three-nodes-") as folder:
        root, small = Path(folder), {"chronik.journal.bytes": str(32 << 20)}
        print("asking a forwarding listener", file=sys.stderr)
        forwarded, versions = ask_forwarding(Cluster(make_nodes(root / "forwarding", small)))
        print("asking Chronik", file=sys.stderr)
        chronik = ask_cluster(Cluster(make_nodes(root / "chronik", small)), versions)
        kept = kept or root / "answers"
        if not kept.exists():
            print("asking Kafka", file=sys.stderr)
            kept.write_bytes(pickle.dumps(ask_cluster(Cluster(make_kafka_nodes(root / "kafka")), versions)))
        kafka = pickle.loads(kept.read_bytes())
    unknown = sum(report(place, kafka[place], chronik[place]) for place in kafka)
    return int(unknown + report("forwarding", kafka["leader"], forwarded) > 0)


if __name__ == "__main__":
    sys.exit(main())
