"""Topics: created, described, grown, reassigned and deleted."""

from support.exchange import Request, TopicId
from support.requests import NEVER_USED, ask, create, delete, topic

# The version of Metadata that can ask without making what is not there.
MAKES_NONE_SINCE = 4
# And the one that finds topics by id.
TOPIC_IDS_SINCE = 12


def config(name: str | None, value: str | None) -> dict:
    return {"name": name, "value": value}


def assigned(partition: int, *brokers: int) -> dict:
    return {"partitionIndex": partition, "brokerIds": list(brokers)}


def metadata(about: str, *names: str, since: int = 0, **more) -> Request:
    """Makes no topics in versions that can say so."""
    body = {"topics": [{"name": name} for name in names], "allowAutoTopicCreation": False}
    return Request("Metadata", about, body | more, since=since)


def by_id(about: str, name: str) -> Request:
    wanted = [{"name": None, "topicId": TopicId(name)}]
    return Request("Metadata", about, {"topics": wanted}, since=TOPIC_IDS_SINCE)


def grow(about: str, name: str, count: int, assignments: list | None = None, **more) -> Request:
    wanted = {"name": name, "count": count, "assignments": assignments}
    return ask("CreatePartitions", about, topics=[wanted], timeoutMs=10_000, **more)


def reassign(about: str, name: str, partition: int, replicas: list[int] | None) -> Request:
    wanted = {"name": name, "partitions": [{"partitionIndex": partition, "replicas": replicas}]}
    return ask("AlterPartitionReassignments", about, topics=[wanted], timeoutMs=10_000)


def elect(about: str, name: str, *partitions: int, kind: int = 0) -> Request:
    wanted = [{"topic": name, "partitions": list(partitions)}]
    return ask("ElectLeaders", about, electionType=kind, topicPartitions=wanted, timeoutMs=10_000)


def delete_id(about: str, topic: str, name: str | None = None) -> Request:
    """By its id, where the version has ids."""
    wanted = {"name": name, "topicId": TopicId(topic)}
    return ask("DeleteTopics", about, topics=[wanted], topicNames=[topic], timeoutMs=10_000)


def describe(about: str, *names: str, **more) -> Request:
    return ask("DescribeTopicPartitions", about, topics=[{"name": name} for name in names], **more)


SCENARIOS = {
    "create": [
        create("two topics", topic("~plain", 2), topic("~other", 1, 1, configs=[config("retention.ms", "-1")])),
        create("one that is there", topic("~plain")),
        create("with defaults", topic("~defaults", -1, -1)),
        create("only validated", topic("~validated", 3), validateOnly=True),
        create("only validated, and there", topic("~plain", 3), validateOnly=True),
        create("with an assignment", topic("~assigned", -1, -1, assignments=[assigned(0, 1), assigned(1, 1)])),
        create("nothing"),
        create("no partitions", topic("~none", 0)),
        create("minus two partitions", topic("~none", -2)),
        create("no replicas", topic("~none", 1, 0)),
        create("more replicas than brokers", topic("~none", 1, 3)),
        create("minus two replicas", topic("~none", 1, -2)),
        create("an empty name", topic("")),
        create("a name of dots", topic(".."), topic(".")),
        create("illegal letters", topic("~a b"), topic("~a/b"), topic("~\u00e4"), topic("~a:b")),
        create("a long name", topic("x" * 249), topic("x" * 250)),
        create("the same name twice", topic("~twice"), topic("~twice", 2)),
        create("names that collide in metrics", topic("~a.b"), topic("~a_b")),
        create("a name with a dot", topic("~c.d")),
        create("a name that collides with it in metrics", topic("~c_d")),
        create(
            "internal names", topic("__consumer_offsets"), topic("__transaction_state"), topic("__cluster_metadata")
        ),
        create("an assignment and a count", topic("~none", 1, 1, assignments=[assigned(0, 1)])),
        create("an assignment with a gap", topic("~none", -1, -1, assignments=[assigned(1, 1)])),
        create("an assignment to nobody", topic("~none", -1, -1, assignments=[assigned(0)])),
        create("an assignment to an unknown broker", topic("~none", -1, -1, assignments=[assigned(0, 9)])),
        create("one broker twice", topic("~none", -1, -1, assignments=[assigned(0, 1, 1)])),
        create("one partition twice", topic("~none", -1, -1, assignments=[assigned(0, 1), assigned(0, 1)])),
        create("uneven assignments", topic("~none", -1, -1, assignments=[assigned(0, 1), assigned(1)])),
        create("an unknown setting", topic("~none", configs=[config("no.such.key", "1")])),
        create("a value that is no number", topic("~none", configs=[config("retention.ms", "soon")])),
        create("a value out of range", topic("~none", configs=[config("min.insync.replicas", "0")])),
        create("a setting without a value", topic("~none", configs=[config("retention.ms", None)])),
        create("a setting twice", topic("~none", configs=[config("retention.ms", "1"), config("retention.ms", "2")])),
        create("an unknown cleanup policy", topic("~none", configs=[config("cleanup.policy", "burn")])),
        create("both cleanup policies", topic("~policies", configs=[config("cleanup.policy", "compact,delete")])),
        create("good and bad together", topic("~good"), topic("~bad!")),
    ],
    "describe": [
        create("two topics", topic("~zoo", 3), topic("~ant", 1)),
        metadata("both", "~zoo", "~ant"),
        metadata("one that is not there", "~nobody", "~zoo", since=MAKES_NONE_SINCE),
        metadata("illegal names", "~a b", ""),
        metadata("the same twice", "~ant", "~ant"),
        Request("Metadata", "none", {"topics": []}, since=1),
        metadata("with authorized operations", "~ant", includeTopicAuthorizedOperations=True),
        ask("Metadata", "made by asking", topics=[{"name": "~made"}], allowAutoTopicCreation=True),
        ask("Metadata", "an internal topic", topics=[{"name": "__consumer_offsets"}], allowAutoTopicCreation=False),
        by_id("by id", "~ant"),
        by_id("by an unknown id", NEVER_USED),
        ask("Metadata", "by an id and a name", topics=[{"name": "~ant", "topicId": TopicId("~ant")}]),
        describe("both", "~zoo", "~ant"),
        describe("one that is not there", "~nobody"),
        describe("an illegal name", "~a b"),
        describe("the same twice", "~ant", "~ant"),
        describe("with a limit", "~zoo", "~ant", responsePartitionLimit=2),
        describe("a limit of nothing", "~zoo", responsePartitionLimit=0),
        describe("behind a cursor", "~zoo", "~ant", cursor={"topicName": "~zoo", "partitionIndex": 1}),
        describe("a negative cursor", "~zoo", cursor={"topicName": "~zoo", "partitionIndex": -1}),
        describe("a cursor behind the end", "~zoo", cursor={"topicName": "~zoo", "partitionIndex": 7}),
        describe("a cursor behind the last topic", "~ant", cursor={"topicName": "~zoo", "partitionIndex": 0}),
    ],
    "grow": [
        create("a topic", topic("~grows")),
        grow("to three", "~grows", 3),
        grow("only validated", "~grows", 5, validateOnly=True),
        grow("to as many", "~grows", 3),
        grow("to fewer", "~grows", 1),
        grow("to none", "~grows", 0),
        grow("to minus one", "~grows", -1),
        grow("one that is not there", "~nobody", 3),
        grow("an illegal name", "~a b", 3),
        grow("with an assignment", "~grows", 4, [{"brokerIds": [1]}]),
        grow("with too many assignments", "~grows", 5, [{"brokerIds": [1]}, {"brokerIds": [1]}]),
        grow("with too few assignments", "~grows", 6, [{"brokerIds": [1]}]),
        grow("with no assignments", "~grows", 5, []),
        grow("assigned to an unknown broker", "~grows", 5, [{"brokerIds": [9]}]),
        grow("assigned to nobody", "~grows", 5, [{"brokerIds": []}]),
        grow("assigned to one broker twice", "~grows", 5, [{"brokerIds": [1, 1]}]),
        ask(
            "CreatePartitions", "the same topic twice", topics=[{"name": "~grows", "count": 8, "assignments": None}] * 2
        ),
        ask("CreatePartitions", "nothing", topics=[]),
        metadata("what it has now", "~grows"),
    ],
    "leaders": [
        create("a topic", topic("~led", 2)),
        elect("preferred", "~led", 0, 1),
        elect("unclean", "~led", 0, kind=1),
        elect("an unknown kind", "~led", 0, kind=7),
        elect("a partition that is not there", "~led", 9),
        elect("a topic that is not there", "~nobody", 0),
        elect("no partition", "~led"),
        ask("ElectLeaders", "of nothing", topicPartitions=[], timeoutMs=10_000),
        reassign("to where it is", "~led", 0, [1]),
        reassign("to an unknown broker", "~led", 0, [9]),
        reassign("to nobody", "~led", 0, []),
        reassign("to one broker twice", "~led", 0, [1, 1]),
        reassign("to a negative broker", "~led", 0, [-1]),
        reassign("cancelled, with none under way", "~led", 0, None),
        reassign("a partition that is not there", "~led", 9, [1]),
        reassign("a topic that is not there", "~nobody", 0, [1]),
        ask("AlterPartitionReassignments", "of nothing", topics=[]),
        ask("ListPartitionReassignments", "all", topics=None),
        ask("ListPartitionReassignments", "one", topics=[{"name": "~led", "partitionIndexes": [0]}]),
        ask("ListPartitionReassignments", "unknown", topics=[{"name": "~nobody", "partitionIndexes": [0]}]),
    ],
    "delete": [
        create("three topics", topic("~first"), topic("~second"), topic("~third")),
        by_id("which id it has", "~third"),
        delete("one", "~first"),
        delete("it again", "~first"),
        delete("one that never was", "~nobody"),
        delete("illegal names", "~a b", ""),
        delete("nothing"),
        delete("the same twice", "~second", "~second"),
        delete("a good and an unknown one", "~second", "~nobody"),
        delete_id("by id", "~third"),
        delete_id("by the same id", "~third"),
        delete_id("by an unknown id", NEVER_USED),
        ask("DeleteTopics", "by no name and no id", topics=[{"name": None}], timeoutMs=10_000),
        delete_id("by name and id", "~second", name="~second"),
        create("under the old name", topic("~first", 2)),
        metadata("what is left", "~first", "~second", "~third", since=MAKES_NONE_SINCE),
    ],
}
