"""Search on one node: the command, the port, and the real package index against a matcher in Python."""

import json
import random
import re
import subprocess

import pytest
from confluent_kafka import Producer
from elasticsearch import BadRequestError, Elasticsearch, NotFoundError

from search.indexing import KEY, fetched_bytes, wait_indexed
from search.searching import Port, place, run, search
from support import packages
from support.admin import create_topic, delete_topic, set_config
from support.codes import final_code
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import ChronikBroker, free_port
from support.producing import RecordingProducer
from support.serving import scratch, serve
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

# 2026-12-24T10:00:00Z. Order N is N seconds younger, in partition N % 3.
FIRST_MS = 1_798_106_400_000
ORDERS = 60
FOR_EVER = {"retention.ms": "-1", "message.timestamp.after.max.ms": str(2**62)}
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


@pytest.fixture(scope="module")
def port(request: pytest.FixtureRequest) -> Port:
    made = Port(ChronikBroker(scratch(request)))
    serve(request, made.broker)
    write_orders(made.broker.bootstrap)
    return made


@pytest.fixture(scope="module")
def index(port: Port) -> dict[tuple[int, int], packages.Package]:
    """The topic `packages`, a fifth of it in each codec, by partition and offset."""
    require_tool("apt-cache")
    create_topic(port.broker.bootstrap, "packages", 4)
    everything, stored = packages.read_index(), {}
    for number, codec in enumerate(CODECS):
        producer = RecordingProducer(port.broker.bootstrap, "packages", Deadline(PATIENCE_S), compression_type=codec)
        part = everything[number :: len(CODECS)]
        for package in part:
            producer.send(*package)
        producer.flush()
        stored |= zip(producer.acks, part)
    return stored


def write_orders(bootstrap: str) -> None:
    create_topic(bootstrap, "orders", 3, FOR_EVER)
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for n in range(ORDERS):
        value = json.dumps({"n": n, "customer": 4711 if n % 10 == 0 else n, "status": "failed" if n % 4 else "paid"})
        producer.produce("orders", value, f"key-{n}", n % 3, timestamp=FIRST_MS + 1_000 * n, headers={"trace": f"t{n}"})
    assert producer.flush(PATIENCE_S) == 0


@pytest.mark.gate
def test_the_command_prints_records_newest_first_and_says_that_these_are_all(port: Port):
    done = run(port.broker.bootstrap, "orders", "customer:4711 AND failed", "--since", "2026-12-24T10:00:11Z")
    assert done.returncode == 0
    assert done.stdout.splitlines() == [
        'orders [2] offset 16  2026-12-24T10:00:50.000Z  key-50 -> {"n": 50, "customer": 4711, "status": "failed"}',
        'orders [0] offset 10  2026-12-24T10:00:30.000Z  key-30 -> {"n": 30, "customer": 4711, "status": "failed"}',
    ]
    assert done.stderr.endswith("2 records. Complete: 3 of 3 partitions, back to 2026-12-24T10:00:11.000Z\n")


def test_the_command_goes_on_from_its_token_after_a_restart(port: Port):
    first = run(port.broker.bootstrap, "ord*", "paid", "--oldest-first", "-n", "2", "-f", "value", "--print-token")
    assert first.returncode == 0 and [json.loads(line)["n"] for line in first.stdout.splitlines()] == [0, 4]
    assert "2 records. Not complete: 0 of 3 partitions\n  orders [0] searched 0..4 of 0..20\n" in first.stderr
    port.broker.restart()
    rest = search(port.broker.bootstrap, "--next", first.stderr.split()[-1])
    assert [record["key"] for record in rest.records] == [f"key-{n}" for n in range(8, ORDERS, 4)]
    assert rest.status == 0 and rest.coverage["complete"] and rest.coverage["next"] is None


@pytest.mark.parametrize(
    ("arguments", "status", "words"),
    [
        (["orders", "/fail.*/"], 2, "put it in quotes"),
        (["orders", "a" * 100_000], 2, "search for its beginning"),
        (["orders", "a", "--since", "yesterday"], 2, "is no time"),
        (["--next", "abc"], 2, "is no token"),
        (["ordres", "a"], 1, "topic list"),
    ],
)
def test_the_command_says_what_is_wrong(port: Port, arguments: list[str], status: int, words: str):
    done = run(port.broker.bootstrap, *arguments)
    assert (done.returncode, done.stdout) == (status, "") and words in done.stderr


@pytest.mark.gate
def test_curl_gets_hits_with_their_keys_and_what_was_searched(port: Port):
    command = [
        require_tool("curl"),
        "--silent",
        "--noproxy",
        "*",
        f"{port.url}/orders/_search?q=_headers.trace:t7+AND+failed",
    ]
    answer = json.loads(subprocess.run(command, capture_output=True, check=True, timeout=PATIENCE_S).stdout)
    (hit,) = answer["hits"]["hits"]
    assert hit["_id"] == "1:2" and hit["_source"] == {"n": 7, "customer": 7, "status": "failed"}
    assert hit["fields"] == {"@timestamp": ["2026-12-24T10:00:07.000Z"], "_key": ["key-7"], "_headers.trace": ["t7"]}
    assert answer["hits"]["total"] == {"value": 1, "relation": "eq"}
    assert answer["chronik"]["partitions"]["orders-1"] == {"searched": [0, 20], "log": [0, 20]}


@pytest.mark.gate
def test_the_client_of_elasticsearch_uses_every_route(port: Port):
    with Elasticsearch(port.url, request_timeout=PATIENCE_S) as client:
        assert client.ping() and client.info()["name"] == "node-1"
        found = client.search(index="orders", query={"range": {"n": {"gte": 50}}}, sort=[{"@timestamp": "asc"}], size=3)
        assert [hit["_source"]["n"] for hit in found["hits"]["hits"]] == [50, 51, 52]
        assert client.count(index="orders", q="status:paid")["count"] == 15
        assert client.get(index="orders", id="2:1")["_source"]["n"] == 5
        assert client.exists(index="orders", id="2:19") and not client.exists(index="orders", id="2:20")
        several = client.msearch(index="orders", searches=[{}, {"size": 0}, {}, {"query": {"term": {"_key": "key-9"}}}])
        assert [one["hits"]["total"]["value"] for one in several["responses"]] == [ORDERS, 1]
        (row,) = client.cat.indices(index="orders", format="json")
        assert (row["index"], row["pri"], row["docs.count"]) == ("orders", "3", str(ORDERS))
        with pytest.raises(BadRequestError, match=r"\[fuzzy\] is not served"):
            client.search(index="orders", query={"fuzzy": {"status": "faild"}})
        with pytest.raises(BadRequestError, match="only reads"):
            client.index(index="orders", document={})
        with pytest.raises(NotFoundError):
            client.search(index="ordres")


def test_web_pages_and_large_bodies_are_refused(port: Port):
    assert port.ask("/orders/_count", Host=f"localhost:{port.number}")[0] == 200
    assert port.ask("/orders/_count", Origin="https://example.org")[0] == 403
    assert port.ask("/orders/_count", Host="example.org")[0] == 403
    assert port.ask("/orders/_count", b" " * (1 << 20))[0] == 200
    assert port.ask("/orders/_count", b" " * ((1 << 20) + 1))[0] == 413


def test_the_eleventh_request_is_told_to_try_again(port: Port):
    connections = [port.connect() for _ in range(10)]

    def fill() -> bool:
        """Requests whose bodies do not come keep their places. One that met the probe was refused, and comes again."""
        for connection in connections:
            connection.close()
            connection.request("POST", "/orders/_count", headers={"Content-Length": "2"})
        return any(port.ask("/orders/_count")[0] == 429 for _ in range(10))

    wait_until("a refusal", PATIENCE_S, fill)
    for connection in connections:
        connection.close()
    assert final_code(lambda: port.ask("/orders/_count")[0], PATIENCE_S, frozenset({429})) == 200


def test_a_token_ends_with_its_topic(port: Port, topic: str):
    create_topic(port.broker.bootstrap, topic)
    _status, page = port.ask(f"/{topic}/_search?scroll=1m")
    delete_topic(port.broker.bootstrap, topic)
    create_topic(port.broker.bootstrap, topic)
    status, refusal = port.ask("/_search/scroll", {"scroll_id": page["_scroll_id"]})
    assert status == 404 and "was deleted" in refusal["error"]["reason"]


def test_a_server_searches_although_it_can_not_reach_the_address_that_it_advertises(new_broker):
    port = Port(new_broker())
    port.broker.start()
    write_orders(port.broker.bootstrap)
    port.broker.extra_args += ["--advertise", f"127.0.0.1:{free_port()}"]
    port.broker.restart()
    counted = port.ask("/orders/_count")[1]
    assert counted["count"] == ORDERS and counted["chronik"]["complete"]
    assert counted["chronik"]["partitions"]["orders-1"] == {"searched": [0, 20], "log": [0, 20]}


@pytest.fixture(params=["scanned", "indexed"])
def is_indexed(request: pytest.FixtureRequest, port: Port, index: dict) -> bool:
    """Whether `packages` has a search index."""
    is_indexed = request.param == "indexed"
    set_config(port.broker.bootstrap, "packages", {KEY: str(is_indexed).lower()})
    if is_indexed:
        wait_indexed(port.broker)
    return is_indexed


def test_the_package_index_is_found_word_by_word(port: Port, index: dict, is_indexed: bool, record_property):
    # Where a word of ASCII touches other characters, only Unicode's tables can say whether it ends there.
    plain = {where: package.record.lower() for where, package in index.items() if package.record.isascii()}
    chance = random.Random(1)
    drawn = [chance.choice(re.findall(rb"[a-z0-9]+", plain[where])) for where in chance.sample(sorted(plain), 8)]
    hits, fetched = 0, {}
    for word in [b"kafka", b"rust", b"nosuchword", *drawn]:
        pattern = re.compile(rb"(?<![a-z0-9])%s(?![a-z0-9])" % word)
        expected = sorted(where for where, text in plain.items() if word in text and pattern.search(text))
        before = fetched_bytes([port.broker])
        pages = port.pages(f"/packages/_search?q=%22{word.decode().upper()}%22&size=5000&_source=false")
        found = [place(hit) for page in pages for hit in page["hits"]["hits"]]
        assert sorted(where for where in found if where in plain) == expected, word
        fetched[word] = fetched_bytes([port.broker]) - before
        hits += len(found)
    assert (fetched[b"nosuchword"] == 0) == is_indexed
    assert (fetched[b"kafka"] < max(fetched.values()) / 2) or not is_indexed
    record_property(
        "search in the package index",
        f"11 words in {len(index)} records, {hits} hits, {sum(fetched.values()) / 1e6:.0f} MB read",
    )


def test_a_query_that_matches_everything_gives_each_record_once(port: Port, index: dict, is_indexed: bool):
    found = {}
    # Each record has this word.
    for page in port.pages("/packages/_search?size=10000" + "&q=package" * is_indexed):
        for hit in page["hits"]["hits"]:
            assert place(hit) not in found
            found[place(hit)] = packages.Package(hit["fields"]["_key"][0].encode(), hit["_source"]["_value"].encode())
    assert found == index
