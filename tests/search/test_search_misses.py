"""A record that is there is found, or the command, the port and the console say why it may be missing."""

import subprocess
import unicodedata
from pathlib import Path
from urllib.parse import quote

import pytest
from elasticsearch import Elasticsearch

from console.consoles import Api
from search.indexing import INDEXED, LITTLE_BYTES, assert_looked_up, fetched_bytes, find, slices, wait_indexed
from search.searching import Port, run, search
from support.admin import create_topic
from support.deadline import PATIENCE_S
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.producing import transactional, write_records
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

# A registry's frame, and the Avro of a string of 36 bytes.
FRAME = b"\0\0\0\0\x07"
UUID = "3f2b8c1e-0d4a-4b7e-9c55-6a1d2e3f4a5b"
AVRO = FRAME + b"H" + UUID.encode()
# What is stored, and what is typed.
SPELLINGS = {unicodedata.normalize("NFD", "Café"): "Café", "İstanbul": "istanbul", "ฉันกินข้าว": "กิน"}
# A data directory with an index of format 1. Its topic `t` has `indexing.write` of 4,000 numbers, then the spellings.
FORMAT_1 = Path(__file__).with_name("index-format-1.tar.xz")
# In the last page of a slice, from its end.
VERSION_BYTE = -8


@pytest.fixture(scope="module")
def port(request: pytest.FixtureRequest) -> Port:
    made = Port(ChronikBroker(scratch(request), SMALL_JOURNAL | {"transaction.state.log.num.partitions": "1"}))
    serve(request, made.broker)
    return made


def fill(port: Port, topic: str, values: list[bytes], config: dict[str, str] | None = None) -> None:
    create_topic(port.broker.bootstrap, topic, 1, config)
    append(port, topic, values)


def append(port: Port, topic: str, values: list[bytes]) -> None:
    write_records(port.broker.bootstrap, topic, values, {"batch.size": 16_384})


def everywhere(port: Port, topic: str, query: str) -> tuple[list[int], dict]:
    """The offsets of the hits and the remarks, on which the command, the port and the console agree."""
    by_command = search(port.broker.bootstrap, topic, query)
    _status, by_port = port.ask(f"/{topic}/_search?default_operator=and&q={quote(query)}")
    by_console = Api(port.broker).ask("POST", f"topics/{topic}/search", {"query": query})
    offsets = [record["offset"] for record in by_command.records]
    assert [int(hit["_id"].split(":")[1]) for hit in by_port["hits"]["hits"]] == offsets
    assert [record["offset"] for record in by_console["records"]] == offsets
    keys = ("offsets_held_back", "records_unparsed", "records_binary", "records_undecoded", "notes", "hints")
    first, *others = (
        {key: it.get(key) for key in keys} for it in (by_command.coverage, by_port["chronik"], by_console)
    )
    assert by_command.status == 0 and others == [first, first]
    return offsets, first


@pytest.mark.gate
def test_fields_are_found_behind_a_frame_and_values_without_any_are_counted(port: Port, topic: str):
    failed = b'{"status": "failed"}'
    fill(port, topic, [FRAME + failed, b"\xef\xbb\xbf" + failed, b'{"status": "paid"}', b"status failed"])
    offsets, remarks = everywhere(port, topic, "status:failed")
    assert (offsets, remarks["records_unparsed"]) == ([1, 0], 1)
    assert everywhere(port, topic, "NOT status:failed")[0] == [3, 2]
    done = run(port.broker.bootstrap, topic, "status:failed")
    assert "2 records. Complete, with exceptions: 1 of 1 partition\n  No JSON in 1 value" in done.stderr


@pytest.mark.gate
def test_offsets_behind_an_open_transaction_are_named(port: Port, topic: str):
    fill(port, topic, [b"before"])
    producer = transactional(port.broker.bootstrap, topic)
    producer.begin_transaction()
    producer.produce(topic, b"open")
    assert producer.flush(PATIENCE_S) == 0
    append(port, topic, [b"plain"])
    assert f"Not searched: {topic}-0 1..3." in run(port.broker.bootstrap, topic, "plain").stderr
    offsets, remarks = everywhere(port, topic, "plain")
    assert (offsets, remarks["offsets_held_back"]) == ([], 2)
    strict = search(port.broker.bootstrap, topic, "plain", "--strict")
    assert strict.status == 1 and strict.coverage["partitions"][f"{topic}-0"]["held_back"] == [1, 3]
    assert run(port.broker.bootstrap, topic, "_offset:0", "--strict").returncode == 0


@pytest.mark.parametrize("config", [{}, INDEXED], ids=["scanned", "indexed"])
def test_binary_values_are_said_to_be_searched_as_text(port: Port, topic: str, config: dict[str, str]):
    fill(port, topic, [AVRO] + [FRAME + bytes(500)] * 4_000, config)
    if config:
        wait_indexed(port.broker)
    before = fetched_bytes([port.broker])
    assert "binary key or value was searched as text" in run(port.broker.bootstrap, topic, UUID).stderr
    assert (fetched_bytes([port.broker]) - before < LITTLE_BYTES) == bool(config)
    offsets, remarks = everywhere(port, topic, UUID)
    assert offsets == [] and (remarks["records_binary"] > 0 if config else remarks["records_binary"] == 4_001)


@pytest.mark.gate
def test_text_with_a_colon_or_a_sign_is_found_or_gets_a_hint(port: Port, topic: str):
    line = "12:30:45 aa:bb:cc:0d:ee:ff user:42 NullPointerException: boom"
    fill(port, topic, [b'{"id": 42, "at": "2026-12-24T10:00:07Z", "line": "%s"}' % line.encode()])
    for query in ("12:30:45", "aa:bb:cc:0d:ee:ff", "2026-12-24T10:00:07Z", "10:00:07"):
        assert everywhere(port, topic, query)[0] == [0], query
    for query, better in [
        ("user:42", '"user:42"'),
        ("NullPointerException: boom", '"NullPointerException: boom"'),
        ("id==42", "id:42"),
    ]:
        offsets, remarks = everywhere(port, topic, query)
        assert offsets == [] and remarks["hints"][0].endswith(f"write {better}")
        assert everywhere(port, topic, better)[0] == [0]
    assert "Hint: [and] was taken for a word. Write AND" in run(port.broker.bootstrap, topic, "boom and user").stderr


def test_an_index_of_format_1_is_built_anew_and_costs_no_hit_meanwhile(new_broker):
    broker = new_broker(properties=SMALL_JOURNAL)
    broker.data_dir.mkdir()
    subprocess.run(["tar", "xSf", FORMAT_1, "-C", broker.data_dir], check=True)
    versions = lambda: {path.read_bytes()[VERSION_BYTE] for path in slices(broker, "t")}
    assert versions() == {1}
    broker.start()
    for stored, typed in SPELLINGS.items():
        assert find([broker], "t", typed)[0] == [stored]
    for stored, typed in [*SPELLINGS.items(), ("order77", "order77")]:
        assert_looked_up([broker], "t", typed, [stored])
    wait_indexed(broker)
    assert versions() == {3}


@pytest.mark.gate
def test_the_client_of_elasticsearch_gets_totals_health_and_filtered_answers(port: Port, topic: str):
    fill(port, topic, [b'{"n": %d}' % n for n in range(25)])
    with Elasticsearch(port.url, request_timeout=PATIENCE_S) as client:
        assert client.search(index=topic)["hits"]["total"] == {"value": 25, "relation": "eq"}
        filtered = client.search(index=topic, size=1, filter_path="hits.hits._id,hits.hits._source")
        assert filtered.body == {"hits": {"hits": [{"_id": "0:24", "_source": {"n": 24}}]}}
        assert client.indices.exists(index=topic) and not client.indices.exists(index="missing")
        health = client.cluster.health(index=topic, wait_for_status="green", timeout="5s")
        assert (health["status"], health["number_of_nodes"], health["active_shards"]) == ("green", 1, 1)
        info = client.info()
        assert health["cluster_name"] == info["cluster_name"] and "build_date" in info["version"]


@pytest.mark.gate
def test_a_page_prints_its_token_only_when_asked(port: Port, topic: str):
    fill(port, topic, [b"a"] * 7)
    short = run(port.broker.bootstrap, topic, "a", "-n", "3").stderr
    assert max(map(len, short.split())) < 100 and "--print-token" in short
    token = run(port.broker.bootstrap, topic, "a", "-n", "3", "--print-token").stderr.split()[-1]
    token = run(port.broker.bootstrap, "--next", token, "-n", "3").stderr.split()[-1]
    assert search(port.broker.bootstrap, "--next", token).places == [(0, 0)]
