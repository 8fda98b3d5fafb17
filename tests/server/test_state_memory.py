"""The state that clients create: what it costs, what the metrics and `doctor` say of it, and its limits.

CHRONIK_STATE_SCALE multiplies the counts whose memory is measured. Below 1, a wrong estimate may go unnoticed.
"""

import itertools
import json
import os
import resource
import struct
import sys
import time
from collections.abc import Callable, Iterator

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import NewPartitions

from support import flink_ids, raw, wire
from support.admin import admin, create_topic, delete_topic, error_code
from support.cgroups import confine
from support.clocks import make_skippable, skip_time
from support.codes import NO_COORDINATOR, final_code
from support.commands import command, json_of, output_of
from support.deadline import PATIENCE_S, Deadline, wait_until, watch
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.metrics import scrape, state_of, true_account
from support.proc import memory_mib

pytestmark = pytest.mark.chronik_only

SCALE = float(os.environ.get("CHRONIK_STATE_SCALE", "1"))
MIB = 1 << 20
LIMIT = "chronik.memory.state.bytes"
NOT_ENOUGH_REPLICAS, POLICY_VIOLATION = 19, 44
PARTITIONS = 50
KAFKA_PRODUCER_BYTES = 170
# After this time without a request, a server has made its last count.
IDLE_S = 35
# The metrics count 15 MiB for the program's own data on two cores, of which a server without records takes 9.
UNUSED_WHEN_IDLE_MIB = 6
OFFSETS_TOPIC = "__consumer_offsets"
# The smallest budget keeps few records in memory.
SETTINGS = SMALL_JOURNAL | {
    "chronik.cores": "2",
    "chronik.memory.bytes": str(32 * MIB),
    "group.initial.rebalance.delay.ms": "0",
}
Clients = flink_ids.Pipeline


@pytest.fixture
def clients_of() -> Iterator[Callable[[ChronikBroker], Clients]]:
    """Creates the topic `orders`, and connects."""
    made = []

    def connect(broker: ChronikBroker) -> Clients:
        create_topic(broker.bootstrap, "orders", PARTITIONS)
        made.append(Clients(broker.bootstrap))
        return made[-1]

    yield connect
    for one in made:
        one.close()


def in_rounds(count: int, each: int = 100) -> Iterator[range]:
    return (range(start, min(count, start + each)) for start in range(0, count, each))


def produce(number: int, partitions: int) -> bytes:
    return raw.produce_requests("orders", dict.fromkeys(range(partitions), raw.record_batch(b"", (number, 0, 0))))


def commit(group: str, partitions: int = 1, metadata: str = "") -> bytes:
    offsets = wire.array(struct.pack(">iq", one, 1) + wire.string(metadata) for one in range(partitions))
    body = wire.string(group) + struct.pack(">ihq", -1, 0, -1) + wire.array([wire.string("orders") + offsets])
    return wire.request(wire.OFFSET_COMMIT, 2, 1, body)


def join(group: str, member: str = "", metadata_bytes: int = 200) -> bytes:
    protocols = wire.array([wire.string("range") + wire.nullable_bytes(bytes(metadata_bytes))])
    body = wire.string(group) + struct.pack(">i", 1_800_000) + wire.string(member) + wire.string("workers") + protocols
    return wire.request(wire.JOIN_GROUP, 0, 1, body)


def init(name: str) -> bytes:
    return wire.request(flink_ids.INIT_PRODUCER_ID, 1, 1, wire.string(name) + struct.pack(">i", 60_000))


def code_at(place: int) -> Callable[[bytes], int]:
    return lambda answer: struct.unpack_from(">h", answer, place)[0]


def ask_groups(clients: Clients, count: int, frame_of: Callable[[str], bytes], code_place: int) -> None:
    clients.find_coordinators(key_type=0)
    for some in in_rounds(count):
        clients.ask([(OFFSETS_TOPIC, 0, frame_of(f"report-{number}")) for number in some], code_at(code_place))


def add_producers(_broker: ChronikBroker, clients: Clients, count: int) -> None:
    for some in in_rounds(count // PARTITIONS, 10):
        frames = [("orders", 0, produce(number, PARTITIONS)) for number in some]
        clients.ask(frames, lambda answer: max(code for code, _ in raw.produced(answer).values()))


def add_ids(broker: ChronikBroker, _clients: Clients, count: int) -> None:
    flink_ids.create(broker.bootstrap, flink_ids.names(count))


def add_groups(_broker: ChronikBroker, clients: Clients, count: int) -> None:
    ask_groups(clients, count, commit, -2)


def add_offsets(_broker: ChronikBroker, clients: Clients, count: int) -> None:
    ask_groups(clients, count // PARTITIONS, lambda group: commit(group, PARTITIONS), -2)


def add_members(_broker: ChronikBroker, clients: Clients, count: int) -> None:
    ask_groups(clients, count, join, 0)


def add_partitions(broker: ChronikBroker, clients: Clients, count: int) -> None:
    connection = clients.enter_context(wire.Connection(broker.port, PATIENCE_S, broker.host))
    for some in in_rounds(count, 500):
        assert raw.create_topic(connection, f"tenant-{some.start}", len(some)) == 0


def add_connections(broker: ChronikBroker, clients: Clients, count: int) -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    for _ in range(count):
        clients.enter_context(wire.Connection(broker.port, PATIENCE_S, broker.host)).call(wire.API_VERSIONS, 0)


def add_sessions(broker: ChronikBroker, clients: Clients, count: int) -> None:
    connection = clients.enter_context(wire.Connection(broker.port, PATIENCE_S, broker.host))
    wanted = wire.array(struct.pack(">iqqi", one, 0, -1, MIB) for one in range(PARTITIONS))
    body = struct.pack(">iiiibii", -1, 0, 0, MIB, 0, 0, 0) + wire.array([wire.string("orders") + wanted])
    for _ in range(count):
        connection.call(wire.FETCH, 7, body + wire.array([]))


def findings(broker: ChronikBroker, level: str) -> str:
    found = json.loads(command(broker.bootstrap, "doctor", "--output=json").stdout)
    return "\n".join(it["message"] for it in found if (it["check"], it["level"]) == ("memory", level))


def answer_code(broker: ChronikBroker, frame: bytes, place: int) -> int:
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        return final_code(lambda: code_at(place)(connection.exchange(frame)), PATIENCE_S)


# How each kind is made, how many, and whom `doctor` names.
KINDS = {
    "producers": (add_producers, 1_500_000, 'topic "orders"'),
    "transactional_ids": (add_ids, 400_000, 'ids like "orders-sink-*"'),
    "groups": (add_groups, 50_000, 'groups like "report-*"'),
    "offsets": (add_offsets, 500_000, 'groups like "report-*"'),
    "members": (add_members, 30_000, 'groups like "report-*"'),
    "partitions": (add_partitions, 30_000, 'topics like "tenant-*"'),
    "connections": (add_connections, 5_000, 'clients at "'),
    "sessions": (add_sessions, 1_000, "sessions take"),
}


@pytest.mark.parametrize("kind", KINDS)
def test_the_metrics_add_up_to_the_process_and_doctor_names_the_cause(start_broker, clients_of, kind, record_property):
    add, full_count, cause = KINDS[kind]
    count, broker = int(full_count * SCALE), start_broker(SETTINGS | {"metrics.partition.level": "false"})
    add(broker, clients_of(broker), count)
    counted = watch("the count", lambda: state_of(broker, kind), lambda it: it >= count)
    assert counted <= count + PARTITIONS
    # A server keeps so few sessions that the fixed amount is larger than their memory.
    accounted, held = true_account(broker, UNUSED_WHEN_IDLE_MIB if kind == "sessions" else 0)
    each = state_of(broker, kind, "bytes") / counted
    record_property(kind, f"{count} of {each:.0f} bytes; {accounted:.0f} of {held:.0f} MiB are accounted for")
    assert cause in findings(broker, "ok")


def test_an_idle_server_gives_back_the_memory_of_a_scrape(start_broker, clients_of):
    """The allocator keeps up to about 12 MiB for a page of any size. Half of this page is well above that."""
    broker = start_broker(SETTINGS)
    add_groups(broker, clients_of(broker), 60_000)
    time.sleep(IDLE_S)
    held = lambda: memory_mib(broker.pid, "RssAnon")
    before = held()
    page_mib = sum(map(len, scrape(broker))) / MIB
    watch(f"about {before:.0f} MiB", held, lambda it: it < before + page_mib / 2)


def test_an_idle_producer_costs_less_than_in_kafka_and_is_known_after_a_start(start_broker, clients_of):
    count, broker = max(200_000, int(500_000 * SCALE)), start_broker(SETTINGS)
    clients, before = clients_of(broker), memory_mib(broker.pid, "RssAnon")
    add_producers(broker, clients, count)
    each = lambda: (memory_mib(broker.pid, "RssAnon") - before) * MIB / count
    watch("few bytes for each", each, lambda it: it < KAFKA_PRODUCER_BYTES)
    broker.restart()
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        for number in range(0, count // PARTITIONS, 97):
            assert set(raw.produced(connection.exchange(produce(number, PARTITIONS))).values()) == {(0, number)}


def test_at_their_limit_new_producers_are_refused_and_no_live_one_is_forgotten(start_broker):
    broker, wide, live = start_broker(SETTINGS | {LIMIT: str(8 * MIB)}), 600, 1_200
    create_topic(broker.bootstrap, "orders")
    create_topic(broker.bootstrap, "wide", wide)
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        answer_to = lambda number: raw.produce_result(connection.exchange(produce(number, 1)))
        assert [answer_to(number) for number in range(live)] == [(0, number) for number in range(live)]
        numbers = itertools.count(live)

        def codes_of_a_new_one() -> set[int]:
            batches = dict.fromkeys(range(wide), raw.record_batch(b"", (next(numbers), 0, 0)))
            return {
                code for code, _ in raw.produced(connection.exchange(raw.produce_requests("wide", batches))).values()
            }

        while (codes := codes_of_a_new_one()) != {NOT_ENOUGH_REPLICAS}:
            assert codes <= {0, NOT_ENOUGH_REPLICAS} and state_of(broker, "producers", "bytes") < 10 * MIB
        broker.wait_for_line("wide", "new producers are refused")
        assert "new producers are refused" in findings(broker, "problem")
        assert [answer_to(number) for number in range(live)] == [(0, number) for number in range(live)]


def test_a_retry_is_stored_once_after_any_number_of_other_producers(start_broker, clients_of):
    broker = start_broker(SETTINGS)
    clients, batch = clients_of(broker), raw.record_batch(b"", (0, 0, 0))
    for some in in_rounds(100_500, 500):
        clients.ask([("orders", 0, produce(number, 1)) for number in some], raw.produce_error)
    (again,) = clients.ask([("orders", 0, raw.produce_request("orders", 0, batch))], raw.produce_error)
    assert raw.produce_result(again) == (0, 0)


def test_a_late_retry_is_stored_once_while_memory_is_short(new_broker):
    broker, wide, numbers = new_broker(properties=SETTINGS | {LIMIT: str(8 * MIB)}), 600, itertools.count()
    make_skippable(broker)
    broker.start()
    create_topic(broker.bootstrap, "orders", wide)

    def results(number: int) -> set[tuple[int, int]]:
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            return set(raw.produced(connection.exchange(produce(number, wide))).values())

    while {code for code, _ in results(next(numbers))} != {NOT_ENOUGH_REPLICAS}:
        pass
    # The node counts, and forgets, within 2 s of a request.
    for _ in range(4):
        skip_time(broker, 3_600)
        results(next(numbers))
        time.sleep(2)
    assert results(0) == {(0, 0)}


def test_producers_of_ended_transactions_make_room_for_a_larger_kind(new_broker):
    """The ids alone stay below three quarters of the limit, and with the producers they would exceed that."""
    broker = new_broker(properties=SETTINGS | {LIMIT: str(16 * MIB)})
    writers, partitions, names = 8_000, 10, flink_ids.names(65_000)
    producers = writers * partitions
    make_skippable(broker)
    broker.start()
    create_topic(broker.bootstrap, "orders", partitions)
    flink_ids.create(broker.bootstrap, names[:writers], "orders", range(partitions))
    watch("the producers", lambda: state_of(broker, "producers"), lambda it: it == producers)
    producers_bytes = state_of(broker, "producers", "bytes")
    for some in in_rounds(len(names), 5_000):
        skip_time(broker, 1_800)
        flink_ids.create(broker.bootstrap, names[some.start : some.stop])
        watch("the ids", lambda: state_of(broker, "transactional_ids"), lambda it, count=some.stop: it >= count)
    assert state_of(broker, "transactional_ids", "bytes") + producers_bytes > 12 * MIB
    assert state_of(broker, "producers") < producers
    assert not findings(broker, "problem")


def fill_to_limit(broker: ChronikBroker, frame_of: Callable[[int], bytes], code_place: int, at_once: int) -> None:
    """Sends numbered requests as fast as they are answered, until one is refused for good."""
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        for some in in_rounds(sys.maxsize, at_once):
            left, deadline = list(some), Deadline(PATIENCE_S)
            while left:
                deadline.check("a final answer")
                connection.sock.sendall(b"".join(map(frame_of, left)))
                codes = {number: code_at(code_place)(connection.receive()[1]) for number in left}
                if POLICY_VIOLATION in codes.values():
                    return
                assert set(codes.values()) <= NO_COORDINATOR | {0}
                left = [number for number in left if codes[number]]


# The request for a new name, and the place of the code in its answer.
BURSTS: dict[str, tuple[Callable[[str], bytes], int]] = {
    "transactional_ids": (lambda name: init(name * 3_000), 4),
    "offsets": (lambda name: commit(name, PARTITIONS, "m" * 4_000), -2),
    "members": (lambda name: join(name, metadata_bytes=200_000), 0),
}


@pytest.mark.parametrize("kind", BURSTS)
def test_a_burst_between_two_counts_stays_within_the_limit(start_broker, clients_of, kind):
    limit, (frame_of, place) = 8 * MIB, BURSTS[kind]
    broker = start_broker(SETTINGS | {LIMIT: str(limit)})
    clients = clients_of(broker)
    clients.find_coordinators(key_type=0)
    clients.find_coordinators(key_type=1)
    fill_to_limit(broker, lambda number: frame_of(f"{number:010}"), place, 4)
    assert watch("the count", lambda: state_of(broker, kind, "bytes"), lambda it: it > limit / 2) < limit


@pytest.mark.slow
def test_all_kinds_together_fit_a_container_also_at_the_next_start(new_broker, clients_of, record_property):
    limit_mib = 256
    broker = new_broker(properties={key: it for key, it in SETTINGS.items() if not key.startswith("chronik.memory")})
    confine(broker, limit_mib)
    broker.start()
    clients = clients_of(broker)
    clients.find_coordinators(key_type=0)
    clients.find_coordinators(key_type=1)
    # Members join the groups that have committed, because no new group is taken by then.
    kinds = [(init, 4), (lambda name: commit(name, PARTITIONS), -2), (join, 0)]
    for frame_of, place in kinds:
        fill_to_limit(broker, lambda number, frame_of=frame_of: frame_of(f"{number:0200}"), place, 100)
        assert memory_mib(broker.pid) < limit_mib
    watch("the members", lambda: state_of(broker, "members"), lambda it: it > 100)
    filled = memory_mib(broker.pid)
    broker.kill9()
    broker.start()
    broker.wait_for_line("with POLICY_VIOLATION", LIMIT)
    # The page of such a scrape is larger than all state together.
    has_all_offsets = lambda it: it['chronik_state_entries{kind="offsets"}'] == series(it) > 10_000
    series = lambda it: sum(name.startswith("kafka_consumergroup_current_offset{") for name in it)
    wait_until("the offsets", PATIENCE_S, lambda: has_all_offsets(scrape(broker)))
    assert state_of(broker, "transactional_ids") > 10_000
    record_property(f"in {limit_mib} MiB", f"{filled:.0f} MiB when full, {memory_mib(broker.pid):.0f} after a start")
    assert memory_mib(broker.pid) < limit_mib


def restart_at_the_limit(broker: ChronikBroker, refusal: str) -> None:
    broker.properties[LIMIT] = "100000"
    broker.restart()
    broker.wait_for_line(f"so {refusal} with POLICY_VIOLATION", LIMIT)
    assert refusal in findings(broker, "problem")


def test_ids_above_their_limit_are_loaded_and_work_and_only_new_ones_are_refused(start_broker):
    broker, names = start_broker(SETTINGS), flink_ids.names(300)
    create_topic(broker.bootstrap, "orders")
    before = flink_ids.create(broker.bootstrap, names)
    restart_at_the_limit(broker, "new ids are refused")
    assert answer_code(broker, init(f"{names[-1]}-1"), 4) == POLICY_VIOLATION
    assert flink_ids.create(broker.bootstrap, names) == [(own, epoch + 1) for own, epoch in before]
    flink_ids.create(broker.bootstrap, names[:10], "orders", [0])
    # A full kind does not stop the others.
    with Clients(broker.bootstrap) as clients:
        add_groups(broker, clients, 1)

    broker.properties["transactional.id.expiration.ms"] = "1000"
    broker.restart()
    assert final_code(lambda: answer_code(broker, init(f"{names[-1]}-1"), 4), PATIENCE_S, {POLICY_VIOLATION}) == 0
    watch("the expiry", lambda: state_of(broker, "transactional_ids"), lambda it: it == 0)
    Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "real"}).init_transactions(PATIENCE_S)


def test_at_their_limit_new_groups_are_refused_until_some_are_deleted(start_broker, clients_of):
    broker = start_broker(SETTINGS)
    add_offsets(broker, clients_of(broker), 2 * PARTITIONS)
    restart_at_the_limit(broker, "new groups are refused")
    assert answer_code(broker, commit("report-9"), -2) == answer_code(broker, join("report-9"), 0) == POLICY_VIOLATION
    for protocol in ("classic", "consumer"):
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "report-9", "group.protocol": protocol})
        consumer.subscribe(["orders"])
        told = consumer.poll(PATIENCE_S)
        consumer.close()
        assert told is not None and "Policy violation" in str(told.error())
    assert answer_code(broker, commit("report-0"), -2) == 0
    for group in ("report-0", "report-1"):
        output_of(broker.bootstrap, "group", "delete", group)
    assert final_code(lambda: answer_code(broker, commit("report-9"), -2), PATIENCE_S, {POLICY_VIOLATION}) == 0


def test_at_their_limit_new_members_are_refused_and_known_ones_may_join_again(start_broker):
    broker = start_broker(SETTINGS | {LIMIT: "1000"})
    with Clients(broker.bootstrap) as clients:
        clients.find_coordinators(key_type=0)
        (answer,) = clients.ask([(OFFSETS_TOPIC, 0, join("billing"))], code_at(0))
    member = wire.decode(["h", "i", "s", "s", "s", ["s", "B"]], answer)[4]
    broker.wait_for_line("billing", "so new members are refused")
    assert answer_code(broker, join("billing"), 0) == POLICY_VIOLATION
    assert answer_code(broker, join("billing", member), 0) == 0


def test_partitions_that_the_memory_has_no_room_for_are_refused(start_broker):
    broker = start_broker(SETTINGS | {LIMIT: "800000"})
    create_topic(broker.bootstrap, "first", 60)
    refused = command(broker.bootstrap, "topic", "create", "second", "--partitions", 60)
    assert refused.returncode != 0 and LIMIT in refused.stderr
    client = admin(broker.bootstrap)
    assert error_code(client.create_partitions([NewPartitions("first", 120)])["first"]) == POLICY_VIOLATION
    delete_topic(broker.bootstrap, "first")
    create_topic(broker.bootstrap, "second", 60)


def test_a_restore_brings_more_partitions_than_clients_may_create(start_broker, tmp_path):
    source, target = start_broker(SETTINGS), start_broker(SETTINGS | {LIMIT: "800000"})
    create_topic(source.bootstrap, "orders", 120)
    output_of(source.bootstrap, "backup", "create", tmp_path / "backup")
    assert json_of(target.bootstrap, "backup", "restore", tmp_path / "backup")["partitions"] == 120
    assert LIMIT in command(target.bootstrap, "topic", "create", "new").stderr
