"""Chronik answers every request as Apache Kafka does, but for the few differences that are meant."""

import os
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

import pytest

from clients import skips
from differential import dead_letters, differences, recorded, rights
from differential.comparing import Line, compare
from differential.keys import SUBJECTS, ask_for_keys
from differential.questions import Answers
from differential.recorded import Record
from differential.running import ask_everything, common_versions
from differential.scenarios import SCENARIOS, client_metrics, share_groups
from security.acls import REFUSALS
from support import kafka_tools
from support.exchange import Peer, error_codes
from support.harness import Broker, ChronikBroker, KafkaBroker
from support.serving import adopt, scratch, serve
from support.tools import require_tool

pytestmark = pytest.mark.skipif(
    not kafka_tools.installed(), reason="requests are written by the definitions in Kafka's jars"
)

EVERYTHING = [*SCENARIOS, *SUBJECTS]
# Both get these. What takes its time in production has none to lose here.
PROPERTIES = {
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "50",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
    "group.share.assignment.interval.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "share.coordinator.state.topic.num.partitions": "1",
}
# With this one, which is for clusters, Kafka keeps `min.insync.replicas` as a setting made at run time.
FEATURES = ["eligible.leader.replicas.version=0"]


@pytest.fixture(scope="module")
def chronik(request: pytest.FixtureRequest) -> Broker:
    broker = ChronikBroker(scratch(request), PROPERTIES)
    rights.add_logins(broker)
    return serve(request, broker)


@pytest.fixture(scope="module")
def kafka(request: pytest.FixtureRequest) -> Broker:
    require_tool("java")
    broker = KafkaBroker(scratch(request), PROPERTIES)
    broker.features = FEATURES
    client_metrics.add_receiver(broker)
    rights.add_logins(broker)
    adopt(request, broker).start()
    return broker


@pytest.fixture(scope="module")
def selected(request: pytest.FixtureRequest) -> set[str]:
    """The scenarios that tests of this run compare one by one; all if there is no such test."""
    items = (item for item in request.session.items if item.path == request.path and hasattr(item, "callspec"))
    return {item.callspec.params["scenario"] for item in items} or set(EVERYTHING)


@pytest.fixture(scope="module")
def record() -> Record:
    return Record.load()


@pytest.fixture(scope="module")
def answers(chronik: Broker, record: Record, selected: set[str]) -> Answers:
    """What Chronik says."""
    return ask(chronik, record.served, selected).answers


@pytest.fixture(scope="module")
def running(kafka: Broker, chronik: Broker) -> Record:
    """What the running Kafka says to everything."""
    return ask(kafka, Peer(chronik).served, set(EVERYTHING))


def ask(broker: Broker, of_other: dict[str, range], scenarios: set[str]) -> Record:
    """Asks in the versions that the other server has, too."""
    peer = Peer(broker)
    peer.prepare()
    # The topic of the state coordinator is there, whichever scenarios are selected.
    peer.ask("FindCoordinator", **share_groups.FIND.body)
    answers = ask_everything(peer, common_versions(of_other, peer.served), scenarios) | ask_for_keys(peer, scenarios)
    peer.close()
    return Record(peer.served, answers)


def expect_none(differing: Iterable[Line], advice: str = "") -> None:
    if found := list(differing):
        pytest.fail("\n".join([f"{len(found)} fields differ:", *map(str, found), advice]), pytrace=False)


@pytest.mark.gate
@pytest.mark.parametrize("scenario", EVERYTHING)
def test_answers_are_those_of_kafka(record: Record, answers: Answers, scenario: str):
    lines = compare(record.answers, answers, scenario)
    expect_none((line for line in lines if not line.is_meant()), f"If the questions have changed, {recorded.ADVICE}")


@pytest.mark.gate
def test_every_difference_that_is_meant_is_there(record: Record, answers: Answers, selected: set[str]):
    if len(selected) < len(EVERYTHING):
        pytest.skip(skips.SOME_SELECTED)
    lines = list(compare(record.answers, answers))
    stale = [one.rows for one in differences.MEANT if not any(one.explains(line.place, line.kafka) for line in lines)]
    assert not stale, f"no longer differ: {stale}"


def test_the_record_is_what_kafka_answers(running: Record):
    if os.environ.get("CHRONIK_RECORD"):
        running.save()
    record = Record.load()
    assert running.served == record.served, recorded.ADVICE
    expect_none(compare(running.answers, record.answers), recorded.ADVICE)


@pytest.mark.usefixtures("answers", "running")
def test_users_are_refused_what_kafka_refuses_them(kafka: Broker, chronik: Broker, record_property):
    """After the scenarios, which would list its topics."""
    brokers = (kafka, chronik)
    versions = common_versions(*(Peer(one).served for one in brokers))
    with ThreadPoolExecutor(len(brokers)) as side_by_side:
        theirs, ours = side_by_side.map(lambda one: rights.ask_matrix(one, versions), brokers)
    assert versions.keys() - {question.api for question in theirs} <= rights.NOT_ASKED
    refusals = sum(bool(REFUSALS.intersection(error_codes(answer))) for answer in theirs.values())
    record_property("matrix of rights", f"{len(rights.cases())} users, {len(theirs)} requests, {refusals} refused")
    assert 0 < refusals < len(theirs)
    expect_none(rights.compare_matrix(theirs, ours))


@pytest.mark.usefixtures("answers", "running")
def test_dead_letters_are_those_of_kafka(kafka: Broker, chronik: Broker):
    """After the scenarios, too."""
    assert dead_letters.observe(chronik) == dead_letters.observe(kafka)


@pytest.mark.gate
def test_few_differences_are_meant():
    assert len(differences.MEANT) <= differences.MOST


@pytest.mark.gate
def test_the_page_has_the_differences():
    assert differences.PAGE.read_text() == differences.page(), (
        "run: PYTHONPATH=tests python -m differential.differences"
    )
