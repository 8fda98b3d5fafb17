"""What two answers differ in, without what differs between any two brokers."""

import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from kafka.errors import for_code

from differential.differences import MEANT
from differential.questions import Answers, Question
from support import batches
from support.exchange import Peer
from support.messages import NO_ID, Uuid

# Ids, addresses and sizes of this broker alone, and how a refusal is worded.
OWN = {
    "clusterId",
    "port",
    "host",
    "logDir",
    "totalBytes",
    "usableBytes",
    "producerId",
    "sessionId",
    "subscriptionId",
    "finalizedFeaturesEpoch",
}
# How many steps a group took: one for a change, or one more for what follows from it.
STEPS = {"memberEpoch", "groupEpoch", "assignmentEpoch"}
# The quorum counts records of the metadata, which every broker writes in its own way.
QUORUM = {"leaderEpoch", "highWatermark", "logEndOffset"}
LEADER_EPOCHS = {"leaderEpoch", "committedLeaderEpoch", "epoch", "coordinatorEpoch"}
# Sets of what has no name to be told apart by.
UNORDERED = {"resources", "acls", "matchingAcls", "abortedTransactions", "activeProducers"}
# Ranges of offsets. Where a broker parts equal neighbours means nothing.
RANGES = {"acquiredRecords", "stateBatches"}
WORDS = {"errorMessage", "batchIndexErrorMessage", "acknowledgeErrorMessage", "statusDetail"}
# How Kafka says in words that nothing is wrong.
NOTHING_WRONG = (None, "", "NONE")
# Where a log begins and ends, and what is aborted in it: no client reads that beside an error.
POSITIONS = {"highWatermark", "lastStableOffset", "logStartOffset", "abortedTransactions"}
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
ABSENT = "(absent)"
# Where Kafka gives no reason Chronik may.
IN_WORDS = "(words)"
KAFKA_UUID = re.compile(r"[\w-]{22}")
NOW_WITHIN_MS = 3_600_000
# By these, in this order, elements of an array are told apart.
KEYS = (
    ("apiKey",),
    ("name", "configName", "topicName", "topic", "groupId", "resourceName", "key", "transactionalId"),
    ("topicId", "memberId", "nodeId", "brokerId"),
    ("partitionIndex", "partition", "partitionId", "index"),
)


@dataclass(frozen=True)
class Line:
    """One field that the two brokers answered otherwise."""

    question: Question
    field: str
    kafka: str
    chronik: str

    @property
    def place(self) -> str:
        return f"{self.question}: {self.field}"

    def is_meant(self) -> bool:
        return any(one.explains(self.place, self.kafka) for one in MEANT)

    def __str__(self) -> str:
        return f"{self.place}\n    Kafka    {self.kafka}\n    Chronik  {self.chronik}"


def compare(kafka: Answers, chronik: Answers, scenario: str | None = None) -> Iterator[Line]:
    """The fields that differ, of one scenario or of all."""
    for question in kafka | chronik:
        if scenario in (None, question.scenario):
            for difference in differences(kafka.get(question, ABSENT), chronik.get(question, ABSENT)):
                yield Line(question, *difference)


def plain(value: Any, peer: Peer, api: str, name: str = "") -> Any:
    """The value without what is this broker's own."""
    if isinstance(value, dict):
        return {key: plain(one, peer, api, key) for key, one in value.items()}
    if isinstance(value, list):
        elements = [plain(one, peer, api, name) for one in (_merged(value) if name in RANGES else value)]
        is_set = name in UNORDERED or (api, name) == ("DescribeTransactions", "partitions")
        return sorted(elements, key=str) if is_set else elements
    if name in WORDS:
        return None if value in NOTHING_WRONG else IN_WORDS
    if name == "producerId" and value == 0:
        return "(own)"
    if name in OWN or name in STEPS or (api == "DescribeQuorum" and name in QUORUM):
        return value if value in (None, -1, 0) else "(own)"
    if isinstance(value, bytes):
        return plain(batches.describe(value), peer, api) if name == "records" else value.hex()
    if name in LEADER_EPOCHS and value >= 0 and api != "StreamsGroupDescribe":
        # The answers about share groups have 0 where there is no epoch.
        begun = min(max(value, peer.first_epoch), peer.new_epoch)
        return value if value == 0 and "Share" in api else value - begun
    if isinstance(value, str):
        return "(uuid)" if name == "memberId" and KAFKA_UUID.fullmatch(value) else _plain_text(value, peer)
    return "(now)" if value is not None and abs(value - time.time() * 1_000) < NOW_WITHIN_MS else value


def _merged(ranges: list[dict[str, int]]) -> list[dict[str, int]]:
    merged: list[dict[str, int]] = []
    for one in ranges:
        if merged and one == merged[-1] | {
            "firstOffset": merged[-1]["lastOffset"] + 1,
            "lastOffset": one["lastOffset"],
        }:
            one = one | {"firstOffset": merged.pop()["firstOffset"]}
        merged.append(one)
    return merged


def _plain_text(value: str, peer: Peer) -> str:
    if isinstance(value, Uuid):
        return value if value == NO_ID else f"(id of {peer.ids.get(value, 'something')})"
    return UUID.sub("(uuid)", value)


def differences(kafka: Any, chronik: Any, path: str = "") -> Iterator[tuple[str, str, str]]:
    """The way to each differing field, and both values."""
    if isinstance(kafka, dict) and isinstance(chronik, dict):
        for key in _worth_comparing(kafka, chronik):
            inner = f"{path}.{key}" if path else key
            yield from differences(kafka.get(key, ABSENT), chronik.get(key, ABSENT), inner)
    elif isinstance(kafka, list) and isinstance(chronik, list):
        ours, theirs = _by_key(chronik), _by_key(kafka)
        for key in theirs | ours:
            yield from differences(theirs.get(key, ABSENT), ours.get(key, ABSENT), f"{path}[{key}]")
    elif kafka != chronik and not (kafka is None and chronik == IN_WORDS):
        yield path, _shown(kafka, path), _shown(chronik, path)


def _worth_comparing(kafka: dict[str, Any], chronik: dict[str, Any]) -> Iterable[str]:
    """The fields of a struct; of a refusal that the other does not make, the code alone."""
    both = kafka | chronik
    for code in ("connection", "errorCode"):
        if code in both and kafka.get(code) != chronik.get(code):
            return [code]
    return both.keys() - POSITIONS if both.get("errorCode") else both


def _by_key(elements: list) -> dict[str, Any]:
    """The elements by what names them, or by their place. The order of those with names means nothing."""
    found: dict[str, Any] = {}
    for place, element in enumerate(elements):
        label = _label(element) or str(place)
        while label in found:
            label += "'"
        found[label] = element
    return found


def _label(element: Any) -> str:
    if not isinstance(element, dict):
        return ""
    for names in KEYS:
        for name in names:
            if element.get(name) is not None:
                return str(element[name]) or "no name"
    return ""


def _shown(value: Any, path: str) -> str:
    if path.lower().endswith("errorcode") and isinstance(value, int):
        return f"{value} {for_code(value).__name__}"
    text = str(value)
    return text if len(text) < 200 else f"{text[:200]}..."
