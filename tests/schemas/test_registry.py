"""The registry of one node: its port, its topic, other registries on that topic, and backups."""

import json
import resource
import socket
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from backups import attempt, backup, produce
from confluent_kafka import Consumer
from registries import PATIENCE_S, Registry, fixed

from clients.deadline import wait_until
from clients.harness import server_binary
from clients.reading import admin, create_topic
from clients.serving import BrokerFactory

pytestmark = pytest.mark.chronik_only

COMPACT = {"cleanup.policy": "compact"}
Start = Callable[..., Registry]


@pytest.fixture
def start(new_broker: BrokerFactory) -> Start:
    def started(properties: dict[str, str] | None = None) -> Registry:
        registry = Registry(new_broker(properties={"chronik.journal.bytes": str(32 << 20)} | (properties or {})))
        registry.broker.start()
        return registry

    return started


def topics(registry: Registry) -> set[str]:
    return set(admin(registry.broker.bootstrap).list_topics(timeout=PATIENCE_S).topics)


def record(subject: str, number: int, schema: str) -> tuple[str, str]:
    key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
    value = {"subject": subject, "version": 1, "id": number, "schema": schema, "deleted": False}
    return json.dumps(key, separators=(",", ":")), json.dumps(value)


def test_bad_input_gets_a_clear_error_and_makes_no_topic(start: Start):
    registry, post = start({"registry.topic": "own-schemas"}), "POST /subjects/a/versions"
    assert registry.get("GET /subjects") == []
    assert registry.error("GET /schemas/ids/1") == 40403
    assert registry.error(post, b"{") == 400
    assert registry.error(post, b'{"metadata":' * 10_000) in (400, 422)
    assert registry.error(post, {"schema": '{"type":"array","items":' * 10_000}) == 42201
    assert registry.error(post, fixed(1), **{"Content-Encoding": "gzip"}) == 415
    assert registry.error("GET /subjects/" + "a" * 20_000) == 414
    assert registry.error("GET /subjects", Origin="http://elsewhere.example") == 40301
    assert registry.error(post, b" " * ((1 << 20) + 1)) == 413
    assert topics(registry) == set()
    assert registry.register("a", fixed(1)) == 1
    assert topics(registry) == {"own-schemas"}


def test_many_callers_at_once_get_one_id_for_each_schema(start: Start):
    registry = start()
    with ThreadPoolExecutor(40) as pool:
        ids = list(pool.map(lambda at: registry.register(f"s{at}", fixed(1 + at % 20)), range(120)))
    assert ids[:20] * 6 == ids and sorted(ids[:20]) == list(range(1, 21))
    assert registry.get("DELETE /subjects/s0") == [1]
    registry.broker.kill9()
    registry.broker.start()
    assert len(registry.get("GET /subjects")) == 119


def test_a_caller_is_answered_beside_2000_idle_connections(start: Start):
    registry = start()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with ExitStack() as idle:
        for _ in range(2_000):
            idle.enter_context(socket.create_connection((registry.broker.host, registry.number), PATIENCE_S))
        began = time.monotonic()
        assert registry.get("GET /subjects") == []
        assert time.monotonic() - began < 3


def test_the_topic_of_another_registry_is_read_and_is_written_once_that_has_gone(start: Start):
    registry = start()
    bootstrap = registry.broker.bootstrap
    create_topic(bootstrap, "_schemas", 1, COMPACT)
    with closing(Consumer({"bootstrap.servers": bootstrap, "group.id": "schema-registry"})) as other:
        other.subscribe(["_schemas"])
        wait_until("the other registry to join", PATIENCE_S, lambda: other.poll(0.1) or other.assignment())
        produce(bootstrap, "_schemas", [record("a", 41, '"int"'), ("garbage", "garbage")], compression_type="lz4")
        assert registry.register("a", {"schema": '"int"'}) == 41
        status, refusal = registry.ask("POST /subjects/b/versions", fixed(1))
        assert (status, refusal["error_code"]) == (422, 42205) and "schema-registry" in refusal["message"]
    assert registry.register("b", fixed(1)) == 42
    assert "skips a record" in registry.broker.stderr()


def test_a_topic_with_retention_takes_no_schema_and_a_deleted_topic_leaves_none(start: Start):
    registry = start()
    create_topic(registry.broker.bootstrap, "_schemas", 1)
    assert "cleanup.policy=compact" in registry.ask("POST /subjects/a/versions", fixed(1))[1]["message"]
    client = admin(registry.broker.bootstrap)
    for _ in range(2):
        client.delete_topics(["_schemas"])["_schemas"].result(PATIENCE_S)
        assert registry.get("GET /subjects") == []
        assert registry.register("a", fixed(1)) == 1


def test_a_backup_brings_the_registry_along_and_a_restore_without_it_warns(start: Start, tmp_path: Path):
    source, empty, other = start(), start(), start()
    number = source.register("orders-value", fixed(1))
    create_topic(source.broker.bootstrap, "orders", 1)
    produce(source.broker.bootstrap, "orders", [("key", "value")])
    backup("create", tmp_path, brokers=source.broker.bootstrap)

    assert empty.get("GET /subjects") == []
    backup("restore", tmp_path, brokers=empty.broker.bootstrap)
    assert empty.get(f"GET /schemas/ids/{number}") == source.get(f"GET /schemas/ids/{number}")
    assert empty.register("next", fixed(2)) == number + 1

    assert other.register("else", fixed(3)) == number
    for registry, is_warned in ((other, True), (source, False)):
        done = attempt("restore", tmp_path, "--topic", "orders", "--as", "again", brokers=registry.broker.bootstrap)
        assert done.returncode == 0 and ("schema registry" in done.stdout + done.stderr) == is_warned, done


def test_a_mirror_brings_the_registry_along_which_takes_writes_after_the_promotion(start: Start):
    source, target = start(), start()

    def mirror(*words: str) -> None:
        command = [server_binary(), "mirror", *words, "--brokers", target.broker.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
        assert done.returncode == 0, done.stdout + done.stderr

    source.register("a", fixed(1))
    mirror("create", "old", "--from", source.broker.bootstrap)
    wait_until("the first schema", PATIENCE_S, lambda: target.ask("GET /schemas/ids/1")[0] == 200)
    status, refusal = target.ask("POST /subjects/b/versions", fixed(3))
    assert status == 422 and "mirror" in refusal["message"]
    source.register("b", fixed(2))
    mirror("promote", "old", "--all")
    assert target.register("c", fixed(3)) == 3
    assert target.get("GET /subjects") == ["a", "b", "c"]


@pytest.mark.alone
def test_10000_schemas_load_in_little_memory(start: Start, record_property):
    registry = start()
    create_topic(registry.broker.bootstrap, "_schemas", 1, COMPACT)
    schema = lambda at: json.dumps({"type": "fixed", "name": f"F{at}", "size": 1, "doc": "x" * 950})
    produce(registry.broker.bootstrap, "_schemas", [record(f"s{at}", at, schema(at)) for at in range(1, 10_001)])
    registry.broker.restart()

    def resident_mb() -> float:
        lines = Path(f"/proc/{registry.broker.pid}/status").read_text().splitlines()
        return int(next(it for it in lines if it.startswith("RssAnon")).split()[1]) / 1024

    before, began = resident_mb(), time.monotonic()
    wait_until("the last schema", PATIENCE_S, lambda: registry.ask("GET /schemas/ids/10000")[0] == 200)
    seconds, added = time.monotonic() - began, resident_mb() - before
    record_property("10,000 schemas of 1 KB", f"{seconds:.2f} s, {added:.1f} MB")
    assert added < 40
