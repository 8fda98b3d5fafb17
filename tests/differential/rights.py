"""The matrix of rights: users with different ACLs ask every API, and both brokers must refuse them the same.

Each case has its own user, topics and groups. CHRONIK_MATRIX=full asks every case in every version. Otherwise each
operation has one kind of ACL and each request one version, which change from case to case.
"""

import itertools
import os
import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any

from differential.comparing import Line, differences, plain
from differential.questions import Answers, Question
from differential.running import with_names
from differential.scenarios import records, share_groups
from differential.scenarios.groups import find
from differential.scenarios.transacting import FIRST, UNKNOWN_PRODUCER, Writer
from security.acls import AUTHORIZER, CLUSTER, EVERY_ACL, LITERAL, PREFIXED, REFUSALS, Acl, User, grant, plain_users
from support.batches import Batch
from support.deadline import wait_until
from support.exchange import Peer, Request, TopicId
from support.harness import Broker, KafkaBroker, free_port
from support.requests import NEVER_USED, ask, create, delete, fetch, offsets_at, produce, topic

FULL = os.environ.get("CHRONIK_MATRIX") == "full"
OPERATIONS = {
    "Topic": ["All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"],
    "Group": ["All", "Read", "Delete", "Describe", "DescribeConfigs", "AlterConfigs"],
    "Cluster": [
        "All",
        "Create",
        "Delete",
        "Alter",
        "Describe",
        "ClusterAction",
        "DescribeConfigs",
        "AlterConfigs",
        "IdempotentWrite",
    ],
    "TransactionalId": ["All", "Write", "Describe"],
}
# An ALLOW of each pattern, and a DENY beside an ALLOW of everything.
KINDS = ["literal", "prefixed", "wildcard", "denied"]
# The names of a case. Only the first topic exists.
TOPIC, MISSING, MADE, GROUP, MEMBERS, TRANSACTION = "~t", "~missing", "~made", "~g", "~members", "~x"
SHARING, STREAMING = "~sharing", "~streaming"
NAMES = {
    "Topic": [TOPIC, MISSING, MADE],
    "Group": [GROUP, MEMBERS, SHARING, STREAMING],
    "Cluster": [CLUSTER],
    "TransactionalId": [TRANSACTION],
}
# They need no right, or are about logins.
NOT_ASKED = {"ApiVersions", "SaslHandshake", "SaslAuthenticate", "GetTelemetrySubscriptions", "PushTelemetry"} | {
    f"{verb}DelegationToken" for verb in ("Create", "Renew", "Expire", "Describe")
}
# What differs, and why. The patterns are those of `Line.place`.
MEANT = {
    r"Metadata .*, made by asking: ": "A topic that is made because somebody asks for it is in the answer.",
    r"Fetch .*, as a follower: ": "On a listener for clients a follower is served as a consumer.",
    r"AlterShareGroupOffsets .*topicId$": "The id of a topic that is refused is not told.",
}


@dataclass(frozen=True)
class Case:
    """A user with ACLs of one operation."""

    resource: str
    operation: str
    kind: str

    @property
    def user(self) -> str:
        return f"{self.resource}-{self.operation}-{self.kind}".lower()

    @property
    def mark(self) -> str:
        return f"rights-{self.user}-"

    def acls(self) -> list[Acl]:
        def named(operation: str, resource: str, kind: str) -> list[Acl]:
            literal = [(name.replace("~", self.mark), LITERAL) for name in NAMES[resource]]
            others = {"prefixed": [(self.mark, PREFIXED)], "wildcard": [("*", LITERAL)]}
            patterns = literal if resource == "Cluster" else others.get(kind, literal)
            return [Acl(self.user, operation, resource, *pattern) for pattern in patterns]

        if self.kind == "none":
            return []
        own = named(self.operation, self.resource, self.kind)
        if self.kind == "elsewhere":
            own = [replace(one, host="192.0.2.1") for one in own]
        if self.kind == "denied":
            own = [one.denied() for one in own] + named("All", self.resource, "prefixed")
        # Offsets, and writes in a transaction, need rights on several resources.
        others = [] if self.resource == "Cluster" else sorted(NAMES.keys() - {"Cluster", self.resource})
        return own + [acl for other in others for acl in named("All", other, "prefixed")]


def cases() -> list[Case]:
    found = [Case("Topic", "All", "none"), Case("Topic", "All", "elsewhere")]
    turns = itertools.cycle(KINDS[:3])
    for resource, operations in OPERATIONS.items():
        for operation in operations:
            allowing = ["literal"] if resource == "Cluster" else KINDS[:3] if FULL else [next(turns)]
            denying = ["denied"] if FULL or operation == "Describe" else []
            found += [Case(resource, operation, kind) for kind in allowing + denying]
    return found


def add_logins(broker: Broker) -> None:
    """Gives a broker that has not started an authorizer, and a listener for the users.

    Whoever comes to the first listener is a super user.
    """
    port = free_port()
    others = f",CONTROLLER://:{broker.controller_port}" if isinstance(broker, KafkaBroker) else ""
    listeners = f"PLAINTEXT://127.0.0.1:{broker.port},LOGIN://127.0.0.1:{port}"
    broker.properties |= AUTHORIZER | plain_users("LOGIN", [case.user for case in cases()])
    broker.properties |= {
        "super.users": "User:ANONYMOUS",
        "listeners": listeners + others,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    }


def _named(name: str, **more: Any) -> list[dict[str, Any]]:
    return [{"name": name, **more}]


def _commit(about: str, name: str) -> Request:
    topics = _named(name, topicId=TopicId(name), partitions=[{"partitionIndex": 0, "committedOffset": 0}])
    return ask("OffsetCommit", about, groupId=GROUP, topics=topics)


def _offsets(about: str, name: str | None) -> Request:
    topics = name and _named(name, partitionIndexes=[0])
    by_id = name and [topics[0] | {"topicId": TopicId(name)}]
    request = ask("OffsetFetch", about, groupId=GROUP, topics=topics, groups=[{"groupId": GROUP, "topics": by_id}])
    return request if name else replace(request, since=2)


def _join(about: str, group: str, member: str) -> Request:
    body = {"memberId": member, "rebalanceTimeoutMs": 60_000, "subscribedTopicNames": [TOPIC], "topicPartitions": []}
    return ask("ConsumerGroupHeartbeat", about, groupId=group, **body)


def _configs(about: str, kind: int, name: str, key: str, value: str) -> Iterator[Request]:
    resource = {"resourceType": kind, "resourceName": name}
    yield ask("DescribeConfigs", about, resources=[resource | {"configurationKeys": [key]}])
    changed = [resource | {"configs": [{"name": key, "value": value}]}]
    yield ask("IncrementalAlterConfigs", about, resources=changed, validateOnly=True)
    if kind != 8:
        yield ask("AlterConfigs", about, resources=changed, validateOnly=True)


def _of_topic(about: str, name: str) -> Iterator[Request]:
    yield produce(about, name, Batch())
    yield fetch(about, name)
    yield fetch(f"{about}, as a follower", name, replicaId=7, replicaState={"replicaId": 7})
    yield offsets_at(about, name, -1)
    described = {"allowAutoTopicCreation": False, "includeTopicAuthorizedOperations": True}
    yield replace(ask("Metadata", about, topics=_named(name), **described), since=4)
    yield replace(ask("Metadata", f"{about}, by id", topics=[{"name": None, "topicId": TopicId(name)}]), since=12)
    yield ask("DescribeTopicPartitions", about, topics=_named(name))
    yield ask("DescribeProducers", about, topics=_named(name, partitionIndexes=[0]))
    yield ask("OffsetForLeaderEpoch", about, topics=[{"topic": name, "partitions": [{"partition": 0}]}])
    yield ask("DeleteRecords", about, topics=_named(name, partitions=[{"offset": 0}]), timeoutMs=10_000)
    grown = _named(name, count=2, assignments=None)
    yield ask("CreatePartitions", about, topics=grown, validateOnly=True, timeoutMs=10_000)
    yield create(about, topic(name), validateOnly=True)
    yield from _configs(about, 2, name, "retention.ms", "100000")
    yield _commit(about, name)
    yield _offsets(about, name)


def _of_groups() -> Iterator[Request]:
    yield ask("FindCoordinator", "of a group", key=GROUP, coordinatorKeys=[GROUP])
    stranger = {"groupId": GROUP, "memberId": "stranger"}
    protocols = {"protocolType": "consumer", "protocols": [{"name": "range"}]}
    yield ask("JoinGroup", "", **stranger, **protocols, sessionTimeoutMs=10_000, rebalanceTimeoutMs=10_000)
    yield ask("SyncGroup", "", **stranger, protocolType="consumer", protocolName="range")
    yield ask("Heartbeat", "", **stranger)
    yield ask("LeaveGroup", "", **stranger, members=[{"memberId": "stranger"}])
    yield ask("DescribeGroups", "", groups=[GROUP], includeAuthorizedOperations=True)
    yield ask("ConsumerGroupDescribe", "", groupIds=[MEMBERS], includeAuthorizedOperations=True)
    yield _join("", MEMBERS, "first")
    yield ask("ListGroups", "")
    yield _offsets("everything", None)
    yield from _configs("a group", 32, GROUP, "consumer.session.timeout.ms", "50000")
    yield ask("OffsetDelete", "", groupId=GROUP, topics=_named(TOPIC, partitions=[{"partitionIndex": 0}]))
    yield ask("DeleteGroups", "", groupsNames=[MEMBERS])
    yield from _of_share_groups()
    topology = {"subtopologies": [{"subtopologyId": "0", "sourceTopics": [TOPIC]}]}
    tasks = {"activeTasks": [], "standbyTasks": [], "warmupTasks": []}
    member = {"memberId": "first", "processId": "one", "rebalanceTimeoutMs": 60_000}
    yield ask("StreamsGroupHeartbeat", "", groupId=STREAMING, **member, topology=topology, **tasks)
    yield ask("StreamsGroupTopologyDescriptionUpdate", "", groupId=STREAMING, memberId="a", topologyDescription={})
    yield ask("StreamsGroupDescribe", "", groupIds=[STREAMING], includeAuthorizedOperations=True)


def _of_share_groups() -> Iterator[Request]:
    session, where = share_groups.Session("first"), {"groupId": SHARING, "topicId": TopicId(TOPIC)}
    yield session.fetch("", **where)
    yield session.acknowledge("", **where, shareSessionEpoch=share_groups.CLOSE)
    yield share_groups.offsets("a topic", TOPIC, group=SHARING)
    yield share_groups.offsets("everything", None, group=SHARING)
    for about, name in (("a missing topic", MISSING), ("a topic", TOPIC)):
        yield share_groups.drop(about, name, group=SHARING)
        yield share_groups.reset(about, name=name, group=SHARING)
    yield share_groups.beat("", "first", 0, [TOPIC], group=SHARING)
    yield share_groups.look("", SHARING, includeAuthorizedOperations=True)


def _of_transactions() -> Iterator[Request]:
    yield ask("InitProducerId", "idempotent", transactionalId=None)
    yield replace(find("of a transaction", TRANSACTION, kind=1), since=1)
    # The id has a transaction of another producer, so that nobody changes it here.
    first = Writer(FIRST, TRANSACTION, producer=UNKNOWN_PRODUCER, epoch=0)
    yield first.try_init("transactional", timeout_ms=0)
    for about, name in (("a topic", TOPIC), ("a missing topic", MISSING)):
        request = first.add(about, name, 0)
        yield replace(request, body=request.body | {"transactions": [first.question(name, 0, verify=True)]})
        yield first.produce(f"{about}, in a transaction", name)
        yield first.offsets(about, GROUP, name, 0)
    yield first.add_group("", GROUP)
    yield first.end("", commit=False)
    yield first.marker("", MISSING, 0)
    yield first.describe("")
    yield ask("ListTransactions", "")


def _of_cluster() -> Iterator[Request]:
    yield ask("DescribeCluster", "", includeClusterAuthorizedOperations=True)
    yield replace(ask("Metadata", "the cluster", topics=[], includeClusterAuthorizedOperations=True), since=1)
    nobody = EVERY_ACL | {"principalFilter": "User:nobody"}
    yield ask("CreateAcls", "", creations=[Acl("somebody", "Read", "Topic", NEVER_USED).creation()])
    yield ask("DescribeAcls", "", **nobody)
    yield ask("DeleteAcls", "", filters=[nobody])
    yield ask("DescribeLogDirs", "", topics=[{"topic": MISSING, "partitions": [0]}])
    yield ask("AlterReplicaLogDirs", "", dirs=[{"path": "/nowhere", "topics": _named(TOPIC, partitions=[0])}])
    yield ask("ElectLeaders", "", topicPartitions=[{"topic": TOPIC, "partitions": [0]}], timeoutMs=10_000)
    yield ask("AlterPartitionReassignments", "", topics=_named(TOPIC, partitions=[{"replicas": None}]))
    yield ask("ListPartitionReassignments", "", topics=_named(TOPIC, partitionIndexes=[0]))
    yield ask("DescribeClientQuotas", "", components=[{"entityType": "user", "match": "nobody"}])
    quota = {"entity": [{"entityType": "user", "entityName": "nobody"}], "ops": []}
    yield ask("AlterClientQuotas", "", entries=[quota], validateOnly=True)
    yield ask("DescribeUserScramCredentials", "", users=_named("nobody"))
    yield ask("AlterUserScramCredentials", "", deletions=_named("nobody", mechanism=1))
    yield ask("DescribeQuorum", "", topics=[{"topicName": "__cluster_metadata", "partitions": [{}]}])
    level = {"feature": "transaction.version", "maxVersionLevel": 2}
    yield ask("UpdateFeatures", "", featureUpdates=[level])
    yield replace(share_groups.FIND, since=6)
    for verb in ("Initialize", "Read", "Write", "Summary", "Delete"):
        yield share_groups.state(verb, "", GROUP, TopicId(TOPIC))
    yield ask("UnregisterBroker", "", brokerId=77)
    yield ask("UnregisterController", "", controllerId=77)
    yield ask("ListConfigResources", "", resourceTypes=[4])
    yield from _configs("all brokers", 4, "", "log.retention.ms", "100000")
    yield from _configs("loggers", 8, "1", "root", "WARN")


def _of_creation() -> Iterator[Request]:
    """They change what the others find, so they come last."""
    yield replace(ask("Metadata", "all topics", topics=None), since=1)
    yield ask("DescribeTopicPartitions", "all topics", topics=[], cursor={"topicName": "~"}, responsePartitionLimit=1)
    yield delete("a missing topic", MISSING)
    yield ask("Metadata", "made by asking", topics=_named(MADE))
    yield replace(ask("DeleteTopics", "by id", topics=[{"topicId": TopicId(TOPIC)}], timeoutMs=10_000), since=6)
    yield delete("by name", TOPIC)


def requests(case: Case) -> list[Request]:
    """The short run asks a user only what its ACLs have to do with."""
    of_topics = [*_of_topic("a topic", TOPIC), *_of_topic("a missing topic", MISSING)]
    everything = [*of_topics, *_of_groups(), *_of_transactions(), *_of_cluster()]
    some = {
        "Topic": [*of_topics, *_of_groups(), *_of_transactions()],
        "Group": [_commit("a topic", TOPIC), _offsets("a topic", TOPIC), *_of_groups(), *_of_transactions()],
        "Cluster": [*_of_topic("a topic", TOPIC), ask("ListGroups", ""), *_of_transactions(), *_of_cluster()],
        "TransactionalId": list(_of_transactions()),
    }
    asked = everything if FULL or case.kind == "none" else some[case.resource]
    return asked + (list(_of_creation()) if FULL or case.resource in ("Topic", "Cluster") else [])


def ask_matrix(broker: Broker, versions: dict[str, range]) -> Answers:
    """What every user is told, as far as rights decide it."""
    answers: Answers = {}
    port = int(broker.properties["advertised.listeners"].rpartition(":")[2])
    with closing(Peer(broker)) as admin:
        grant(admin, *(acl for case in cases() for acl in case.acls()))
        topics = [records.topic(TOPIC.replace("~", case.mark)) for case in cases()]
        admin.ask("CreateTopics", topics=topics, timeoutMs=60_000)
        admin.settle()
        for number, case in enumerate(cases()):
            _prepare(admin, case)
            with closing(User(broker, port, case.user, admin)) as user:
                answers |= _ask_case(user, case, number, versions)
    return answers


def _prepare(admin: Peer, case: Case) -> None:
    """One group has an offset of the topic, and the other one a member that owns it. A transaction has the topic.

    A share group is at its start.
    """
    owner = Writer(FIRST, TRANSACTION)
    for request in (owner.init(""), owner.add("", TOPIC, 0)):
        admin.exchange(replace(request, body=with_names(request.body, case.mark)), request.among[0])
    admin.ask("OffsetCommit", **with_names(_commit("", TOPIC).body, case.mark))
    admin.ask("AlterShareGroupOffsets", **with_names(share_groups.reset("", name=TOPIC, group=SHARING).body, case.mark))
    # Kafka leaves a partition out of its answer until a fetch has made it load the state.
    loading = share_groups.Session("admin").fetch("", groupId=SHARING, topicId=TopicId(TOPIC))
    admin.ask("ShareFetch", **with_names(loading.body, case.mark))
    join = with_names(_join("", MEMBERS, "first").body, case.mark)
    has_topic = lambda: (admin.ask("ConsumerGroupHeartbeat", **join)["assignment"] or {}).get("topicPartitions")
    wait_until("a member with a partition", admin.patience_s, has_topic)


def _ask_case(user: User, case: Case, number: int, versions: dict[str, range]) -> Answers:
    answers: Answers = {}
    for place, request in enumerate(requests(case)):
        possible = [version for version in versions.get(request.api, ()) if version >= request.since]
        turn = (number + place) % max(len(possible), 1)
        # Without words about it nobody waits for a change: none of these is one that a later request depends on.
        sent = replace(request, about="", body=with_names(request.body, case.mark))
        for version in possible if FULL else possible[turn : turn + 1]:
            answer = _decided(plain(user.exchange(sent, version), user, request.api), case.mark)
            answers[Question(case.user, request.api, version, request.about)] = answer
    return answers


def _decided(value: Any, mark: str) -> Any:
    """Codes, operations and names. Of the topics and groups of other cases it says only whether any is listed."""
    if isinstance(value, dict):
        kept = {name: one for name, one in value.items() if DECIDED.search(name) or _has_structs(one)}
        decided = {name: _decided(one, mark) for name, one in kept.items() if name not in DETAILS}
        return {name: one for name, one in decided.items() if not isinstance(one, list) or any(one)}
    if isinstance(value, list):
        is_foreign = lambda one: {"topicId", "isInternal", "groupId", "transactionalId"} & one.keys()
        name_of = lambda one: one.get("name") or one.get("groupId") or one.get("transactionalId") or mark
        is_listed = lambda one: is_foreign(one) and not name_of(one).startswith(mark)
        own = [_decided(one, mark) for one in value if not is_listed(one)]
        return own + [{"name": "(of others)"}] * (len(own) < len(value))
    return value


def _has_structs(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(one, dict) for one in value)


DECIDED = re.compile(r"(?i)(errorCode|operations|^connection|name|^topic|groupId|topicId|transactionalId)$")
# Lists that other scenarios compare.
DETAILS = {"records", "configs", "nodes", "currentVoters", "abortedTransactions", "activeProducers"}


# These users may describe a topic, and not read it.
STRICTER = r"^topic-(write|delete|alter|describe)-(literal|prefixed|wildcard): ShareGroupHeartbeat v1, : errorCode$"


def compare_matrix(kafka: Answers, chronik: Answers) -> Iterator[Line]:
    """What differs and is not meant. Of the refusals that only one of them makes, only `STRICTER` is."""
    assert kafka.keys() == chronik.keys()
    for question, answer in kafka.items():
        for difference in differences(answer, chronik[question]):
            line = Line(question, *difference)
            if re.search(STRICTER, line.place) and line.kafka.startswith("0 "):
                continue
            is_refusal = any(said.partition(" ")[0] in map(str, REFUSALS) for said in (line.kafka, line.chronik))
            if is_refusal or not (line.is_meant() or any(re.search(pattern, line.place) for pattern in MEANT)):
                yield line
