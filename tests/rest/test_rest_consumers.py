"""Reads without state, and the consumer instances of v2."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewPartitions, NewTopic

from rest.proxies import PATIENCE_S, SMALL, Instance, Proxy, b64, media, open_port, values, write
from support.admin import admin, create_topic, delete_topic
from support.deadline import wait_until
from support.metrics import scrape
from support.producing import transactional

pytestmark = pytest.mark.chronik_only


def fill(proxy: Proxy, topic: str, numbers: range, partitions: int = 1) -> None:
    proxy.produce(topic, [{"value": it, "partition": it % partitions} for it in numbers])


def place(topic: str, **more: object) -> dict:
    return {"topic": topic, "partition": 0} | more


def members(bootstrap: str, group: str) -> list[str]:
    client = admin(bootstrap)
    return [it.member_id for it in client.describe_consumer_groups([group])[group].result(PATIENCE_S).members]


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_a_read_begins_and_ends_within_a_batch(proxy: Proxy, bootstrap: str, topic: str, codec: str):
    records = [{"key": b"\xff", "value": b"%09d" % it} for it in range(100)]
    write(bootstrap, topic, *records, **{"compression.type": codec, "linger.ms": 1000})
    wanted = [place(topic, key=b64(b"\xff"), value=b64(b"%09d" % it), offset=it) for it in range(100)]
    assert proxy.get(f"GET /topics/{topic}/partitions/0/records?offset=40") == wanted[40:]
    assert proxy.read(topic, "binary", "offset=40&max_bytes=35") == wanted[40:43]
    assert proxy.read(topic, "binary", "offset=40&max_bytes=0") == wanted[40:41]


def test_a_batch_that_unpacks_to_much_comes_in_several_answers(proxy: Proxy, bootstrap: str, topic: str):
    wanted = [os.urandom(100).hex() * 50 for _ in range(800)]
    config = {"compression.type": "zstd", "linger.ms": 1000, "batch.size": 10**7, "message.max.bytes": 10**7}
    write(bootstrap, topic, *({"value": json.dumps(it)} for it in wanted), **config)
    assert 100 < len(proxy.read(topic)) < 300
    assert values(proxy.consumer(topic, topic).take(800)) == wanted


def test_a_record_that_its_topic_has_compressed_highly_is_read(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic, config={"compression.type": "zstd"})
    write(bootstrap, topic, {"value": json.dumps(wanted := "a" * 900_000)})
    assert values(proxy.read(topic)) == [wanted]


def test_a_read_waits_for_a_record_and_names_what_it_can_not_show(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    assert proxy.read(topic, query="offset=0&timeout=0") == []
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(proxy.read, topic, query="offset=0&timeout=50000")
        write(bootstrap, topic, {"value": b"1"}, {"value": b"no JSON"}, {"value": b"3"})
        assert values(waiting.result(PATIENCE_S)) == [1]
    line = f"GET /topics/{topic}/partitions/0/records"
    for kind in ("json", "avro"):
        assert proxy.error(f"{line}?offset=1", None, {"Accept": media(kind)}, "value at offset 1") == 50002
    assert values(proxy.read(topic, query="offset=2")) == [3]
    assert proxy.error(f"{line}?offset=4", says='"end_offset":3') == 40002
    assert [proxy.error(line + it) for it in ("", "?offset=x", "?offset=0&isolation_level=x")] == [400] * 3


def test_aborted_records_come_only_on_request(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    producer = transactional(bootstrap, topic, timeout_s=PATIENCE_S)
    for value, end in ((b"1", producer.abort_transaction), (b"2", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(PATIENCE_S)
        end(PATIENCE_S)
    assert values(proxy.consumer(topic, topic).take(1)) == [2]
    assert values(proxy.consumer(f"{topic}-all", topic, isolation_level="read_uncommitted").take(2)) == [1, 2]
    assert values(proxy.read(topic, query="offset=0&isolation_level=read_committed")) == [2]
    assert values(proxy.read(topic, query="offset=0&isolation_level=read_uncommitted")) == [1, 2]
    assert values(proxy.read(topic, query="offset=0&timeout=0&max_bytes=1")) == [2]


def test_an_image_in_a_foreign_page_moves_no_instance(proxy: Proxy, topic: str):
    instance = proxy.consumer(topic, name="guessed")
    fill(proxy, topic, range(3))
    instance.get("POST /assignments", {"partitions": [place(topic)]})
    agent = {"User-Agent": "Mozilla/5.0 (Windows NT 10.0)"}
    browser = agent | {"Accept-Language": "en", "Accept": "image/png,*/*;q=0.8"}
    assert instance.error("GET /records", None, browser, "X-Requested-With") == 40301
    assert values(instance.take(3)) == [0, 1, 2]
    for headers in (agent, {"Accept-Language": "*"}, browser | {"X-Requested-With": "page"}):
        assert instance.get("GET /records?timeout=0", None, headers) == []


def test_a_commit_names_the_last_record_and_a_kafka_client_goes_on_behind_it(proxy: Proxy, bootstrap: str, topic: str):
    fill(proxy, topic, range(10))
    instance = proxy.consumer(topic, topic, name="a b/c", auto_commit_enable="false")
    assert instance.url == f"{proxy.url}/consumers/{topic}/instances/a%20b%2Fc"
    assert instance.get("GET /subscription") == {"topics": [topic]}
    assert values(instance.take(10)) == list(range(10))
    assert instance.poll() == [] and instance.committed(topic) == {}
    instance.get("POST /offsets")
    assert instance.committed(topic) == {0: 10}
    instance.get("POST /offsets", {"offsets": [place(topic, offset=6, metadata="why")]})
    assert instance.get("GET /offsets") == {"offsets": [place(topic, offset=7, metadata="why")]}
    instance.get("DELETE ")
    assert members(bootstrap, topic) == [] and instance.error("GET /records", says="base_uri") == 40403
    with closing(Consumer({"bootstrap.servers": bootstrap, "group.id": topic})) as consumer:
        assert consumer.committed([TopicPartition(topic, 0)], PATIENCE_S)[0].offset == 7


def test_an_automatic_commit_waits_for_the_next_read(proxy: Proxy, topic: str):
    fill(proxy, topic, range(3))
    instance = proxy.consumer(topic, topic)
    assert values(instance.poll("max_bytes=2&timeout=50000")) == [0, 1] and instance.committed(topic) == {}
    assert values(instance.take(1)) == [2] and instance.committed(topic) == {0: 2}


def test_an_assigned_instance_seeks(proxy: Proxy, bootstrap: str, topic: str):
    write(bootstrap, topic, *({"value": str(it), "timestamp": 1_770_000_000_000 + it * 1000} for it in range(5)))
    instance, own = proxy.consumer(topic, auto_offset_reset="latest"), {"partitions": [place(topic)]}
    instance.get("POST /assignments", own)
    assert instance.get("GET /assignments") == own and instance.poll() == []
    for path, body, wanted in [
        ("/beginning", own, [0, 1, 2, 3, 4]),
        ("", {"offsets": [place(topic, offset=3)]}, [3, 4]),
        ("", {"timestamps": [place(topic, timestamp="2026-02-02T02:40:01.5Z")]}, [2, 3, 4]),
    ]:
        instance.get(f"POST /positions{path}", body)
        assert values(instance.take(len(wanted))) == wanted
    instance.get("POST /positions/beginning", own)
    instance.get("POST /positions/end", own)
    fill(proxy, topic, range(5, 6))
    assert values(instance.take(1)) == [5]
    instance.get("POST /offsets")
    assert instance.committed(topic) == {0: 6}


def create_anew(bootstrap: str, topic: str) -> None:
    create_topic(bootstrap, topic)
    write(bootstrap, topic, *({"value": str(it)} for it in range(10, 15)))


@pytest.mark.parametrize("commits_itself", ["true", "false"])
def test_an_instance_skips_no_record_of_a_recreated_topic(
    proxy: Proxy, bootstrap: str, topic: str, commits_itself: str
):
    other = f"{topic}-other"
    fill(proxy, topic, range(3))
    create_topic(bootstrap, other)
    instance = proxy.consumer(topic, auto_commit_enable=commits_itself)
    instance.get("POST /assignments", {"partitions": [place(topic), place(other)]})
    assert values(instance.take(3)) == [0, 1, 2]
    delete_topic(bootstrap, topic)
    create_anew(bootstrap, topic)
    instance.get("POST /positions", {"offsets": [place(other, offset=0)]})
    for request in ("POST /offsets", "POST /positions"):
        assert instance.error(request, {"offsets": [place(topic, offset=2)]}, says="created anew") == 40903
    instance.get("POST /offsets")
    assert values(instance.take(1)) == [10, 11, 12, 13, 14] and instance.committed(topic) == {}
    instance.get("POST /offsets")
    assert instance.committed(topic) == {0: 5}


def test_a_deleted_topic_holds_up_no_other_and_gets_no_commit(proxy: Proxy, bootstrap: str, topic: str):
    other = f"{topic}-other"
    for name in (topic, other):
        fill(proxy, name, range(3))
    instance = proxy.consumer(topic)
    instance.get("POST /assignments", {"partitions": [place(topic), place(other)]})
    assert len(instance.take(6)) == 6
    delete_topic(bootstrap, topic)
    began = time.monotonic()
    assert instance.poll() == [] and instance.committed(other) == {0: 3}
    assert time.monotonic() - began < 10
    create_anew(bootstrap, topic)
    assert values(instance.take(1)) == [10, 11, 12, 13, 14]


def test_a_member_that_has_joined_again_commits_no_offset_of_a_deleted_topic(proxy: Proxy, bootstrap: str, topic: str):
    fill(proxy, topic, range(3))
    instance, done = proxy.consumer(topic, topic, auto_commit_enable="false"), {"offsets": [place(topic, offset=2)]}
    assert values(instance.take(3)) == [0, 1, 2]
    instance.get("POST /offsets", done)
    delete_topic(bootstrap, topic)
    wait_until("the instance to lose its partition", PATIENCE_S, lambda: not instance.partitions())
    assert instance.poll() == []
    create_anew(bootstrap, topic)
    wait_until("the instance to get the new one", PATIENCE_S, instance.partitions)
    assert instance.error("POST /offsets", done, says="created anew") == 40903
    assert values(instance.take(1)) == [10, 11, 12, 13, 14]


@pytest.mark.parametrize(("former", "is_noticed"), [(1_000, True), (1_001, False)])
def test_an_instance_keeps_the_ids_of_a_thousand_former_topics(
    proxy: Proxy, bootstrap: str, topic: str, former: int, is_noticed: bool
):
    first, *_ = names = [f"{topic}-{it}" for it in range(former)]
    client, instance = admin(bootstrap), proxy.consumer(topic, auto_commit_enable="false")
    for created in client.create_topics([NewTopic(it, 1) for it in [*names, topic]]).values():
        created.result(PATIENCE_S)
    # The read after the one that exceeds the limit forgets them.
    for assigned in (names, [topic], [topic]):
        instance.get("POST /assignments", {"partitions": [place(it) for it in assigned]})
        assert instance.poll() == []
    delete_topic(bootstrap, first)
    create_anew(bootstrap, first)
    done = {"offsets": [place(first, offset=2)]}
    if is_noticed:
        assert instance.error("POST /offsets", done, says="created anew") == 40903
    else:
        instance.get("POST /offsets", done)
    for deleted in client.delete_topics(names).values():
        deleted.result(PATIENCE_S)


def test_an_offset_that_is_gone_is_reset(proxy: Proxy, bootstrap: str, topic: str):
    fill(proxy, topic, range(5))
    instance, strict = proxy.consumer(topic), proxy.consumer(topic, auto_offset_reset="none")
    instance.get("POST /offsets", {"offsets": [place(topic, offset=0)]})
    client, cut = admin(bootstrap), TopicPartition(topic, 0, 3)
    client.delete_records([cut])[cut].result(PATIENCE_S)
    for one in (instance, strict):
        one.get("POST /assignments", {"partitions": [place(topic)]})
    assert strict.error("GET /records?timeout=50000", says="auto.offset.reset is none") == 50002
    assert values(instance.take(2)) == [3, 4]


def test_small_reads_starve_no_partition(proxy: Proxy, bootstrap: str, topic: str):
    for name in (f"{topic}-a", f"{topic}-b"):
        create_topic(bootstrap, name, 2)
        fill(proxy, name, range(100), 2)
    instance = proxy.consumer(topic, f"{topic}-a", f"{topic}-b")
    first = [instance.poll("max_bytes=1&timeout=50000")[0] for _ in range(4)]
    assert len({(it["topic"], it["partition"]) for it in first}) == 4
    assert sorted(values(first + instance.take(196))) == sorted([*range(100)] * 2)


def test_a_subscription_follows_new_topics_and_partitions(proxy: Proxy, bootstrap: str, topic: str):
    instance, named = proxy.consumer(topic), proxy.consumer(f"{topic}-named", f"{topic}-1")
    instance.get("POST /subscription", {"topic_pattern": rf"{topic}-\d"})
    assert instance.poll() == [] and named.poll() == []
    fill(proxy, f"{topic}-1x", range(9, 10))
    fill(proxy, f"{topic}-1", range(1))
    assert values(instance.take(1)) == values(named.take(1)) == [0]
    client = admin(bootstrap)
    client.create_partitions([NewPartitions(f"{topic}-1", 2)])[f"{topic}-1"].result(PATIENCE_S)
    fill(proxy, f"{topic}-1", range(1, 2), 2)
    assert values(instance.take(1)) == [1] and instance.get("GET /subscription") == {"topics": [f"{topic}-1"]}
    instance.get("DELETE /subscription")
    wait_until("the member to leave", PATIENCE_S, lambda: not members(bootstrap, topic))


def test_a_group_is_shared_with_librdkafka_and_no_record_comes_twice(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic, 4)
    fill(proxy, topic, range(40), 4)
    instance = proxy.consumer(topic, topic)
    seen = values(instance.take(40))
    config = {"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest"}
    with closing(Consumer(config)) as consumer:
        consumer.subscribe([topic])
        # The group waits for the instance, whose caller has not said yet that it is done with its records.
        wait_until("the second member", PATIENCE_S, lambda: consumer.poll(0.1) or len(members(bootstrap, topic)) == 2)

        def both() -> None:
            seen.extend(values(instance.poll()) + [int(it.value()) for it in consumer.consume(100, 0.1)])

        wait_until("a share for each", PATIENCE_S, lambda: both() or len(consumer.assignment()) == 2)
        fill(proxy, topic, range(40, 80), 4)
        wait_until("the new records", PATIENCE_S, lambda: both() or len(seen) >= 80)
        assert instance.partitions() | {it.partition for it in consumer.assignment()} == {0, 1, 2, 3}
    fill(proxy, topic, range(80, 120), 4)
    assert sorted(seen + values(instance.take(40))) == list(range(120))


def test_an_instance_stays_in_its_group_between_requests_until_it_is_idle_for_too_long(site, topic: str):
    bootstrap = site.broker.bootstrap
    fill(site.proxy, topic, range(3))
    patient = site.proxy.consumer(f"{topic}-patient", topic)
    brief = site.proxy.consumer(topic, topic, consumer_instance_timeout_ms=4000)
    assert values(brief.take(3)) == values(patient.take(3))
    before, began = members(bootstrap, f"{topic}-patient"), time.monotonic()
    wait_until("the idle instance to leave", PATIENCE_S, lambda: not members(bootstrap, topic))
    assert brief.error("GET /records") == 40403
    # Nobody has said that its records were done with.
    assert values(site.proxy.consumer(topic, topic).take(3)) == [0, 1, 2]
    # A session without heartbeats ends after 10 s.
    time.sleep(max(0, began + 12 - time.monotonic()))
    assert members(bootstrap, f"{topic}-patient") == before != []


def test_a_caller_who_hangs_up_loses_no_record(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    instance = proxy.consumer(topic, topic)
    assert instance.poll() == []
    with closing(proxy.connect()) as connection:
        connection.request("GET", f"{urlsplit(instance.url).path}/records?timeout=50000")
        connection.sock.settimeout(0.7)
        with pytest.raises(TimeoutError):
            connection.getresponse()
    # The port has one thread, which has seen the end of that connection when it answers a later one.
    proxy.get("GET /")
    fill(proxy, topic, range(3))
    assert values(instance.take(3)) == [0, 1, 2]


def test_reads_at_once_share_the_records(proxy: Proxy, topic: str):
    fill(proxy, topic, range(100, 160))
    instance = proxy.consumer(topic, topic)
    with ThreadPoolExecutor(4) as pool:
        pages = list(pool.map(lambda _: instance.poll("max_bytes=9&timeout=50000"), range(20)))
    assert sorted(it for page in pages for it in values(page)) == list(range(100, 160))


def test_a_bad_request_to_an_instance_gets_its_code(proxy: Proxy, topic: str):
    fill(proxy, topic, range(1))
    for body in ({"format": "string"}, {"auto.offset.reset": "x"}, {"auto.commit.enable": 2}, {"name": ""}):
        assert proxy.error(f"POST /consumers/{topic}/", body) == 42204, body
    instance, own = proxy.consumer(topic, name="one"), {"partitions": [place(topic)]}
    assert proxy.error(f"POST /consumers/{topic}", {"name": "one"}) == 40902
    for line, body, code in [
        ("GET /records", None, 40903),
        ("POST /subscription", {}, 422),
        ("POST /subscription", {"topics": [1]}, 422),
        ("POST /subscription", {"topic_pattern": "(a"}, 422),
        ("POST /subscription", {"topic_pattern": "(a{999}){999}"}, 422),
        ("POST /subscription", {"topics": ["a"], "topic_pattern": "a"}, 40903),
        ("POST /assignments", {"partitions": [place(topic, partition=1)]}, 40402),
        ("POST /assignments", {"partitions": [place("missing")]}, 40401),
        ("POST /offsets", {"offsets": [place(topic)]}, 422),
        ("POST /offsets", {"partitions": [place(topic, offset=0)]}, 422),
        ("POST /positions", {"offsets": [place(topic, offset=0)]}, 40903),
        ("PUT /positions", None, 405),
    ]:
        assert instance.error(line, body) == code, (line, body)
    instance.get("POST /subscription", {"topics": [topic]})
    assert instance.error("POST /assignments", own) == 40903
    assert instance.error("GET /records", None, {"Accept": media("avro")}, media("json")) == 40601
    assert json.loads(instance.send("GET /records?timeout=50000", None, {"Accept": media("json")})[1])[0]["value"] == 0


def test_instances_are_limited(new_broker):
    broker = new_broker(properties=dict(SMALL))
    proxy = open_port(broker)
    broker.start()
    instances: list[Instance] = [proxy.consumer("many") for _ in range(128)]
    assert proxy.error("POST /consumers/many", says="delete those") == 429
    assert scrape(broker)["chronik_rest_consumers"] == 128
    instances[0].get("DELETE ")
    proxy.consumer("many")
