"""`mirror check` and `user import` with Apache Kafka and with Chronik as the source. Each source starts once.

Tests have topics of their own there, and look at those only.
"""

import json
import re
import shutil
import struct
import time
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from mirror.moves import findings, imported, mechanisms, properties, run, secured, subjects
from security.acls import AUTHORIZER, Acl, grant
from security.logins import ADMIN, PATIENCE_S, SHA_256, SHA_512, Login, jaas, round_trip
from support.batches import Batch
from support.deadline import wait_until
from support.exchange import Peer, Request, error_codes
from support.harness import SMALL_JOURNAL, Broker, ChronikBroker, KafkaBroker, free_port
from support.kafka_tools import CONFIGS, DUMP_LOG, run_tool
from support.producing import transactional
from support.serving import scratch, serve

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]
only_kafka = pytest.mark.parametrize("source", [KafkaBroker], indirect=True)

TRANSACTIONAL = 0x10
# The last version of Produce that does not add its partition to the transaction.
OLD_PRODUCE = 11


@dataclass
class Source:
    """Everybody may do everything at the broker's own port. Users log in at `secure`."""

    broker: Broker
    peer: Peer
    secure: str

    def must(self, api: str, **body: Any) -> dict[str, Any]:
        return self.peer.must(api, **body)

    def create(self, topic: str, *settings: str, partitions: int = 1) -> None:
        """With a record in each partition."""
        run(self.broker, "topic", "create", topic, "--partitions", partitions)
        for partition in range(partitions):
            run(self.broker, "produce", topic, "--partition", partition, "a value of some length")
        if settings:
            run(self.broker, "config", "set", "--topic", topic, *settings)
            self.peer.settle()

    def commit(self, group: str, topic: str) -> None:
        run(self.broker, "group", "reset-offsets", group, "--topic", topic, "--to-latest", "--execute")

    def add_user(self, login: Login) -> None:
        self.must("AlterUserScramCredentials", upsertions=[login.upsertion()])
        self.peer.settle()


@pytest.fixture(scope="module")
def sources(request: pytest.FixtureRequest) -> Callable:
    """Starts a kind of broker when it is first asked for."""
    root = scratch(request)

    @cache
    def source(kind: type[Broker]) -> Source:
        broker, secure = kind(root / kind.__name__), f"127.0.0.1:{free_port()}"
        listeners = f"PLAINTEXT://{broker.bootstrap},APPS://{secure}"
        controller = f",CONTROLLER://127.0.0.1:{broker.controller_port}" if kind is KafkaBroker else ""
        broker.properties = AUTHORIZER | {
            "listeners": listeners + controller,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,APPS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "listener.name.apps.sasl.enabled.mechanisms": f"{SHA_256},{SHA_512}",
            "super.users": "User:ANONYMOUS",
            "num.partitions": "2",
            "offsets.topic.num.partitions": "3",
            "transaction.state.log.num.partitions": "3",
            "transaction.partition.verification.enable": "false",
        }
        if kind is KafkaBroker:
            modules = {f"listener.name.apps.{it.lower()}.sasl.jaas.config": jaas(it) for it in (SHA_256, SHA_512)}
            broker.properties |= modules | {"metadata.log.max.record.bytes.between.snapshots": "4000"}
        else:
            broker.properties |= SMALL_JOURNAL
        peer = Peer(serve(request, broker))
        peer.prepare()
        return Source(broker, peer, secure)

    return source


@pytest.fixture(params=[KafkaBroker, ChronikBroker])
def source(request: pytest.FixtureRequest, sources: Callable) -> Source:
    return sources(request.param)


@pytest.fixture
def target(new_broker) -> ChronikBroker:
    """An empty cluster with an authorizer."""
    return secured(new_broker(properties=dict(AUTHORIZER)))


def adopt_users(source: Source, target: Broker) -> None:
    """Other tests have left users at the source."""
    for row in json.loads(run(source.broker, "-o", "json", "user", "list")[0]):
        run(target, "user", "create", row["user"], "--if-not-exists", given=b"any")


def check_damaged_copies(folder: Path, target: Broker) -> None:
    """Nothing is imported from metadata that may lack a change."""
    copy = shutil.copytree(folder, target.root / "copy", ignore=shutil.ignore_patterns("*index", "*.part"))
    log, snapshot = min(copy.glob("*.log")), max(copy.glob("*.checkpoint"))
    logged, kept = log.read_bytes(), snapshot.read_bytes()
    for file, content, words in [
        (log, logged[:-1], "ends inside the batch"),
        (log, logged.replace(b"gone", b"gona"), "damaged at offset"),
        (log, b"\x01" + logged[1:], "damaged at offset 0"),
        (snapshot, kept[: 12 + int.from_bytes(kept[8:12])], "cut off"),
    ]:
        file.write_bytes(content)
        assert words in run(target, "user", "import", copy, status=2)[1]
        log.write_bytes(logged)
        snapshot.write_bytes(kept)
    log.unlink()
    assert "ann" in imported(target, copy, "--dry-run"), "snapshots are read too"
    (copy / f"{10**6:020}.log").touch()
    assert "lacks the offsets" in run(target, "user", "import", copy, status=2)[1]
    assert "__cluster_metadata-0" in run(target, "user", "import", folder.parent, status=2)[1]


@only_kafka
def test_users_of_kafka_log_in_with_their_old_passwords(source: Source, target: ChronikBroker, topic: str) -> None:
    for config in (f"{SHA_256}=[password=first]", f"{SHA_512}=[iterations=8192,password=of-ann]"):
        change = ("--alter", "--add-config", config, "--entity-type", "users", "--entity-name", "ann")
        run_tool(CONFIGS, "--bootstrap-server", source.broker.bootstrap, *change)
    source.add_user(Login(SHA_512, "gone", "of-gone"))
    source.create(topic)
    folder = source.broker.data_dir / "__cluster_metadata-0"
    before = set(folder.glob("*.checkpoint"))
    source.must("CreatePartitions", topics=[{"name": topic, "count": 70, "assignments": None}], timeoutMs=30_000)
    wait_until("a snapshot with both users", PATIENCE_S, lambda: set(folder.glob("*.checkpoint")) - before)
    source.add_user(Login(SHA_256, "ann", "of-ann"))
    source.must("AlterUserScramCredentials", deletions=[{"name": "gone", "mechanism": 2}])
    source.peer.settle()
    check = (target, source.broker.bootstrap, "--topic", topic)
    assert "ann" in subjects(findings(*check, status=3), "problem", "users", "missing")

    # In the order of a shell, where the log comes before the snapshots that follow on it.
    files = ",".join(map(str, sorted([*folder.glob("*.log"), *folder.glob("*.checkpoint")])))
    dump = run_tool(DUMP_LOG, "--cluster-metadata-decoder", "--files", files).encode()
    assert "only a cluster of Chronik" in run(source.broker, "user", "import", "-", given=dump, status=1)[1]
    from_text = imported(target, "-", "--dry-run", given=dump)
    check_damaged_copies(folder, target)
    results = imported(target, folder)
    assert results.keys() == from_text.keys()
    assert results["ann"] == "imported" and "gone" not in results
    assert mechanisms(target, "ann", "first") == []
    run(target, "acl", "create", "--allow", "User:ann", "--operation", "all", "--topic", "*", "--group", "*")
    # librdkafka also checks the signature of the server, and so the server key.
    for mechanism in (SHA_256, SHA_512):
        round_trip(target.bootstrap, mechanism, [b"in"], Login(mechanism, "ann", "of-ann").librdkafka())
    assert not [it for it in findings(*check) if it["check"] == "users"]


def test_a_check_changes_nothing_and_a_move_without_problems_works(
    source: Source, target: ChronikBroker, topic: str, tmp_path: Path
) -> None:
    source.create(topic, "preallocate=true", "flush.messages=500", partitions=2)
    source.commit(topic, topic)
    adopt_users(source, target)
    state = lambda: [run(it, "topic", "list", "--internal", "--brief")[0] for it in (source.broker, target)]
    before = state()

    found = findings(target, source.broker.bootstrap, "--topic", topic, "--backup")
    live, _ = run(target, "mirror", "check", "--from", source.broker.bootstrap, "--topic", topic)

    assert state() == before
    run(source.broker, "produce", topic, "The fence was only tried, so a record of this size still passes.")
    assert re.search("^ok +mirror .*\nok +fence ", live, re.MULTILINE) and "estore" not in live, live
    assert subjects(found, "warning", "settings", "preallocate has no effect") == [topic]
    assert subjects(found, "warning", "settings", "flush.messages") == [topic]
    assert subjects(found, "warning", "brokers", "do not move") == ["num.partitions=2 (here 1)"]
    assert subjects(found, "warning", "logins", "does not offer") == ["PLAINTEXT"]
    text, _ = run(target, "mirror", "check", "--from", source.broker.bootstrap, "--topic", topic, "--backup")
    assert "topics: 1, partitions: 2" in text and "-> Restore with --unset flush.messages" in text
    assert "needs about 0 bytes" not in text

    run(source.broker, "backup", "create", tmp_path / "move", "--topic", topic)
    run(target, "backup", "restore", tmp_path / "move")
    found = findings(target, source.broker.bootstrap, "--topic", topic, "--backup", status=3)
    assert subjects(found, "problem", "topics", "same name") == [topic]
    assert subjects(found, "warning", "groups", "same name") == [topic]


def test_what_a_restore_refuses_is_found_before(source: Source, start_broker, topic: str, tmp_path: Path) -> None:
    target = start_broker(SMALL_JOURNAL | {"socket.request.max.bytes": "2000000"})
    large, dotted = f"{topic}-large", f"{topic}.a"
    source.create(large, "max.message.bytes=3000000")
    source.create(dotted)
    grant(source.peer, Acl("somebody", "Read", "Topic", large))
    run(target, "topic", "create", f"{topic}_a")

    found = findings(target, source.broker.bootstrap, "--topic", f"{topic}*", status=3)

    assert subjects(found, "problem", "records", "at most 2000000 bytes") == [large]
    assert subjects(found, "problem", "topics", "refuses topics") == [dotted]
    subjects(found, "problem", "acls", "no authorizer")
    run(source.broker, "backup", "create", tmp_path / "move", "--topic", f"{topic}*")
    run(target, "backup", "restore", tmp_path / "move", "--topic", large, status=2)
    run(target, "backup", "restore", tmp_path / "move", "--topic", dotted, status=1)
    found = findings(target, source.broker.bootstrap, "--topic", f"{topic}*", "--exclude", "*large", status=3)
    assert not [it for it in found if it["check"] == "records"]


def test_each_missing_right_is_named_until_a_backup_works(
    source: Source, target: ChronikBroker, topic: str, tmp_path: Path
) -> None:
    login, seen, hidden = Login(SHA_512, "mover", "of-mover"), f"{topic}-seen", f"{topic}-hidden"
    source.add_user(login)
    source.create(seen)
    source.create(hidden)
    adopt_users(source, target)
    config = properties(source.broker, login)

    def lacking(*granted: Acl, status: int = 3) -> dict[str, list[str]]:
        grant(source.peer, *granted)
        source.peer.settle()
        found = findings(target, source.secure, "--from-config", config, "--topic", f"{topic}*", status=status)
        assert all("a permission is missing" in it["message"] for it in found if "not checked" in it["message"]), found
        return {
            it["message"].split(" lacks ")[1].split(":")[0]: it["subjects"] for it in found if it["check"] == "rights"
        }

    on_topics = {"Read on topics": [seen], "DescribeConfigs on topics": [seen], "Describe on groups": ["*"]}
    on_topics["Describe on transactional-ids"] = ["*"]
    on_cluster = {"Describe on the cluster": [], "DescribeConfigs on the cluster": []}
    first = lacking(Acl("mover", "Describe", "Topic", seen), Acl("mover", "Describe", "Topic", "__consumer_offsets"))
    assert first == on_topics | on_cluster
    second = lacking(*(Acl("mover", it, "Cluster") for it in ("Describe", "DescribeConfigs")))
    assert second == on_topics | {"Describe on topics": [hidden]}
    rest = [Acl("mover", it, "Topic", name) for it in ("Read", "DescribeConfigs") for name in (seen, hidden)]
    assert lacking(*rest, *(Acl("mover", "Describe", it, "*") for it in ("Group", "TransactionalId")), status=0) == {}
    for_fence = lambda: findings(target, source.secure, "--from-config", config, "--topic", seen)
    assert subjects(for_fence(), "warning", "fence", "lacks a permission") == [seen]
    is_kafka = isinstance(source.broker, KafkaBroker)
    lacking(Acl("mover", "AlterConfigs", "Topic", seen) if is_kafka else Acl("mover", "Alter", "Cluster"), status=0)
    assert not [it for it in for_fence() if it["check"] == "fence"]
    backup = ("backup", "create", tmp_path / "move", "--topic", f"{topic}*")
    assert "2 topics" in run(source.broker, *backup, login=login, address=source.secure)[0]

    run(target, "user", "create", "guest", given=b"of-guest")
    check = (target, source.broker.bootstrap, "--topic", seen)
    found = findings(*check, status=3, login=Login(SHA_256, "guest", "of-guest"))
    assert "Alter on the cluster" in subjects(found, "problem", "rights", "this cluster's user")[0]


def test_a_transaction_hangs_only_without_a_coordinator(source: Source, target: ChronikBroker, topic: str) -> None:
    """The records of both transactions are a day old."""
    source.create(topic, partitions=2)
    adopt_users(source, target)
    yesterday = int(time.time() - 86_400) * 1_000
    alive = transactional(source.broker.bootstrap, topic, timeout_s=PATIENCE_S)
    alive.begin_transaction()
    alive.produce(topic, b"open", partition=0, timestamp=yesterday)
    assert alive.flush(PATIENCE_S) == 0
    check = (target, source.broker.bootstrap, "--topic", topic)
    assert "none hangs; open now: 1" in run(target, "mirror", "check", "--from", *check[1:])[0]

    stray = Batch(
        attributes=TRANSACTIONAL, producer_id=77_777, producer_epoch=0, base_sequence=0, first_timestamp=yesterday
    )
    data = [{"name": topic, "partitionData": [{"index": 1, "records": stray.encode()}]}]
    body = {"transactionalId": "stray", "acks": -1, "timeoutMs": 30_000, "topicData": data}
    answer = source.peer.exchange(Request("Produce", "", body), OLD_PRODUCE)
    assert not any(error_codes(answer)), answer

    assert subjects(findings(*check, status=3), "problem", "transactions", "hang") == [f"{topic} [1] at offset 1"]
    alive.abort_transaction(PATIENCE_S)


@only_kafka
def test_old_records_of_kafka_are_a_problem_and_share_groups_are_none(
    source: Source, target: ChronikBroker, topic: str, tmp_path: Path
) -> None:
    source.create(topic, partitions=2)
    # Kafka 4 serves format 1, but does not write it. So a message of the same size takes the batch's place.
    with (source.broker.data_dir / f"{topic}-1/00000000000000000000.log").open("r+b") as segment:
        (length,) = struct.unpack(">8xi", segment.read(12))
        message = struct.pack(">bbqii", 1, 0, int(time.time() * 1_000), -1, length - 22).ljust(length - 4, b"x")
        segment.write(struct.pack(">I", zlib.crc32(message)) + message)
    source.must("ShareGroupHeartbeat", groupId="queue", memberId="one", memberEpoch=0, subscribedTopicNames=[topic])

    found = findings(target, source.broker.bootstrap, status=3)

    assert subjects(found, "problem", "records", "before Kafka 0.11") == [f"{topic} [1]"]
    assert "state of share groups" not in str(found)
    assert "format 1" in run(source.broker, "backup", "create", tmp_path / "move", "--topic", topic, status=1)[1]


def test_a_wrong_cluster_or_option_gets_one_line(source: Source, target: ChronikBroker, tmp_path: Path) -> None:
    def refusal(status: int, here: Broker, *words: object) -> str:
        out, errors = run(here, "mirror", "check", "--from", *words, status=status)
        assert not out and errors.count("\n") == 1, errors
        return errors

    there = source.broker.bootstrap
    assert "both lead to cluster" in refusal(2, source.broker, there)
    assert "no topic ordres" in refusal(2, target, there, "--topic", "ordres")
    assert "--from-config" in refusal(2, target, there, "--from-config", tmp_path / "none")
    assert "the source (--from): cannot reach" in refusal(1, target, f"127.0.0.1:{free_port()}")
    assert "give --from-config a file" in refusal(1, target, source.secure)
    if isinstance(source.broker, KafkaBroker):
        swapped = (target.bootstrap, "--from-config", properties(target, ADMIN))
        assert "must be a cluster of Chronik" in refusal(2, source.broker, *swapped)
