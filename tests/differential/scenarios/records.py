"""Records: written well and badly, read, found by time, deleted; and what producers are told of themselves."""

from dataclasses import replace

from support import requests
from support.batches import APPEND_TIME, CONTROL, FIRST_TIMESTAMP, Batch
from support.exchange import Kept, LeaderEpoch, Request, TopicId
from support.requests import NEVER_USED, ask, create, fetch, offsets_at, produce

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED = -1, -2, -3, -4, -5
PLAIN = Batch()


def config(name: str, value: str) -> dict:
    return {"name": name, "value": value}


def delete_records(about: str, name: str, offset: int, partition: int = 0) -> Request:
    wanted = [{"partitionIndex": partition, "offset": offset}]
    return ask("DeleteRecords", about, topics=[{"name": name, "partitions": wanted}], timeoutMs=10_000)


def epoch_end(about: str, name: str, epoch: LeaderEpoch | int, partition: int = 0, **more) -> Request:
    wanted = [{"partition": partition, "leaderEpoch": epoch, **more}]
    return ask("OffsetForLeaderEpoch", about, replicaId=-1, topics=[{"topic": name, "partitions": wanted}])


def producers(about: str, name: str, *partitions: int) -> Request:
    return ask("DescribeProducers", about, topics=[{"name": name, "partitionIndexes": list(partitions)}])


def log_dirs(about: str, topics: list[dict] | None) -> Request:
    return ask("DescribeLogDirs", about, topics=topics)


def numbered(sequence: int, epoch: int = 0, **more) -> Request:
    """Two records of an idempotent producer; the id is filled in when it is known."""
    return Batch(producer_id=4_000_000, producer_epoch=epoch, base_sequence=sequence, **more)


def topic(name: str, partitions: int = 1, configs: list[dict] | None = None) -> dict:
    """A topic without retention. The records are old, and a check of retention could come between any two requests."""
    return requests.topic(name, partitions, configs=[config("retention.ms", "-1"), *(configs or [])])


SCENARIOS = {
    "produce": [
        create("a topic", topic("~written", 2)),
        create("a topic for what only Kafka takes", topic("~odd")),
        produce("two records", "~written", PLAIN),
        produce("two more, compressed", "~written", replace(PLAIN, compressed=True)),
        produce("to a leader alone", "~written", PLAIN, acks=1),
        produce("with acks of two", "~written", PLAIN, acks=2),
        produce("with acks of minus two", "~written", PLAIN, acks=-2),
        produce("to a partition that is not there", "~written", PLAIN, partition=9),
        produce("to a negative partition", "~written", PLAIN, partition=-1),
        produce("to a topic that is not there", NEVER_USED, PLAIN),
        produce("to an illegal name", "~a b", PLAIN),
        produce("no topic name", "", PLAIN),
        produce("two batches at once", "~written", PLAIN, PLAIN),
        produce("nothing", "~written", b""),
        produce("half a batch", "~written", PLAIN.encode()[:-3]),
        produce("bytes behind the batch", "~odd", PLAIN, b"\0\0\0"),
        produce("a wrong checksum", "~written", replace(PLAIN, checksum=7)),
        produce("magic 1", "~written", replace(PLAIN, magic=1)),
        produce("magic 9", "~written", replace(PLAIN, magic=9)),
        produce("a base offset that is not zero", "~written", replace(PLAIN, base_offset=100)),
        produce("fewer records than it says", "~written", replace(PLAIN, count=3, last_offset_delta=2)),
        produce("more records than it says", "~written", replace(PLAIN, count=1, last_offset_delta=0)),
        produce("a negative count", "~written", replace(PLAIN, count=-1)),
        produce("a last offset that does not fit", "~written", replace(PLAIN, last_offset_delta=5)),
        produce("records that are no records", "~written", replace(PLAIN, payload=b"\x7f" * 20)),
        produce("compressed records that are none", "~written", replace(PLAIN, payload=b"\x7f" * 20, attributes=1)),
        produce("an unknown codec", "~written", replace(PLAIN, attributes=7)),
        produce("a control batch", "~written", replace(PLAIN, attributes=CONTROL)),
        produce("stamped with append time", "~odd", replace(PLAIN, attributes=APPEND_TIME)),
        produce("from before 1970", "~written", replace(PLAIN, first_timestamp=-5)),
        produce("without a time", "~written", replace(PLAIN, first_timestamp=-1, max_timestamp=-1)),
        produce("from a far future", "~written", replace(PLAIN, first_timestamp=FIRST_TIMESTAMP * 3)),
        produce("a largest time that is wrong", "~written", replace(PLAIN, max_timestamp=5)),
        produce(
            "a largest time that is wrong, compressed", "~written", replace(PLAIN, max_timestamp=5, compressed=True)
        ),
        produce("no records in the batch", "~written", replace(PLAIN, values=())),
        produce("more than a batch may have", "~written", replace(PLAIN, values=(b"x" * 1_100_000,))),
        ask("Produce", "no topics", acks=-1, timeoutMs=10_000, topicData=[]),
        fetch("all that was written", "~written"),
        fetch("all of the other partition", "~written", partition=1),
        offsets_at("where it ends", "~written", LATEST),
        ask(
            "Produce",
            "one partition twice",
            acks=-1,
            timeoutMs=10_000,
            topicData=[
                {
                    "name": "~written",
                    "topicId": TopicId("~written"),
                    "partitionData": [{"index": 1, "records": PLAIN.encode()}] * 2,
                }
            ],
        ),
    ],
    "offsets that do not count up": [
        create("a topic", topic("~counted")),
        produce("offsets with a gap", "~counted", replace(PLAIN, offsets=(0, 2))),
        produce("one offset twice", "~counted", replace(PLAIN, offsets=(0, 0))),
    ],
    "compacted": [
        create("a compacted topic", topic("~compacted", configs=[config("cleanup.policy", "compact")])),
        produce("with keys", "~compacted", replace(PLAIN, keys=(b"a", b"b"))),
        produce("without keys", "~compacted", PLAIN),
        produce("one key missing", "~compacted", replace(PLAIN, keys=(b"a", None))),
        produce("without keys, compressed", "~compacted", replace(PLAIN, compressed=True)),
        fetch("what was taken", "~compacted"),
    ],
    "limits of a topic": [
        create(
            "a topic with limits",
            topic(
                "~limits",
                configs=[config("max.message.bytes", "200"), config("message.timestamp.before.max.ms", "1000")],
            ),
        ),
        produce("too old", "~limits", PLAIN),
        produce("too large", "~limits", replace(PLAIN, values=(b"x" * 300,))),
        produce("too old and compressed", "~limits", replace(PLAIN, compressed=True)),
        fetch("nothing", "~limits"),
    ],
    "idempotent": [
        create("a topic", topic("~once", 2)),
        produce("the first", "~once", numbered(0)),
        produce("the first again", "~once", numbered(0)),
        produce("the next", "~once", numbered(2)),
        produce("one too far", "~once", numbered(9)),
        produce("one from before", "~once", numbered(1)),
        produce("a negative sequence", "~once", numbered(-1)),
        produce("a new epoch", "~once", numbered(0, 1)),
        produce("the old epoch", "~once", numbered(4)),
        produce("a new epoch that does not begin at zero", "~once", numbered(5, 2)),
        produce("an unknown producer in the middle", "~once", numbered(7), partition=1),
        produce("a negative epoch", "~once", numbered(0, -1), partition=1),
        producers("of both", "~once", 0, 1),
        producers("of a partition that is not there", "~once", 9),
        producers("of a topic that is not there", "~nobody", 0),
        producers("of an illegal name", "~a b", 0),
        ask("InitProducerId", "a new one", transactionalId=None, transactionTimeoutMs=60_000),
        ask("InitProducerId", "a negative timeout", transactionalId=None, transactionTimeoutMs=-1),
        ask("InitProducerId", "an epoch without an id", transactionalId=None, producerEpoch=3),
        ask("InitProducerId", "an id without an epoch", transactionalId=None, producerId=3),
        ask("InitProducerId", "an id and an epoch", transactionalId=None, producerId=3, producerEpoch=3),
        ask("InitProducerId", "an empty transactional id", transactionalId="", transactionTimeoutMs=60_000),
    ],
    "fetch": [
        create("a topic", topic("~read", 2)),
        produce("two records", "~read", PLAIN),
        produce("two more", "~read", PLAIN),
        fetch("all", "~read"),
        fetch("the second batch", "~read", 2),
        fetch("from within a batch", "~read", 1),
        fetch("at the end", "~read", 4),
        fetch("behind the end", "~read", 5),
        fetch("before the beginning", "~read", -1),
        fetch("a partition that is not there", "~read", partition=9),
        fetch("a negative partition", "~read", partition=-1),
        fetch("a topic that is not there", NEVER_USED),
        fetch("an illegal name", "~a b"),
        fetch("one byte", "~read", maxBytes=1),
        fetch("minus one byte", "~read", maxBytes=-1),
        fetch("committed records alone", "~read", isolationLevel=1),
        fetch("an unknown isolation level", "~read", isolationLevel=7),
        fetch("with the right epoch", "~read", currentLeaderEpoch=LeaderEpoch()),
        fetch("with a future epoch", "~read", currentLeaderEpoch=LeaderEpoch(7)),
        fetch("a session that is not there", "~read", sessionId=77, sessionEpoch=3),
        fetch("a session that begins with an id", "~read", sessionId=77, sessionEpoch=0),
        fetch("a wrong cluster", "~read", clusterId="no such cluster"),
        ask("Fetch", "nothing", maxWaitMs=0, minBytes=0, topics=[]),
        Request(
            "Fetch",
            "a session",
            fetch("", "~read", sessionEpoch=0).body,
            keep={"session": ("sessionId",)},
        ),
        ask("Fetch", "what is new in the session", sessionId=Kept("session"), sessionEpoch=1, topics=[]),
        ask("Fetch", "the same epoch of the session again", sessionId=Kept("session"), sessionEpoch=1, topics=[]),
        ask("Fetch", "the end of the session", sessionId=Kept("session"), sessionEpoch=-1, topics=[]),
        ask("Fetch", "the session after its end", sessionId=Kept("session"), sessionEpoch=2, topics=[]),
    ],
    "followers": [
        create("a topic", topic("~followed")),
        produce("two records", "~followed", PLAIN),
        produce("two more", "~followed", PLAIN),
        fetch(
            "after an epoch that never was",
            "~followed",
            4,
            lastFetchedEpoch=LeaderEpoch(7),
            currentLeaderEpoch=LeaderEpoch(),
        ),
        fetch(
            "after a known epoch, too far",
            "~followed",
            9,
            lastFetchedEpoch=LeaderEpoch(),
            currentLeaderEpoch=LeaderEpoch(),
        ),
        fetch("as a follower that is none", "~followed", replicaId=9, replicaState={"replicaId": 9, "replicaEpoch": 1}),
    ],
    "offsets": [
        create("a topic", topic("~timed", 2)),
        produce("two records", "~timed", PLAIN),
        produce("two later ones", "~timed", replace(PLAIN, first_timestamp=FIRST_TIMESTAMP + 1_000)),
        offsets_at("the end", "~timed", LATEST),
        offsets_at("the beginning", "~timed", EARLIEST),
        offsets_at("the largest time", "~timed", MAX_TIMESTAMP),
        offsets_at("the beginning here", "~timed", EARLIEST_LOCAL),
        offsets_at("the end of what is tiered", "~timed", LATEST_TIERED),
        offsets_at("the earliest that waits to be tiered", "~timed", -6),
        offsets_at("an unknown special time", "~timed", -7),
        offsets_at("the first time", "~timed", FIRST_TIMESTAMP),
        offsets_at("a time between", "~timed", FIRST_TIMESTAMP + 500),
        offsets_at("a time of a later record", "~timed", FIRST_TIMESTAMP + 1_001),
        offsets_at("a time behind all", "~timed", FIRST_TIMESTAMP + 9_999),
        offsets_at("the end of nothing", "~timed", LATEST, partition=1),
        offsets_at("the largest time of nothing", "~timed", MAX_TIMESTAMP, partition=1),
        offsets_at("a time in nothing", "~timed", 5, partition=1),
        offsets_at("one partition twice", "~timed", LATEST, EARLIEST),
        offsets_at("a partition that is not there", "~timed", LATEST, partition=9),
        offsets_at("a topic that is not there", "~nobody", LATEST),
        offsets_at("an illegal name", "~a b", LATEST),
        offsets_at("with a future epoch", "~timed", LATEST, currentLeaderEpoch=LeaderEpoch(7)),
        offsets_at("with the right epoch", "~timed", LATEST, currentLeaderEpoch=LeaderEpoch()),
        ask("ListOffsets", "of nothing", replicaId=-1, topics=[], timeoutMs=1_000),
        epoch_end("of the first epoch", "~timed", LeaderEpoch()),
        epoch_end("of a future epoch", "~timed", LeaderEpoch(7)),
        epoch_end("of an undefined epoch", "~timed", -1),
        epoch_end("with a stale view", "~timed", LeaderEpoch(), currentLeaderEpoch=LeaderEpoch(7)),
        epoch_end("with the right view", "~timed", LeaderEpoch(), currentLeaderEpoch=LeaderEpoch()),
        epoch_end("of nothing", "~timed", LeaderEpoch(), partition=1),
        epoch_end("of a partition that is not there", "~timed", LeaderEpoch(), partition=9),
        epoch_end("of a topic that is not there", "~nobody", LeaderEpoch()),
        delete_records("the first", "~timed", 1),
        delete_records("what is gone already", "~timed", 0),
        delete_records("more than there is", "~timed", 9),
        delete_records("minus two", "~timed", -2),
        delete_records("of a partition that is not there", "~timed", 0, partition=9),
        delete_records("of a topic that is not there", "~nobody", 0),
        fetch("what was deleted", "~timed"),
        fetch("what is left", "~timed", 1),
        offsets_at("the new beginning", "~timed", EARLIEST),
        offsets_at("a time that was deleted", "~timed", FIRST_TIMESTAMP),
        delete_records("everything", "~timed", -1),
        offsets_at("the largest time of what is gone", "~timed", MAX_TIMESTAMP),
        offsets_at("a time in what is gone", "~timed", FIRST_TIMESTAMP),
        fetch("at the new beginning", "~timed", 4),
        delete_records("of an internal topic", "__consumer_offsets", 0),
    ],
    "directories": [
        create("a topic", topic("~stored", 2)),
        produce("two records", "~stored", PLAIN),
        log_dirs("one partition", [{"topic": "~stored", "partitions": [0]}]),
        log_dirs("both partitions", [{"topic": "~stored", "partitions": [0, 1]}]),
        log_dirs("no partitions", [{"topic": "~stored", "partitions": []}]),
        log_dirs("a partition that is not there", [{"topic": "~stored", "partitions": [9]}]),
        log_dirs("a topic that is not there", [{"topic": "~nobody", "partitions": [0]}]),
        log_dirs("no topics", []),
    ],
}
