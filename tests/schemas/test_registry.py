"""The registry of one node: its port, its topic, other registries on that topic, and backups."""

import json
import resource
import socket
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from backup.backups import attempt, backup, produce
from schemas.registries import PATIENCE_S, Registry, call, call_frame, fixed, receive_call
from support import proc, wire
from support.admin import admin, create_topic
from support.codes import HTTP_UNAVAILABLE, final_code
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, server_binary
from support.metrics import scrape, true_account
from support.proc import memory_mib
from support.producing import write_records
from support.serving import BrokerFactory

pytestmark = pytest.mark.chronik_only

COMPACT = {"cleanup.policy": "compact"}
Start = Callable[..., Registry]


@pytest.fixture
def start(new_broker: BrokerFactory) -> Start:
    def started(properties: dict[str, str] | None = None) -> Registry:
        registry = Registry(new_broker(properties=SMALL_JOURNAL | (properties or {})))
        registry.broker.start()
        return registry

    return started


def topics(registry: Registry) -> set[str]:
    return set(admin(registry.broker.bootstrap).list_topics(timeout=PATIENCE_S).topics)


def record(subject: str, number: int, schema: str) -> tuple[str, str]:
    key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
    value = {"subject": subject, "version": 1, "id": number, "schema": schema, "deleted": False}
    return json.dumps(key, separators=(",", ":")), json.dumps(value)


def wide(size: int, doc_bytes: int) -> dict:
    return {"schema": json.dumps({"type": "fixed", "name": "F", "size": size, "doc": "x" * doc_bytes})}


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


def test_an_answer_has_the_media_type_that_was_asked_for(start: Start):
    with closing(start().connect()) as connection:
        for accepted, given in (("application/json",) * 2, ("*/*", "application/vnd.schemaregistry.v1+json")):
            connection.request("GET", "/subjects", headers={"Accept": accepted})
            answer = connection.getresponse()
            assert (answer.read(), answer.headers["Content-Type"]) == (b"[]", given)


@pytest.mark.own_hardware
def test_a_schema_of_100_mb_is_refused_on_both_ways(start: Start):
    """With a smaller budget that is set, the Kafka port would close the connection at the frame's length."""
    registry, body = start(), b'{"schema":"' + b"x" * 100_000_000 + b'"}'
    before = memory_mib(registry.broker.pid, "VmHWM")
    with closing(registry.connect()) as connection:
        with suppress(ConnectionError):
            connection.request("POST", "/subjects/a/versions", body)
        # The port answers without reading on, and a reset may overtake its answer.
        with suppress(ConnectionError):
            assert connection.getresponse().status == 413
    assert memory_mib(registry.broker.pid, "VmHWM") - before < 30
    assert call(registry.broker, "POST /subjects/a/versions", body)[0] == 413
    assert registry.register("a", fixed(1)) == 1


def test_a_caller_that_reads_no_answers_fills_no_memory(start: Start):
    registry = start()
    registry.register("a", wide(1, 900_000))
    before = memory_mib(registry.broker.pid, "VmHWM")
    with wire.Connection(registry.broker.port, PATIENCE_S) as connection:
        connection.sock.sendall(call_frame("GET /schemas/ids/1/schema") * 300)
        assert receive_call(connection)[0] == 200
        # This one is answered after all that the node has taken so far.
        assert call(registry.broker, "GET /subjects") == (200, ["a"])
        assert memory_mib(registry.broker.pid, "VmHWM") - before < 120
        assert {receive_call(connection)[0] for _ in range(299)} <= {200, 503}


def test_a_full_registry_says_what_to_do(start: Start):
    registry = start({"chronik.memory.bytes": str(32 << 20)})
    answers = [registry.ask(f"POST /subjects/s{at}/versions", wide(at, 1_000_000)) for at in range(1, 14)]
    assert [status for status, _ in answers] == [200] * 11 + [422] * 2
    assert "chronik.memory.bytes" in answers[-1][1]["message"]
    figures = scrape(registry.broker)
    assert 10 << 20 < figures["chronik_registry_bytes"] < figures["chronik_registry_limit_bytes"]
    assert figures["chronik_registry_versions"] == figures['chronik_registry_calls_total{result="ok"}'] == 11
    for query in ("", "?permanent=true"):
        registry.get(f"DELETE /subjects/s1{query}")
    registry.register("next", wide(99, 1_000_000))


def test_a_read_does_not_wait_for_slow_checks(start: Start):
    registry = start()
    fields = [{"name": f"f{at}", "type": "int"} for at in range(20_000)]
    slow = {"schema": json.dumps({"type": "record", "name": "R", "fields": fields}, separators=(",", ":"))}
    registry.register("quick", fixed(1))
    registry.register("slow", slow)
    with wire.Connection(registry.broker.port, PATIENCE_S) as connection:
        connection.sock.sendall(call_frame("POST /compatibility/subjects/slow/versions", fixed(1)) * 250)
        assert receive_call(connection)[0] == 200
        assert call(registry.broker, "GET /schemas/ids/1")[0] == 200
        assert sum(count for name, count in scrape(registry.broker).items() if "registry_calls" in name) < 200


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


def test_doctor_names_a_skipped_record_until_it_has_a_tombstone(start: Start):
    registry = start()

    def findings() -> list[tuple[str, str]]:
        command = [server_binary(), "doctor", "--output", "json", "--brokers", registry.broker.bootstrap]
        found = json.loads(subprocess.run(command, capture_output=True, timeout=PATIENCE_S).stdout)
        return [(it["level"], it["message"]) for it in found if it["check"] == "registry"]

    assert findings() == []
    assert "registry-reader" not in proc.of_threads(registry.broker.pid, "comm").values()
    registry.register("a", fixed(1))
    key, value = record("b", 1, '"int"')
    produce(registry.broker.bootstrap, "_schemas", [(key, value)])
    ((level, message),) = findings()
    assert level == "warning" and "offset 1" in message and "id 1 names another schema" in message
    assert scrape(registry.broker)["chronik_registry_skipped_records"] == 1
    produce(registry.broker.bootstrap, "_schemas", [(key, None)])
    assert findings() == [("ok", "versions of schemas: 1")]


def test_a_topic_with_retention_takes_no_schema_and_a_deleted_topic_leaves_none(start: Start):
    registry, given = start({"chronik.registry.topic.delete.enable": "true"}), [0]
    create_topic(registry.broker.bootstrap, "_schemas", 1)
    assert "cleanup.policy=compact" in registry.ask("POST /subjects/a/versions", fixed(1))[1]["message"]
    client = admin(registry.broker.bootstrap)
    for _ in range(2):
        client.delete_topics(["_schemas"])["_schemas"].result(PATIENCE_S)
        assert registry.get("GET /subjects") == []
        given.append(registry.register("a", fixed(1)))
        assert given[-1] >= given[-2] + 1_000_000


def test_a_backup_brings_the_registry_along_and_a_restore_without_it_warns(start: Start, tmp_path: Path):
    source, empty, other = start(), start(), start()
    number = source.register("orders-value", fixed(1))
    create_topic(source.broker.bootstrap, "orders", 1)
    produce(source.broker.bootstrap, "orders", [("key", "value")])
    backup("create", tmp_path, brokers=source.broker.bootstrap)

    assert empty.get("GET /subjects") == []
    backup("restore", tmp_path, brokers=empty.broker.bootstrap)
    assert empty.get(f"GET /schemas/ids/{number}") == source.get(f"GET /schemas/ids/{number}")
    assert empty.register("next", fixed(2)) > number + 1_000_000

    assert other.register("else", fixed(3)) == number
    for registry, is_warned in ((other, True), (source, False)):
        done = attempt("restore", tmp_path, "--topic", "orders", "--as", "again", brokers=registry.broker.bootstrap)
        assert done.returncode == 0 and ("schema registry" in done.stdout + done.stderr) == is_warned, done


def test_a_restore_warns_of_schemas_that_neither_the_snapshot_nor_the_cluster_has(start: Start, tmp_path: Path):
    source, empty = start(), start()
    framed = b"\0" + source.register("orders-value", fixed(1)).to_bytes(4) + b"x"
    for topic, value in (("orders", framed), ("plain", b"text")):
        create_topic(source.broker.bootstrap, topic, 1)
        write_records(source.broker.bootstrap, topic, [{"value": value}])
    assert attempt("create", tmp_path, "--topic", "orders,plain", brokers=source.broker.bootstrap).returncode == 0

    for registry, topic, is_warned in ((empty, "orders", True), (empty, "plain", False), (source, "orders", False)):
        done = attempt("restore", tmp_path, "--topic", topic, "--as", f"{topic}-2", brokers=registry.broker.bootstrap)
        assert done.returncode == 0 and ("the schema ids 1," in done.stdout) == is_warned, done


def test_a_backup_knows_the_registry_under_another_name(start: Start, tmp_path: Path):
    own = {"registry.topic": "own-schemas"}
    source, alike, usual = start(own), start(own), start()
    source.register("orders-value", fixed(1))
    create_topic(source.broker.bootstrap, "orders", 1)

    def told(*words: object, to: Registry) -> str:
        done = attempt(*words, brokers=to.broker.bootstrap)
        assert done.returncode == 0, done
        return done.stdout + done.stderr

    assert "leaves out own-schemas" in told("create", tmp_path / "part", "--topic", "orders", to=source)
    place = tmp_path / "whole"
    assert "schema registry" not in told("create", place, to=source)
    assert "restore the topic own-schemas too" in told("restore", place, "--topic", "orders", to=alike)
    assert "schema registry" not in told("restore", place, "--topic", "own-schemas", to=alike)
    assert "--topic own-schemas --as _schemas" in told("restore", place, to=usual)
    assert "schema registry" not in told("restore", place, "--topic", "own-schemas", "--as", "_schemas", to=usual)
    for registry in (alike, usual):
        assert registry.get("GET /schemas/ids/1") == source.get("GET /schemas/ids/1")
        assert registry.register("next", fixed(2)) > 1_000_001


def test_a_mirror_brings_the_registry_along_which_takes_writes_after_the_promotion(start: Start):
    source, target = start(), start()

    def mirror(*words: str) -> None:
        command = [server_binary(), "mirror", *words, "--brokers", target.broker.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
        assert done.returncode == 0, done.stdout + done.stderr

    source.register("a", fixed(1))
    mirror("create", "old", "--from", source.broker.bootstrap)
    assert final_code(lambda: target.ask("GET /schemas/ids/1")[0], PATIENCE_S, HTTP_UNAVAILABLE | {404}) == 200
    status, refusal = target.ask("POST /subjects/b/versions", fixed(3))
    assert status == 422 and "mirror" in refusal["message"]
    # A record may be copied before its schema. A reader of it gets no 404 until the mirror has had a second.
    mirror("pause", "old")
    began = time.monotonic()
    assert target.error("GET /schemas/ids/2") == 40403 and time.monotonic() - began >= 1
    mirror("resume", "old")
    for size in range(2, 12):
        number, began = source.register(f"b{size}", fixed(size)), time.monotonic()
        assert target.ask(f"GET /schemas/ids/{number}")[0] == 200 or time.monotonic() - began >= 1
    source.register("last", fixed(12))
    mirror("promote", "old", "--all")
    assert target.register("c", fixed(13)) == 13
    assert len(target.get("GET /subjects")) == 13
    status, refusal = source.ask("POST /subjects/d/versions", fixed(14))
    assert status == 422 and "has moved" in refusal["message"]


@pytest.mark.alone
def test_10000_schemas_load_in_little_memory(start: Start, record_property):
    registry = start()
    create_topic(registry.broker.bootstrap, "_schemas", 1, COMPACT)
    schema = lambda at: json.dumps({"type": "fixed", "name": f"F{at}", "size": 1, "doc": "x" * 950})
    produce(registry.broker.bootstrap, "_schemas", [record(f"s{at}", at, schema(at)) for at in range(1, 10_001)])
    registry.broker.restart()

    before, began = memory_mib(registry.broker.pid, "RssAnon"), time.monotonic()
    assert final_code(lambda: registry.ask("GET /schemas/ids/10000")[0], PATIENCE_S, HTTP_UNAVAILABLE) == 200
    seconds, added = time.monotonic() - began, memory_mib(registry.broker.pid, "RssAnon") - before
    counted = scrape(registry.broker)["chronik_registry_bytes"] / 2**20
    figure = f"{seconds:.2f} s, {added:.1f} MB, of which {counted:.1f} MB count against the budget"
    record_property("10,000 schemas of 1 KB", figure)
    assert added < 25
    true_account(registry.broker)
