"""Transactions: both protocols in every version, with producers that are right, late, fenced or confused."""

from dataclasses import replace

from differential.scenarios import consumer_groups, groups
from differential.scenarios.groups import committed
from differential.scenarios.records import LATEST, MAX_TIMESTAMP, config, delete_records, producers, topic
from differential.scenarios.transacting import (
    EARLY,
    FIRST,
    SECOND,
    UNKNOWN_PRODUCER,
    Dialect,
    Writer,
    read_committed,
    stable_commit,
    stable_offset,
)
from support.batches import FIRST_TIMESTAMP, TRANSACTIONAL, Batch
from support.exchange import Kept, LeaderEpoch, Request, Step
from support.requests import NEVER_USED, ask, create, delete, fetch, offsets_at, produce

TOPIC, GROUP = "~t", "~group"
# The records are old and the markers new, which would close a segment, and a Fetch ends with its segment.
CREATE = create("a topic", topic(TOPIC, 2, [config("segment.ms", str(2**62))]))
UPGRADE, DOWNGRADE = 1, 2
OTHER = {"producer": Kept("other producer"), "epoch": Kept("other epoch")}


def commit_and_abort(dialect: Dialect) -> list[Step]:
    first = Writer(dialect, "~x")
    second = first.next()
    third = second.next()
    # Under the second protocol each transaction has a new epoch, and so begins with sequence 0.
    step = 2 - dialect.protocol
    return [
        CREATE,
        first.init("a new id"),
        first.describe("a new id"),
        *first.write("the first batch", TOPIC),
        first.produce("the first again", TOPIC),
        first.produce("the second batch", TOPIC, 2),
        first.produce("a sequence too far", TOPIC, 9),
        *first.write("another partition", TOPIC, partition=1),
        first.describe("an open transaction"),
        producers("an open transaction", TOPIC, 0, 1),
        read_committed("an open transaction", TOPIC),
        fetch("an open transaction, uncommitted", TOPIC),
        stable_offset("an open transaction", TOPIC),
        offsets_at("an open transaction, uncommitted", TOPIC, LATEST),
        *first.finish("a commit", True),
        first.end("the commit again", True),
        first.end("an abort after the commit", False),
        producers("after a commit", TOPIC, 0, 1),
        read_committed("after a commit", TOPIC),
        read_committed("after a commit, the other partition", TOPIC, partition=1),
        first.produce("after the end", TOPIC, 4),
        *second.write("the second transaction", TOPIC, 4 * step),
        *second.finish("an abort", False),
        second.end("the abort again", False),
        second.end("a commit after the abort", True),
        read_committed("after an abort", TOPIC),
        stable_offset("after an abort", TOPIC),
        *third.write("the third transaction", TOPIC, 6 * step),
        second.end("the abort again, while the next is open", False),
        third.reaches("after a late EndTxn", "CompleteAbort" if dialect.protocol == 1 else "Ongoing"),
        *third.finish("the last", False),
    ]


def without_records(dialect: Dialect) -> list[Step]:
    first = Writer(dialect, "~x")
    second, other = first.next(), Writer(dialect, "~other", **OTHER)
    return [
        CREATE,
        first.init("a new id"),
        first.end("a commit before the beginning", True),
        first.add("no partitions", TOPIC),
        first.add("a partition", TOPIC, 0),
        first.add("the partition again", TOPIC, 0),
        *first.finish("a commit of nothing", True),
        read_committed("a marker alone", TOPIC),
        second.add_group("a group", GROUP),
        *second.finish("a commit of no offsets", True),
        committed("no offsets", GROUP, TOPIC, 0),
        other.init("another id"),
        other.end("an abort before the beginning", False),
        other.reaches("after an abort of nothing", "Empty" if dialect.protocol == 1 else "CompleteAbort"),
    ]


def refused(about: str, writer: Writer, sequence: int) -> list[Request]:
    """Every request of a producer that may no longer write, or never could."""
    return [
        writer.add(about, TOPIC, 0),
        writer.add_group(about, GROUP),
        writer.produce(about, TOPIC, sequence),
        writer.produce(f"{about}, to a new partition", TOPIC, partition=1),
        writer.offsets(about, GROUP, TOPIC, 5),
        writer.end(f"{about}, a commit", True),
    ]


def fenced(dialect: Dialect) -> list[Step]:
    older = Writer(dialect, "~x")
    newer = replace(older, epoch=Kept("newer epoch"))
    return [
        CREATE,
        older.init("the older"),
        *older.write("the older", TOPIC),
        newer.try_init("the newer, while a transaction is open"),
        newer.reaches("after the fence", "CompleteAbort"),
        newer.init("the newer"),
        *refused("fenced", older, 2),
        older.end("fenced, an abort", False),
        *newer.write("the newer", TOPIC),
        older.end("fenced, while the newer writes", True),
        *newer.finish("the newer", True),
        read_committed("what is left", TOPIC),
        producers("after the fence", TOPIC, 0, 1),
    ]


def timed_out(dialect: Dialect) -> list[Step]:
    late = Writer(dialect, "~x")
    return [
        CREATE,
        late.init("with little time", timeout_ms=1),
        late.add("in time", TOPIC, 0),
        late.reaches("after the timeout", "CompleteAbort"),
        read_committed("a marker alone", TOPIC),
        *refused("too late", late, 0),
        late.end("too late, an abort", False),
        late.resume("after the timeout"),
    ]


def wrong_ids(dialect: Dialect) -> list[Step]:
    right = Writer(dialect, "~x")
    return [
        CREATE,
        right.init("a new id"),
        *refused("an unknown transactional id", replace(right, name="~nobody"), 0),
        *refused("an empty transactional id", replace(right, name=""), 0),
        *refused("a wrong producer id", replace(right, producer=UNKNOWN_PRODUCER), 0),
        *refused("a future epoch", right.later(5), 0),
        right.add("a topic that is not there", NEVER_USED, 0),
        right.add("a partition that is not there beside one that is", TOPIC, 0, 9),
        right.add("a negative partition", TOPIC, -1),
        right.produce("a partition that is not there", TOPIC, partition=9),
        replace(right, name=None).produce("no transactional id", TOPIC),
        right.describe("after all refusals"),
        fetch("nothing was written", TOPIC),
        right.produce("a first batch that does not begin at zero", TOPIC, 7, partition=1),
        *right.write("the first batch", TOPIC),
        right.produce("a batch outside the open transaction", TOPIC, 2, attributes=0),
        *right.finish("the end", False),
    ]


def offsets(dialect: Dialect) -> list[Step]:
    first = Writer(dialect, "~x")
    second = first.next()
    third = second.next()
    unannounced = [first.offsets("a group that was not added", GROUP, TOPIC, 5)] if dialect.protocol == 1 else []
    return [
        CREATE,
        first.init("a new id"),
        *unannounced,
        *first.send_offsets("the first", GROUP, TOPIC, 5, text="five"),
        first.offsets("of a topic that is not there", GROUP, NEVER_USED, 5),
        first.offsets("of a partition that is not there", GROUP, TOPIC, 5, partition=9),
        first.offsets("with too much text", GROUP, TOPIC, 5, partition=1, text="x" * 5_000),
        committed("pending", GROUP, TOPIC, 0, 1),
        stable_commit("pending, for one who waits", GROUP, TOPIC, 0, 1),
        *first.finish("a commit", True),
        stable_commit("committed", GROUP, TOPIC, 0, 1),
        *second.send_offsets("the second", GROUP, TOPIC, 7),
        committed("the one before the pending", GROUP, TOPIC, 0),
        stable_commit("all, for one who waits", GROUP, None),
        *second.finish("an abort", False),
        stable_commit("aborted", GROUP, TOPIC, 0),
        second.offsets("after the end", GROUP, TOPIC, 8),
        *third.send_offsets("the third", GROUP, TOPIC, 9),
        groups.commit("beside a pending offset", GROUP, TOPIC, 6),
        *third.finish("a commit after a plain one", True),
        stable_commit("the later of both", GROUP, TOPIC, 0),
    ]


def members(dialect: Dialect) -> list[Step]:
    writer = Writer(dialect, "~x")

    def commits(group: str, member: Kept | str, generation: Kept) -> list[Request]:
        def commit(about: str, **more: object) -> Request:
            return writer.offsets(f"{group[1:]}, {about}", group, TOPIC, 5, **more)

        return [
            *writer.send_offsets(f"{group[1:]}, without a member", group, TOPIC, 4),
            commit("by the member", memberId=member, generationIdOrMemberEpoch=generation),
            commit("of an old generation", memberId=member, generationIdOrMemberEpoch=0),
            commit("of a future generation", memberId=member, generationIdOrMemberEpoch=99),
            commit("by a stranger", memberId="stranger", generationIdOrMemberEpoch=generation),
            commit(
                "of an unknown instance",
                memberId=member,
                generationIdOrMemberEpoch=generation,
                groupInstanceId="~instance",
            ),
        ]

    subscription = consumer_groups.ALL | {"subscribedTopicNames": [TOPIC]}
    return [
        CREATE,
        writer.init("a new id"),
        *groups.joined("~classic", "first"),
        groups.sync("its assignment", "~classic", groups.FIRST, groups.GENERATION),
        *commits("~classic", groups.FIRST, groups.GENERATION),
        consumer_groups.beat("joins", "~consumer", "first", 0, {"member epoch": ("memberEpoch",)}, **subscription),
        *commits("~consumer", "first", Kept("member epoch")),
        *writer.send_offsets(
            "a member of no group", "~nobody", TOPIC, 5, memberId="stranger", generationIdOrMemberEpoch=1
        ),
        *writer.finish("a commit", True),
        stable_commit("of the classic group", "~classic", TOPIC, 0),
        stable_commit("of the consumer group", "~consumer", TOPIC, 0),
    ]


def reading() -> list[Step]:
    """Offsets 0 to 1 are plain, 2 to 3 and 6 to 7 aborted at 8, and 4 to 5 committed at 9."""
    aborted, open_one = Writer(FIRST, "~aborted"), Writer(SECOND, "~open", **OTHER)
    later = FIRST_TIMESTAMP + 1_000
    return [
        CREATE,
        aborted.init("one"),
        open_one.init("another"),
        produce("plain", TOPIC, Batch()),
        *aborted.write("one", TOPIC),
        *open_one.write("another", TOPIC, first_timestamp=later),
        aborted.produce("one goes on", TOPIC, 2),
        read_committed("up to two open transactions", TOPIC),
        *aborted.finish("one", False),
        read_committed("up to the open transaction", TOPIC),
        read_committed("at the last stable offset", TOPIC, 4),
        read_committed("behind the last stable offset", TOPIC, 6),
        read_committed("behind the end", TOPIC, 10),
        stable_offset("the end", TOPIC),
        stable_offset("a stable time", TOPIC, FIRST_TIMESTAMP),
        stable_offset("a time in the open transaction", TOPIC, later),
        replace(stable_offset("the largest time", TOPIC, MAX_TIMESTAMP), since=7),
        *open_one.finish("another", True),
        read_committed("all", TOPIC),
        fetch("all, uncommitted", TOPIC),
        read_committed("from within the aborted transaction", TOPIC, 7),
        read_committed("from the marker of the abort", TOPIC, 8),
        read_committed("behind the marker of the abort", TOPIC, 9),
        delete_records("the beginning of the aborted transaction", TOPIC, 6),
        read_committed("what is left of it", TOPIC, 6),
    ]


def epochs() -> list[Step]:
    writer = Writer(FIRST, "~x")
    return [
        CREATE,
        writer.try_init("no timeout", 0),
        writer.try_init("a negative timeout", -1),
        writer.try_init("too long a timeout", 2_000_000_000),
        writer.try_init("an id without an epoch", producerId=3),
        writer.try_init("an epoch without an id", producerEpoch=3),
        writer.init("a new id"),
        writer.init("the next producer"),
        writer.resume("the next epoch"),
        writer.resume("the next epoch again"),
        writer.later(-1).resume("an epoch from before"),
        writer.later(5).resume("a future epoch"),
        replace(writer, producer=UNKNOWN_PRODUCER).resume("a wrong producer id"),
        replace(writer, name="~forgotten", producer=UNKNOWN_PRODUCER).resume("an unknown transactional id"),
        *writer.later(1).write("with the next epoch", TOPIC),
        writer.later(1).resume("while a transaction is open"),
        writer.reaches("after that", "CompleteAbort"),
        writer.later(1).resume("once it is aborted"),
    ]


def markers() -> list[Step]:
    first, second = Writer(FIRST, "~x"), Writer(SECOND, "~other", **OTHER)
    now = {"coordinatorEpoch": LeaderEpoch(is_first=True)}
    of_second = lambda about, writer: replace(writer.marker(about, TOPIC, 1, transactionVersion=2, **now), since=2)
    return [
        CREATE,
        first.init("a new id"),
        first.init("the next producer"),
        *first.write("the first batch", TOPIC),
        first.later(-1).marker("of an old producer", TOPIC, 0, **now),
        first.marker("a topic that is not there", NEVER_USED, 0, **now),
        first.marker("a partition that is not there", TOPIC, 9, **now),
        first.marker("an abort by an administrator", TOPIC, 0, **now),
        first.marker("the abort again", TOPIC, 0, **now),
        first.marker("of an old coordinator", TOPIC, 0, coordinatorEpoch=LeaderEpoch(-1, is_first=True)),
        read_committed("after the abort", TOPIC),
        second.init("another id"),
        *second.write("of the second protocol", TOPIC, partition=1),
        of_second("without a new epoch", second),
        of_second("with a new epoch", second.next()),
        of_second("with the new epoch again", second.next()),
        read_committed("of the second protocol", TOPIC, partition=1),
        producers("after the markers", TOPIC, 0, 1),
    ]


def questions() -> list[Step]:
    writer = Writer(FIRST, "~x")

    def asked(about: str, *transactions: dict) -> Request:
        return Request("AddPartitionsToTxn", about, {"transactions": list(transactions)}, among=(5, 4, 4))

    return [
        CREATE,
        writer.init("a new id"),
        asked("before the beginning", writer.question(TOPIC, 0, verify=True)),
        asked("to add a partition", writer.question(TOPIC, 0, verify=False)),
        asked("one that was added and one that was not", writer.question(TOPIC, 0, 1, verify=True)),
        asked("a future epoch", writer.later(1).question(TOPIC, 0, verify=True)),
        asked("a topic that is not there", writer.question(NEVER_USED, 0, verify=False)),
        asked(
            "two transactions",
            writer.question(TOPIC, 0, verify=True),
            replace(writer, name="~nobody").question(TOPIC, 0, verify=True),
        ),
        writer.describe("after the questions"),
        delete("the topic of an open transaction", TOPIC),
        *writer.finish("a commit without its topic", True),
    ]


def listing() -> list[Step]:
    open_one, empty = Writer(FIRST, "~open"), Writer(FIRST, "~empty", **OTHER)
    both = [open_one.producer, empty.producer]
    listed = lambda about, **filters: ask("ListTransactions", about, **{"producerIdFilters": both} | filters)
    return [
        CREATE,
        groups.find("of a transaction", "~open", kind=1),
        groups.find("of a transaction without a name", "", kind=1),
        open_one.init("one"),
        empty.init("another"),
        open_one.add("two partitions", TOPIC, 0, 1),
        listed("of two producers"),
        listed("of one state", stateFilters=["Ongoing"]),
        listed("of an unknown state", stateFilters=["Sleeping"]),
        listed("of an unknown and a known state", stateFilters=["Sleeping", "Empty"]),
        listed("of an unknown producer", producerIdFilters=[UNKNOWN_PRODUCER]),
        listed("open for an hour", durationFilter=3_600_000, stateFilters=["Ongoing"]),
        listed("by a pattern", transactionalIdPattern="~o.*"),
        listed("by a pattern of a part", transactionalIdPattern="open"),
        listed("by a pattern that is none", transactionalIdPattern="("),
        ask("DescribeTransactions", "several", transactionalIds=["~open", "~empty", "~nobody", ""]),
        ask("DescribeTransactions", "none", transactionalIds=[]),
        produce("a plain batch with a transactional id", TOPIC, Batch(), transactionalId="~nobody"),
        produce("a transactional batch without a producer", TOPIC, Batch(attributes=TRANSACTIONAL)),
        *open_one.finish("the end", False),
    ]


def feature() -> list[Step]:
    def update(about: str, level: int, kind: int = UPGRADE, name: str = "transaction.version", **more) -> Request:
        wanted = {"feature": name, "maxVersionLevel": level, "upgradeType": kind, "allowDowngrade": kind != UPGRADE}
        return replace(ask("UpdateFeatures", about, featureUpdates=[wanted], **more), since=int(bool(more)))

    older, newer = Writer(FIRST, "~x"), Writer(FIRST, "~x", epoch=Kept("newer epoch"))
    return [
        CREATE,
        update("to the present level", 2),
        update("to a level that there is not", 3),
        update("to a negative level", -1, DOWNGRADE),
        update("down, as an upgrade", 1),
        update("of an unknown feature", 1, name="teleport.version"),
        update("down, only to validate", 1, DOWNGRADE, validateOnly=True),
        update("down", 1, DOWNGRADE),
        older.init("at level 1"),
        *older.write("at level 1", TOPIC),
        newer.init("the newer, at level 1"),
        *newer.write("the newer, at level 1", TOPIC),
        update("up", 2),
        *newer.finish("at level 2", True),
        read_committed("of both", TOPIC),
    ]


DIALECTS = {"early versions": EARLY, "first protocol": FIRST, "second protocol": SECOND}
SCENARIOS = {
    f"{story.__name__.replace('_', ' ')}, {name}": story(dialect)
    for story in (commit_and_abort, without_records, fenced, timed_out, wrong_ids, offsets, members)
    for name, dialect in DIALECTS.items()
    # Those versions name no member.
    if (story, dialect) != (members, EARLY)
} | {story.__name__: story() for story in (reading, epochs, markers, questions, listing, feature)}
