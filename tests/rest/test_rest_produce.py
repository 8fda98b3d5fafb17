"""What the REST port writes, Kafka's clients read. What it refuses, it does not write."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka.admin import NewPartitions

from rest.proxies import PATIENCE_S, SMALL, V2, Proxy, b64, media, open_port, records_path, values, write
from support.admin import admin, create_topic, delete_topic
from support.metrics import scrape
from support.reading import read_topic

pytestmark = pytest.mark.chronik_only

JSON = {"Content-Type": media("json")}
ONE = {"records": [{"value": 1}]}


def text(data: object) -> dict:
    return {"value": {"type": "JSON", "data": data}}


@pytest.mark.gate
def test_records_go_through_the_port_both_ways_and_outlive_a_kill(new_broker):
    broker = new_broker(properties=dict(SMALL))
    proxy = open_port(broker)
    broker.start()
    told = proxy.produce("orders", [{"key": "a", "value": {"id": 1}}])
    place = {"partition": 0, "offset": 0, "error_code": None, "error": None}
    assert told == {"offsets": [place], "key_schema_id": None, "value_schema_id": None}
    assert proxy.stream("orders", text(2))[0]["offset"] == 1
    first = proxy.consumer("group", "orders")
    assert values(first.take(2)) == [{"id": 1}, 2]
    first.get("DELETE ")
    broker.kill9()
    broker.start()
    write(broker.bootstrap, "orders", {"value": b"3"})
    assert values(proxy.consumer("group", "orders").take(1)) == [3]
    assert [it.value() for it in read_topic(broker.bootstrap, "orders")] == [b'{"id":1}', b"2", b"3"]


def test_json_keeps_its_digits_and_order_and_binary_its_bytes(proxy: Proxy, bootstrap: str, topic: str):
    value = '{"z": 12345678901234567890123.50, "a": ["x y", "\u00e4\\n"]}'
    body = f'{{"records": [{{"key": [1, 2], "value": {value}}}, {{"key": null}}]}}'.encode()
    proxy.get(f"POST /topics/{topic}", body, {"Content-Type": media("json") + "; charset=utf-8"})
    proxy.produce(topic, [{"key": "", "value": b64(bytes(range(256)))}], "binary")
    proxy.get(f"POST /topics/{topic}/partitions/0/", {"records": [{"value": b64(b"plain")}]})
    assert [(it.key(), it.value()) for it in read_topic(bootstrap, topic)] == [
        (b"[1,2]", '{"z":12345678901234567890123.50,"a":["x y","\u00e4\\n"]}'.encode()),
        (None, None),
        (b"", bytes(range(256))),
        (None, b"plain"),
    ]


def test_keys_go_where_java_puts_them_also_in_new_partitions(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic, 2)
    proxy.produce(topic, [{"value": 0, "partition": 1}])
    client = admin(bootstrap)
    client.create_partitions([NewPartitions(topic, 7)])[topic].result(PATIENCE_S)
    keys = [f"key-{it}".encode() for it in range(200)]
    write(bootstrap, topic, *({"key": it} for it in keys), partitioner="murmur2_random")
    told = proxy.produce(topic, [{"key": b64(it), "value": b64(it)} for it in keys], "binary")["offsets"]
    records = read_topic(bootstrap, topic, 7)
    wanted = {it.key(): it.partition() for it in records if it.value() is None}
    assert [it["partition"] for it in told] == [wanted[it] for it in keys]
    by_place = {(it.partition(), it.offset()): it.value() for it in records}
    assert [by_place[it["partition"], it["offset"]] for it in told] == keys
    assert len({proxy.produce(topic, [{"value": 1}])["offsets"][0]["partition"] for _ in range(40)}) > 2


def test_the_lists_have_the_fields_of_confluent(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic, 2, {"retention.ms": "1234567"})
    proxy.produce(topic, [{"value": 1, "partition": 1}] * 3)
    metadata = admin(bootstrap).list_topics(timeout=PATIENCE_S)
    [node] = metadata.brokers
    replicas = [{"broker": node, "leader": True, "in_sync": True}]
    partitions = [{"partition": it, "leader": node, "replicas": replicas} for it in range(2)]
    assert proxy.get("GET /") == {} and proxy.get("GET /brokers") == {"brokers": [node]}
    assert topic in proxy.get("GET /topics")
    told = proxy.get(f"GET /topics/{topic}")
    assert (told["name"], told["configs"]["retention.ms"], told["partitions"]) == (topic, "1234567", partitions)
    assert proxy.get(f"GET /topics/{topic}/partitions") == partitions
    assert proxy.get(f"GET /topics/{topic}/partitions/1") == partitions[1]
    assert proxy.get(f"GET /topics/{topic}/partitions/1/offsets") == {"beginning_offset": 0, "end_offset": 3}
    [cluster] = proxy.get("GET /v3/clusters")["data"]
    assert cluster["cluster_id"] == metadata.cluster_id
    assert cluster == proxy.get("GET " + cluster["metadata"]["self"].removeprefix(proxy.url))


def test_a_bad_request_gets_its_code_and_writes_nothing(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    post, good = f"POST /topics/{topic}", {"value": b64(b"good")}
    for line, body, code, says in [
        (post, b'{"records": [{"value": "AA=="}', 400, "no JSON"),
        (post, b'{"records": ["\xff"]}', 400, "no JSON"),
        (post, b"[" * 100_000 + b"]" * 100_000, 422, "an object"),
        (post, b"", 422, "records"),
        (post, {"records": {}}, 422, "an array"),
        (post, {"records": [good, None]}, 422, "records[1]"),
        (post, {"records": [good, {"value": "no base64"}]}, 400, "records[1]: value"),
        (post, {"records": [good, {"partition": -1}]}, 422, "partition"),
        (post, {"records": [good, {"key": "", "Value": ""}]}, 422, "unknown field Value"),
        (post, {"records": [good, {"partition": 1}]}, 40402, "no partition 1"),
        (post, {"records": [{}] * 10_001}, 422, "at most 10000"),
        (post, {"records": [{"value": "A" * (5 << 20)}]}, 413, "send less"),
        (f"{post}/partitions/1", {"records": [good]}, 40402, "no partition 1"),
        (f"{post}/partitions/x", None, 40402, "number"),
        ("POST /topics/a%2Fb", None, 40401, ""),
        ("GET /topics/missing", None, 40401, "no topic missing"),
        (f"GET /topics/{topic}/partitions/-1", None, 40402, ""),
        (f"DELETE /topics/{topic}", None, 405, "GET and POST"),
        ("GET /v3/clusters/any/links", None, 404, "/topics"),
        (f"POST {records_path(topic)}", b" ", 42206, "no record"),
        (f"POST {records_path(topic)}", b"[]", 400, "an object"),
        (f"POST {records_path(topic)}", b'{"value": {"data": "' + b"a" * (5 << 20), 413, "send less"),
    ]:
        try:
            assert proxy.error(line, body, says=says) == code, line
        except ConnectionError:
            # A stream ends with its refusal, also while its caller sends.
            assert line.endswith("/records") and code == 413
    assert proxy.error(post, None, {"Content-Encoding": "gzip"}) == 415
    assert read_topic(bootstrap, topic) == []


def test_a_page_in_a_browser_writes_nothing(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    for line, body in ((f"POST /topics/{topic}", ONE), (f"POST {records_path(topic)}", text(1))):
        for headers, code in [
            ({"Origin": "http://shop.example"}, 40301),
            ({"Origin": "null"}, 40301),
            ({"Origin": proxy.url}, 40301),
            ({"Sec-Fetch-Site": "cross-site"}, 40301),
            ({"Host": "rebound.example"}, 40301),
            ({"Content-Type": "text/plain"}, 415),
            ({"Content-Type": f"text/plain; as={V2}"}, 415),
            ({"Content-Type": "application/x-www-form-urlencoded"}, 415),
            ({"Content-Type": "multipart/form-data; boundary=x"}, 415),
            ({"Content-Type": ""}, 415),
        ]:
            assert proxy.error(line, body, JSON | headers) == code, headers
        assert proxy.error(line.replace("POST", "OPTIONS"), None, {"Origin": "http://shop.example"}) == 40301
    assert read_topic(bootstrap, topic) == []


def test_a_record_that_is_too_large_fails_alone(site, topic: str):
    create_topic(site.broker.bootstrap, topic, config={"max.message.bytes": "2000"})
    before = scrape(site.broker)["chronik_rest_failed_records_total"]
    records = [{"value": "x" * (3000 if it == 50 else 100)} for it in range(100)]
    told = site.proxy.produce(topic, records)["offsets"]
    assert [it["offset"] for it in told] == [*range(50), None, *range(50, 99)]
    assert told[50]["error_code"] == 50002 and "MESSAGE_TOO_LARGE" in told[50]["error"]
    assert scrape(site.broker)["chronik_rest_failed_records_total"] == before + 1


def test_a_topic_that_comes_back_under_its_name_takes_records(proxy: Proxy, bootstrap: str, topic: str):
    for _ in range(2):
        create_topic(bootstrap, topic)
        assert [proxy.produce(topic, [{"value": 1}])["offsets"][0]["offset"] for _ in range(2)] == [0, 1]
        delete_topic(bootstrap, topic)


def test_v3_reports_on_each_record_in_its_turn(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    whole = {
        "partition_id": 0,
        "headers": [{"name": "a", "value": b64(b"1")}, {"name": "a"}],
        "key": {"type": "BINARY", "data": b64(b"key")},
        "value": {"type": "STRING", "data": "\u00e4}"},
        "timestamp": "2026-02-05T20:14:42.123456+01:00",
    }
    wrong = [
        {"value": {"type": "BINARY", "data": 1}},
        {"value": {"type": "XML"}},
        {"value": {"type": "JSON", "schema_id": 1}},
        {"timestamp": "noon"},
        {"headers": [{}]},
        {"records": [{"value": 1}]},
        {"value": {"name": "ann"}},
        {"headers": [{"name": "a", "data": ""}]},
        {"partition_id": 1},
    ]
    first, *refused, last, broken = proxy.stream(topic, whole, *wrong, {}, b'{"a" 1}', text("never"))
    assert first == {
        "error_code": 200,
        "cluster_id": proxy.get("GET /v3/clusters")["data"][0]["cluster_id"],
        "topic_name": topic,
        "partition_id": 0,
        "offset": 0,
        "timestamp": "2026-02-05T19:14:42.123Z",
        "key": {"type": "BINARY", "size": 3},
        "value": {"type": "STRING", "size": 3},
    }
    assert [it["error_code"] for it in refused] == [400] * 8 + [40402]
    assert (last["offset"], broken["error_code"]) == (1, 400)
    one, two = read_topic(bootstrap, topic)
    assert (one.key(), one.value().decode(), one.headers()) == (b"key", "\u00e4}", [("a", b"1"), ("a", None)])
    assert (one.timestamp()[1], two.key(), two.value()) == (1_770_318_882_123, None, None)


def test_a_stream_answers_while_it_is_open(proxy: Proxy, bootstrap: str, topic: str):
    with closing(proxy.connect()) as connection:
        connection.putrequest("POST", records_path(topic))
        connection.putheader("Content-Type", "application/json")
        connection.putheader("Transfer-Encoding", "chunked")
        connection.endheaders()
        send = lambda data: connection.send(b"%x\r\n%s\r\n" % (len(data), data))
        send(json.dumps(text(0)).encode())
        answer = connection.getresponse()
        assert json.loads(answer.readline())["offset"] == 0
        for byte in json.dumps(text('"}\\')).encode():
            send(bytes([byte]))
        assert json.loads(answer.readline())["offset"] == 1
        # Far more than a body may have.
        count, filler = 6000, "x" * 1000
        with ThreadPoolExecutor(1) as pool:
            sending = pool.submit(lambda: [send(json.dumps(text([it, filler])).encode()) for it in range(count)])
            assert [json.loads(answer.readline())["offset"] for _ in range(count)] == list(range(2, count + 2))
            sending.result(PATIENCE_S)
        send(b'{"value":')
        send(b"")
        assert "ends within a record" in json.loads(answer.read())["message"]
    assert [json.loads(it.value())[0] for it in read_topic(bootstrap, topic)[2:]] == list(range(count))


def test_many_callers_write_at_once(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    one = lambda number: proxy.produce(topic, [{"value": number}])["offsets"][0]["offset"]
    with ThreadPoolExecutor(100) as pool:
        offsets = list(pool.map(one, range(500)))
    assert {it.offset(): int(it.value()) for it in read_topic(bootstrap, topic)} == dict(zip(offsets, range(500)))


@pytest.mark.alone
def test_the_speed_of_the_port(proxy: Proxy, bootstrap: str, topic: str, record_property):
    """It has no goal, and prints its figures."""
    create_topic(bootstrap, topic)
    value, began = {"id": 1, "text": "x" * 80}, time.monotonic()

    def note(what: str, count: int) -> None:
        nonlocal began
        record_property(f"REST, {what}, records of 100 bytes per s", round(count / (time.monotonic() - began)))
        began = time.monotonic()

    for _ in range(200):
        proxy.produce(topic, [{"value": value}])
    note("one in each request", 200)
    for _ in range(20):
        proxy.produce(topic, [{"value": value}] * 1000)
    note("1,000 in each request", 20_000)
    offset = 0
    while offset < 20_200:
        offset = proxy.read(topic, query=f"offset={offset}")[-1]["offset"] + 1
    note("read", offset)
