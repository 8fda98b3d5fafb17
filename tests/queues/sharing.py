"""A topic with a share group, and a member that writes each of its requests by hand."""

import base64
import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from confluent_kafka import AcknowledgeType, Message, ShareConsumer

from support.batches import Batch
from support.clusters import Cluster
from support.codes import MOVING, SHARE_SESSION_LOST
from support.deadline import PATIENCE_S, wait_until
from support.exchange import error_codes
from support.harness import Broker
from support.messages import ApiConnection
from support.reading import dotted

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
BATCH_OPTIMIZED, RECORD_LIMIT = 0, 1
OPEN, CLOSE = 0, -1
INVALID_REQUEST, INVALID_RECORD_STATE, SESSION_NOT_FOUND, INVALID_SESSION_EPOCH = 42, 121, 122, 123
# A topic, a leader or a coordinator that is not there yet.
NOT_YET = {3, 5, 6, 14, 15, 16, 100}
GROUP_KEY, SHARE_KEY = 0, 2
GROUP_RESOURCE = 32

Answer = dict[str, Any]


def connect(port: int) -> ApiConnection:
    return ApiConnection(port, PATIENCE_S, client_id="queues")


class Queue:
    """A topic with a replica on every node, and a share group that reads it from its start.

    `settings` are those of the group, and `config` those of the topic. Nodes are named by their ports.
    """

    def __init__(
        self,
        bootstrap: str,
        topic: str,
        partitions: int = 1,
        settings: dict[str, object] | None = None,
        config: dict[str, object] | None = None,
        group: str = "",
    ):
        self.bootstrap, self.topic, self.partitions = bootstrap, topic, partitions
        self.group = group or f"{topic}-workers"
        self.ports = [int(address.rpartition(":")[2]) for address in bootstrap.split(",")]
        configs = [{"name": name, "value": str(value)} for name, value in (config or {}).items()]
        new = {"name": topic, "numPartitions": partitions, "replicationFactor": len(self.ports), "configs": configs}
        # Kafka refuses three replicas until three brokers have registered.
        create = lambda: self.ask("CreateTopics", topics=[new], timeoutMs=30_000)["topics"][0]["errorCode"] in (0, 36)
        wait_until(f"the creation of {topic}", PATIENCE_S, create)
        self.topic_id = self._metadata()["topics"][0]["topicId"]
        self.configure({"share.auto.offset.reset": "earliest"} | (settings or {}))

    def ask(self, api: str, where: Callable[[], int] | None = None, **body: Any) -> Answer:
        """The first answer that does not say "not yet", of the node that `where` names or of any that runs."""

        def answered() -> Answer | None:
            for port in [where()] if where else self.ports:
                with suppress(OSError):
                    answer = _ask_once(port, api, body)
                    if NOT_YET.isdisjoint(error_codes(answer)):
                        return answer
            return None

        return wait_until(f"an answer to {api}", PATIENCE_S, answered)

    def configure(self, settings: dict[str, object]) -> None:
        """Changes settings of the group, and waits until every node has them."""
        resource = {"resourceType": GROUP_RESOURCE, "resourceName": self.group}
        wanted = {name: str(value) for name, value in settings.items()}
        configs = [{"name": name, "configOperation": 0, "value": value} for name, value in wanted.items()]
        (result,) = self.ask("IncrementalAlterConfigs", resources=[resource | {"configs": configs}])["responses"]
        assert not result["errorCode"], result

        def has_them(port: int) -> bool:
            asked = [resource | {"configurationKeys": list(wanted)}]
            (shown,) = self.ask("DescribeConfigs", lambda: port, resources=asked)["results"]
            return {one["name"]: one["value"] for one in shown["configs"]} == wanted

        wait_until(f"the settings of {self.group}", PATIENCE_S, lambda: all(map(has_them, self.ports)))

    def produce(self, values: Iterable[bytes] | int, partition: int = 0) -> int:
        """Writes one batch of these values, or of so many, and returns its first offset."""
        given = [b"%d" % number for number in range(values)] if isinstance(values, int) else values
        return self.append(Batch(tuple(given), first_timestamp=int(time.time() * 1_000)), partition)

    def append(self, batch: Batch, partition: int = 0) -> int:
        """Returns its first offset."""
        topics = [{"topicId": self.topic_id, "partitionData": [{"index": partition, "records": batch.encode()}]}]
        answer = self.ask("Produce", lambda: self.leader(partition), acks=-1, timeoutMs=30_000, topicData=topics)
        (written,) = answer["responses"][0]["partitionResponses"]
        assert not written["errorCode"], written
        return written["baseOffset"]

    def fill(self, batches: int, records: int) -> set[tuple[int, int]]:
        """Writes so many batches to each partition, and returns the partition and offset of every record."""
        firsts = [(index, self.produce(records, index)) for index in range(self.partitions) for _ in range(batches)]
        return {(index, first + number) for index, first in firsts for number in range(records)}

    def leader(self, partition: int = 0) -> int:
        def port() -> int | None:
            answer = self._metadata()
            leaders = {one["partitionIndex"]: one["leaderId"] for one in answer["topics"][0]["partitions"]}
            return next((one["port"] for one in answer["brokers"] if one["nodeId"] == leaders[partition]), None)

        return wait_until(f"a leader of partition {partition}", PATIENCE_S, port)

    def coordinator(self) -> int:
        return self._find(GROUP_KEY, self.group)

    def state_coordinator(self, partition: int = 0) -> int:
        return self._find(SHARE_KEY, f"{self.group}:{self.topic_id}:{partition}")

    def describe(self) -> Answer:
        return self.ask("ShareGroupDescribe", self.coordinator, groupIds=[self.group])["groups"][0]

    def offsets(self) -> dict[int, tuple[int, int]]:
        """The start offset and the lag of each partition."""
        asked = [{"groupId": self.group, "topics": None}]
        (group,) = self.ask("DescribeShareGroupOffsets", self.coordinator, groups=asked)["groups"]
        rows = [row for topic in group["topics"] if topic["topicName"] == self.topic for row in topic["partitions"]]
        return {row["partitionIndex"]: (row["startOffset"], row["lag"]) for row in rows}

    def wait_drained(self) -> None:
        """Returns when the stored state has every record as finished."""
        lags = lambda: [lag for _start, lag in self.offsets().values()]
        wait_until(f"{self.group} to have no lag", PATIENCE_S, lambda: lags() == [0] * self.partitions)

    def consumer(self, **config: object) -> ShareConsumer:
        """A member of confluent-kafka that has subscribed. It acknowledges explicitly, unless `config` says other."""
        base = {"bootstrap.servers": self.bootstrap, "group.id": self.group, "share.acknowledgement.mode": "explicit"}
        quick = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200}
        consumer = ShareConsumer(base | quick | dotted(config))
        consumer.subscribe([self.topic])
        return consumer

    def _metadata(self) -> Answer:
        return self.ask("Metadata", topics=[{"name": self.topic}], allowAutoTopicCreation=False)

    def _find(self, kind: int, key: str) -> int:
        return self.ask("FindCoordinator", keyType=kind, coordinatorKeys=[key])["coordinators"][0]["port"]


class Acquired(NamedTuple):
    first: int
    last: int
    count: int


# The first offset, the last offset, and one type for all of them or one for each.
Ack = tuple[int, int, int | Sequence[int]]


class Member:
    """A member that has joined, and has a session with the leader of one partition. It sends no heartbeat unasked."""

    def __init__(self, queue: Queue, partition: int = 0):
        self.queue, self.partition = queue, partition
        self.id = base64.urlsafe_b64encode(b"\0" + os.urandom(15)).decode().rstrip("=")
        self.member_epoch, self.epoch = 0, OPEN
        self.connection: ApiConnection | None = None
        # When it closes, other members get the partitions of this one.
        self.to_coordinator: ApiConnection | None = None
        has_partitions = lambda: (self.heartbeat()["assignment"] or {}).get("topicPartitions")
        wait_until(f"an assignment in {queue.group}", PATIENCE_S, has_partitions)

    def heartbeat(self) -> Answer:
        body = {"groupId": self.queue.group, "memberId": self.id, "memberEpoch": self.member_epoch}
        topics = [self.queue.topic] if self.member_epoch == 0 else None

        def answered() -> Answer | None:
            with suppress(OSError):
                self.to_coordinator = self.to_coordinator or connect(self.queue.coordinator())
                answer = self.to_coordinator.ask("ShareGroupHeartbeat", **body, subscribedTopicNames=topics)
                if answer["errorCode"] not in NOT_YET:
                    return answer
            self.to_coordinator = None
            return None

        answer = wait_until("an answer to a heartbeat", PATIENCE_S, answered)
        assert not answer["errorCode"], answer
        self.member_epoch = answer["memberEpoch"]
        return answer

    def send(self, api: str, acks: Iterable[Ack] = (), **fields: Any) -> None:
        """Sends ShareFetch or ShareAcknowledge with the next epoch, unless `fields` name one."""
        batches = [
            {"firstOffset": first, "lastOffset": last, "acknowledgeTypes": [kinds] if isinstance(kinds, int) else kinds}
            for first, last, kinds in acks
        ]
        partitions = [{"partitionIndex": self.partition, "acknowledgementBatches": batches}]
        body = {"groupId": self.queue.group, "memberId": self.id, "shareSessionEpoch": self.epoch}
        body["topics"] = [{"topicId": self.queue.topic_id, "partitions": partitions}]
        if api == "ShareFetch":
            body |= {"maxWaitMs": 0, "minBytes": 1, "maxBytes": 1 << 20, "maxRecords": 500, "batchSize": 500}
        self.connection = self.connection or connect(self.queue.leader(self.partition))
        self.connection.post(api, **body | fields)
        self.epoch += "shareSessionEpoch" not in fields

    def ask(self, api: str, acks: Iterable[Ack] = (), **fields: Any) -> Answer:
        self.send(api, acks, **fields)
        return self.connection.answer()

    def fetch(self, records: int = 500, wait_ms: int = 0, mode: int = RECORD_LIMIT, **fields: Any) -> list[Acquired]:
        """What one ShareFetch acquires. It must have no error."""
        asked = {"maxRecords": records, "batchSize": records, "maxWaitMs": wait_ms, "shareAcquireMode": mode}
        return acquired(self.ask("ShareFetch", **asked | fields))

    def take(self, records: int = 500, mode: int = RECORD_LIMIT) -> list[Acquired]:
        """Fetches until it gets records."""
        return wait_until("records", PATIENCE_S, lambda: self.fetch(records, 200, mode))

    def acknowledge(self, *acks: Ack, **fields: Any) -> int:
        """The error code of a ShareAcknowledge, of the request or else of the partition."""
        renews = any(kinds == RENEW for _first, _last, kinds in acks)
        return next(filter(None, error_codes(self.ask("ShareAcknowledge", acks, **{"isRenewAck": renews} | fields))), 0)

    def vanish(self) -> None:
        """Closes the connection. The next request opens a new session, with the leader of that time."""
        if self.connection:
            self.connection.close()
        self.connection, self.epoch = None, OPEN

    def leave(self) -> None:
        """Ends the session and leaves the group."""
        if self.connection:
            assert self.acknowledge(shareSessionEpoch=CLOSE, topics=[]) == 0
        self.vanish()
        self.member_epoch = -1
        self.heartbeat()


def acquired(answer: Answer) -> list[Acquired]:
    """The ranges in the answer of a ShareFetch, with equal neighbours merged."""
    rows = [row for topic in answer["responses"] for row in topic["partitions"]]
    assert not any(error_codes(answer)) and not any(row["acknowledgeErrorCode"] for row in rows), answer
    merged: list[Acquired] = []
    for one in (Acquired(*one.values()) for row in rows for one in row["acquiredRecords"]):
        if merged and (merged[-1].last + 1, merged[-1].count) == (one.first, one.count):
            one = one._replace(first=merged.pop().first)
        merged.append(one)
    return merged


def has_succeeded(*codes: int) -> bool:
    """An error that no kill explains fails."""
    assert set(codes) <= {0, *MOVING, *SHARE_SESSION_LOST}, codes
    return not any(codes)


def try_fetch(member: Member, records: int) -> dict[int, int]:
    """The delivery count of each offset that a fetch acquires. After an error the member opens a new session."""
    with suppress(OSError):
        answer = member.ask("ShareFetch", maxRecords=records, maxWaitMs=100, shareAcquireMode=RECORD_LIMIT)
        if has_succeeded(*error_codes(answer)):
            return {offset: one.count for one in acquired(answer) for offset in range(one.first, one.last + 1)}
    member.vanish()
    # The back-off of a client.
    time.sleep(0.05)
    return {}


def take(consumer: ShareConsumer) -> list[Message]:
    """Polls until there are records."""
    polled = wait_until("records", PATIENCE_S, lambda: list(consumer.poll(0.1)))
    assert [message.error() for message in polled] == [None] * len(polled)
    return polled


def commit(
    consumer: ShareConsumer, polled: Iterable[Message] = (), kind: AcknowledgeType = AcknowledgeType.ACCEPT
) -> bool:
    """Whether the brokers confirm these acknowledgements, and those that were made before."""
    for message in polled:
        consumer.acknowledge(message, kind)
    return not any(consumer.commit_sync(PATIENCE_S).values())


@contextmanager
def kill_and_start(servers: Cluster, port: int) -> Iterator[None]:
    """Kills a node. The only one starts again at once, and one of three at the end."""
    node = next(node for node in servers.nodes if node.port == port)
    if len(servers.nodes) > 1:
        wait_until("every replica to be in sync", PATIENCE_S, lambda: all(map(_knows_all_in_sync, servers.nodes)))
    node.kill9()
    if len(servers.nodes) == 1:
        node.start()
    try:
        yield
    finally:
        servers.start()


def _knows_all_in_sync(node: Broker) -> bool:
    topics = _ask_once(node.port, "Metadata", {"topics": None})["topics"]
    return all(len(one["isrNodes"]) == len(one["replicaNodes"]) for topic in topics for one in topic["partitions"])


def _ask_once(port: int, api: str, body: Answer) -> Answer:
    with connect(port) as connection:
        return connection.ask(api, **body)
