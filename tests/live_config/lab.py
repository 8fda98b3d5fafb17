"""Running brokers as the tests of live configuration use them: the command line, and single requests."""

import signal
import subprocess
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from differential.scenarios.settings import BROKER, DELETE, change, resource
from support.batches import Batch, now_ms
from support.clusters import Cluster, partitions_of
from support.codes import UNDECIDED, final_code
from support.commands import command, json_of
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.disks import stand_still
from support.exchange import CLOSED, Peer, Request
from support.harness import ChronikBroker
from support.nodes import Node

HOUR_MS = 3_600_000
# What a change is to bring about would take far longer without it.
EFFECT_S = 60.0
# How long something is watched that must not happen. A busy machine makes the watch weaker, and never fails it.
WATCH_S = 0.3
EARLIEST = -2
# Records go straight to their segment, where a test can see them.
LAZY = {"flush.messages": "1000000"}


def run(broker: ChronikBroker, *arguments: str) -> subprocess.CompletedProcess:
    """A client command, as a script runs it."""
    return command(broker.bootstrap, *arguments, stdin=subprocess.DEVNULL, timeout_s=PATIENCE_S)


def config(broker: ChronikBroker, *arguments: str) -> Any:
    """What a `config` command prints as JSON. It must succeed."""
    return json_of(broker.bootstrap, "config", *arguments, stdin=subprocess.DEVNULL, timeout_s=PATIENCE_S)


def unique(kind: str) -> str:
    return f"{kind}-{uuid.uuid4().hex[:8]}"


class Lab:
    """What one test does to one broker or to a cluster. `undo` takes its settings and topics away."""

    def __init__(self, cluster: Cluster):
        self.cluster = cluster
        # The node that is asked unless another is named.
        self.node = cluster.nodes[0]
        # Keys by the name of the broker resource that they were set for.
        self.changed: dict[str, set[str]] = {}
        self._topics: list[str] = []
        self._peers: dict[int, Peer] = {}

    def ask(self, api: str, at: ChronikBroker | None = None, version: int | None = None, **body: Any) -> dict:
        """One request. It is sent again if a connection that was kept has ended."""
        at = at or self.node
        if at.port not in self._peers:
            self._peers[at.port] = Peer(at, EFFECT_S)
        peer = self._peers[at.port]
        request, version = Request(api, "", body), peer.served[api][-1] if version is None else version
        answer = peer.exchange(request, version)
        return peer.exchange(request, version) if answer is CLOSED else answer

    def set(self, values: dict[str, object], broker: str = "") -> None:
        """`config set` for one broker, or for all."""
        whose = ["--broker", broker] if broker else ["--broker-default"]
        self.changed.setdefault(broker, set()).update(values)
        config(self.node, "set", "--yes", *whose, *(f"{key}={value}" for key, value in values.items()))

    def turns(self, key: str, value: object, observe: Callable[[], object], before: object, after: object) -> None:
        """`observe` gives another result as soon as the change is answered."""
        assert observe() == before, f"before {key}={value}"
        self.set({key: value})
        assert observe() == after, f"after {key}={value}"

    def releases(self, key: str, value: object, happened: Callable[[], object], watch_s: float = WATCH_S) -> None:
        """Something does not happen before the change, and does after it."""
        watch = Deadline(watch_s)

        def is_over() -> bool:
            assert not happened(), f"it has happened without {key}={value}"
            return watch.expired()

        wait_until("the end of the watch", EFFECT_S, is_over)
        self.set({key: value})
        wait_until(f"the effect of {key}={value}", EFFECT_S, happened)

    def undo(self) -> None:
        for broker, keys in self.changed.items():
            removal = resource(BROKER, broker, configs=[change(key, None, DELETE) for key in keys])
            removed = lambda it=removal: self.ask("IncrementalAlterConfigs", resources=[it])["responses"][0]
            assert final_code(lambda removed=removed: removed()["errorCode"], EFFECT_S, UNDECIDED) == 0
        if self._topics:
            self.ask("DeleteTopics", topics=[{"name": name} for name in self._topics], timeoutMs=30_000)
        for peer in self._peers.values():
            peer.close()

    def create(self, configs: dict[str, str] | None = None, **more: Any) -> dict:
        """The answer to the creation of a topic with a new name."""
        pairs = [{"name": key, "value": value} for key, value in (configs or {}).items()]
        topic = {"name": unique("topic"), "numPartitions": -1, "replicationFactor": -1, "configs": pairs} | more
        self._topics.append(topic["name"])
        return self.ask("CreateTopics", topics=[topic], timeoutMs=30_000)["topics"][0]

    def topic(self, configs: dict[str, str] | None = None, on: list[list[Node]] | None = None) -> str:
        """A new topic. `on` has the replicas of each partition."""
        places = [{"partitionIndex": i, "brokerIds": [it.node_id for it in nodes]} for i, nodes in enumerate(on or [])]
        created = self.create(configs, assignments=places)
        assert created["errorCode"] == 0, created
        if on:
            self.cluster.wait_healed(created["name"])
        return created["name"]

    def produce(
        self,
        topic: str,
        *values: bytes,
        age_ms: int = 0,
        at: Node | None = None,
        partition: int = 0,
        acks: int = -1,
        transactional_id: str | None = None,
        **batch: Any,
    ) -> dict:
        """The answer to one batch."""
        records = Batch(values or (b"value",), first_timestamp=now_ms() - age_ms, **batch).encode()
        data = [{"name": topic, "partitionData": [{"index": partition, "records": records}]}]
        answer = self.ask(
            "Produce", at, 9, transactionalId=transactional_id, acks=acks, timeoutMs=30_000, topicData=data
        )
        return answer["responses"][0]["partitionResponses"][0]

    def write(self, topic: str, *values: bytes, **more: Any) -> int:
        """Appends one batch, and returns its offset."""
        answer = self.produce(topic, *values, **more)
        assert answer["errorCode"] == 0, answer
        return answer["baseOffset"]

    def fetch(self, topic: str, offset: int = 0, **more: Any) -> dict:
        """The answer to a Fetch of all that partition 0 has from the offset on."""
        partitions = [{"partition": 0, "fetchOffset": offset, "partitionMaxBytes": 1 << 30}]
        return self.ask("Fetch", version=11, topics=[{"topic": topic, "partitions": partitions}], **more)

    def read(self, topic: str, offset: int = 0) -> bytes:
        """The batches of one Fetch."""
        return self.fetch(topic, offset)["responses"][0]["partitions"][0]["records"]

    def start_of(self, topic: str, partition: int = 0, at: Node | None = None, place: int = EARLIEST) -> int:
        """The log start offset, or the offset of another special time."""
        topics = [{"name": topic, "partitions": [{"partitionIndex": partition, "timestamp": place}]}]
        return self.ask("ListOffsets", at, replicaId=-1, topics=topics)["topics"][0]["partitions"][0]["offset"]

    def files(self, topic: str, pattern: str) -> list:
        """Files of partition 0, in the order of their names."""
        return sorted((self.node.data_dir / "topics").glob(f"{topic}-0.*/{pattern}"))

    def partition(self, topic: str):
        """Leader, replicas and ISR of partition 0."""
        return partitions_of(self.node, topic)[0]

    def choose_nodes(self) -> tuple[Node, Node, Node]:
        """The controller, which is asked from now on, and the two others."""
        self.node = self.cluster.controller()
        return (self.node, *self.cluster.others(self.node))


@contextmanager
def paused(node: Node) -> Iterator[None]:
    stand_still(node)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)
