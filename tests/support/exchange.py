"""Sends requests to one broker, each in the version it is meant for, and keeps what later requests need to know."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from support import messages, wire
from support.batches import Batch
from support.codes import NO_COORDINATOR, final_code
from support.deadline import wait_until
from support.harness import Broker
from support.messages import NO_ID, Uuid

# Stands in names for the scenario and the age of its versions, so that each pass has topics and groups of its own.
OWN_MARK = "~"
AGES = ("newest", "middle", "oldest")
CLIENT_ID = "differential"
# What no topic has.
UNKNOWN_ID = Uuid("unknown-unknown-unknoA")
CLOSED = {"connection": "closed"}

# Kafka answers these before the broker knows of the change.
CHANGES_METADATA = {
    "CreateTopics",
    "DeleteTopics",
    "CreatePartitions",
    "AlterConfigs",
    "AlterUserScramCredentials",
    "IncrementalAlterConfigs",
    "ElectLeaders",
    "CreateAcls",
    "DeleteAcls",
    "UpdateFeatures",
}
GROUP, TRANSACTION = 0, 1
SETTLING_TOPIC = "settling"


@dataclass(frozen=True)
class TopicId:
    """Stands for the id of a topic, or of the one that had this name before it was deleted."""

    topic: str


@dataclass(frozen=True)
class LeaderEpoch:
    """Stands for the epoch that leaders of new partitions have, and some more: not every broker counts from zero."""

    later: int = 0
    # That of the first partitions instead, such as the coordinators'.
    is_first: bool = False


@dataclass(frozen=True)
class Kept:
    """Stands for a value that an earlier answer had, or for a number that is some more."""

    name: str
    later: int = 0


@dataclass(frozen=True)
class Records:
    """Stands for the bytes of batches, whose fields may be `Kept`."""

    batches: tuple[Batch | bytes, ...]


@dataclass(frozen=True)
class Request:
    """One request and what is special about it."""

    api: str
    about: str
    body: dict[str, Any]
    # What to keep of the answer for later requests: a name, and the way to the value.
    keep: dict[str, tuple[str | int, ...]] = field(default_factory=dict)
    # Requests of one connection are answered in order: what waits for another request needs its own.
    on: str = "main"
    # Sent, and answered when `answer_of` asks for it.
    later: bool = False
    # Asked until it is answered with this code, because something else has to happen first.
    until: int | None = None
    # Asked until the answer has this value at the end of this way.
    awaits: tuple[tuple[str | int, ...], Any] | None = None
    # The oldest version that can say this.
    since: int = 0
    # Its version for each of the ages, where the version decides what the request means.
    among: tuple[int, ...] = ()

    def has_come(self, answer: dict[str, Any]) -> bool:
        """Whether this is the answer that it is asked until."""
        is_awaited = self.awaits is None or _follow(answer, self.awaits[0]) == self.awaits[1]
        return is_awaited and (self.until is None or self.until in error_codes(answer))


@dataclass(frozen=True)
class AnswerOf:
    """Takes the answer of the request that was sent on a connection with `later`."""

    on: str


Step = Request | AnswerOf


class Peer:
    """One running broker, as the requests of a run see it."""

    transient = NO_COORDINATOR
    patience_s = 15.0

    def __init__(self, broker: Broker, patience_s: float | None = None, port: int | None = None):
        self.port, self.patience_s = port or broker.port, patience_s or self.patience_s
        self.served: dict[str, range] = {}
        # The leader epochs with which the first partitions have begun, and the newest. Deletions raise the second.
        self.first_epoch = self.new_epoch = 0
        self.ids: dict[Uuid, str] = {}
        self.kept: dict[str, Any] = {}
        self._topic_ids: dict[str, Uuid] = {}
        self._connections: dict[str, wire.Connection] = {}
        self._waiting: dict[str, tuple[Request, int]] = {}
        self._settled = itertools.count(2_000_000)
        self.learn_versions()

    def learn_versions(self) -> None:
        names = messages.apis()
        ranges = wire.api_versions(self.port)
        self.served = {names[key]: range(low, high + 1) for key, (low, high) in ranges.items() if key in names}

    def prepare(self) -> None:
        """Waits until everything works that needs a moment after the first start."""
        self.ask("CreateTopics", topics=[{"name": SETTLING_TOPIC, "numPartitions": 1, "replicationFactor": 1}])
        self.settle()
        self.learn_epoch([SETTLING_TOPIC])
        self.first_epoch = self.new_epoch
        for kind in (GROUP, TRANSACTION):
            self.ask("FindCoordinator", keyType=kind, coordinatorKeys=["any"])
        assert final_code(lambda: self.ask("InitProducerId", transactionalId=None)["errorCode"], self.patience_s) == 0

    def connect(self) -> wire.Connection:
        return wire.Connection(self.port, self.patience_s)

    def close(self) -> None:
        for one in self._connections.values():
            one.close()

    def ask(self, api: str, **body: Any) -> dict[str, Any]:
        """One request in its newest version, outside the comparison."""
        return self.exchange(Request(api, "", body), self.served[api][-1])

    def must(self, api: str, **body: Any) -> dict[str, Any]:
        """The same for an answer that may have no error."""
        answer = self.ask(api, **body)
        assert not any(error_codes(answer)), answer
        return answer

    def exchange(self, request: Request, version: int) -> dict[str, Any]:
        """The answer as a dictionary. Of a request for `later` there is none yet."""
        if request.later:
            self._waiting[request.on] = (request, version)
            self._send(request, version)
            return {}
        answer: dict[str, Any] = {}

        def settled() -> bool:
            nonlocal answer
            self._send(request, version)
            answer = self.receive(request, version)
            return request.has_come(answer) and self.transient.isdisjoint(error_codes(answer))

        try:
            wait_until("the coordinator", self.patience_s, settled)
        except TimeoutError:
            # What stays is the answer.
            return answer
        # What was refused as a whole changed nothing.
        if request.api in CHANGES_METADATA and request.about and 0 in error_codes(answer):
            self.settle()
        return answer

    def answer_of(self, on: str) -> tuple[Request, int, dict[str, Any]]:
        """The answer of a request that was sent for `later`, with the request and its version."""
        request, version = self._waiting.pop(on)
        return request, version, self.receive(request, version)

    def settle(self) -> None:
        """Returns when the broker acts on every change of metadata that was answered.

        Changes are applied one after the other: when the broker shows the second of two that were made in turn, it is
        done with everything before the first.
        """
        resource = {"resourceType": 2, "resourceName": SETTLING_TOPIC}
        for _ in range(2):
            value = str(next(self._settled))
            change = {"name": "segment.bytes", "configOperation": 0, "value": value}
            self.ask("IncrementalAlterConfigs", resources=[resource | {"configs": [change]}])

            def seen(value: str = value) -> bool:
                asked = resource | {"configurationKeys": ["segment.bytes"]}
                (result,) = self.ask("DescribeConfigs", resources=[asked])["results"]
                return any(config["value"] == value for config in result["configs"])

            wait_until("the broker to see a change", self.patience_s, seen)

    def learn_epoch(self, topics: list[str]) -> None:
        """These topics have just got partitions."""
        found = self.ask("Metadata", topics=[{"name": it} for it in topics], allowAutoTopicCreation=False)
        epochs = (it["leaderEpoch"] for topic in found.get("topics", []) for it in topic["partitions"])
        self.new_epoch = max([self.new_epoch, *epochs])

    def topic_id(self, topic: str) -> Uuid:
        """The id that a topic has, or had when it was last looked up."""
        (found,) = self.ask("Metadata", topics=[{"name": topic}], allowAutoTopicCreation=False)["topics"]
        if found["topicId"] != NO_ID:
            self._topic_ids[topic] = found["topicId"]
            self.ids[found["topicId"]] = topic
        return self._topic_ids.get(topic, UNKNOWN_ID)

    def _send(self, request: Request, version: int) -> None:
        frame = messages.encode_request(request.api, version, self._resolve(request.body), CLIENT_ID)
        if request.on not in self._connections:
            self._connections[request.on] = self.connect()
        self._connections[request.on].sock.sendall(frame)

    def receive(self, request: Request, version: int) -> dict[str, Any]:
        try:
            _, raw = self._connections[request.on].receive()
        except ConnectionError:
            self._connections.pop(request.on).close()
            return CLOSED
        except TimeoutError:
            self._connections.pop(request.on).close()
            return {"connection": f"silent for {self.patience_s:g} s"}
        answer = messages.decode_response(request.api, version, raw)
        for name, way in request.keep.items():
            self.kept[name] = _follow(answer, way)
        return answer

    def _resolve(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._resolve(one) for name, one in value.items()}
        if isinstance(value, list):
            return [self._resolve(one) for one in value]
        if isinstance(value, TopicId):
            return self.topic_id(value.topic)
        if isinstance(value, LeaderEpoch):
            return (self.first_epoch if value.is_first else self.new_epoch) + value.later
        if isinstance(value, Records):
            return b"".join(map(self._resolve, value.batches))
        if isinstance(value, Batch):
            return Batch(**self._resolve(vars(value))).encode()
        if isinstance(value, Kept):
            return self.kept[value.name] + value.later if value.later else self.kept.get(value.name)
        return value


def error_codes(answer: Any) -> Iterator[int]:
    """Every error code of an answer."""
    if isinstance(answer, dict):
        for name, value in answer.items():
            if name in ("errorCode", "partitionErrorCode"):
                yield value
            else:
                yield from error_codes(value)
    elif isinstance(answer, list):
        for one in answer:
            yield from error_codes(one)


def _follow(answer: Any, way: tuple[str | int, ...]) -> Any:
    """What is there, or None: not every version has the field, and a refusal has nothing."""
    for step in way:
        try:
            answer = answer[step]
        except KeyError, IndexError, TypeError:
            return None
    return answer
