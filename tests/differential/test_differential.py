"""Chronik answers every request as Apache Kafka does, but for the few differences that are meant."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from clients.harness import Broker, ChronikBroker, KafkaBroker
from clients.serving import scratch
from clients.tools import require_tool
from differential import differences, rights
from differential.comparing import compare
from differential.exchange import Peer, error_codes
from differential.keys import SUBJECTS, ask_for_keys
from differential.questions import Answers
from differential.running import ask_everything, common_versions
from differential.scenarios import SCENARIOS
from security.acls import REFUSALS

# Both get these. What takes its time in production has none to lose here.
PROPERTIES = {
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "50",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
}
# With this one, which is for clusters, Kafka keeps `min.insync.replicas` as a setting made at run time.
FEATURES = ["eligible.leader.replicas.version=0"]


@pytest.fixture(scope="module")
def brokers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Broker, Broker]]:
    """A Kafka and a Chronik, started side by side."""
    require_tool("java")
    with scratch(request.session, tmp_path_factory, "differential") as root:
        kafka = KafkaBroker(root / "kafka", PROPERTIES)
        kafka.features = FEATURES
        both = (kafka, ChronikBroker(root / "chronik", PROPERTIES))
        try:
            for one in both:
                rights.add_logins(one)
                one.spawn()
            for one in both:
                one.wait_ready()
            yield both
        finally:
            for one in both:
                if one.process is not None:
                    one.kill9()


@pytest.fixture(scope="module")
def answers(request: pytest.FixtureRequest, brokers: tuple[Broker, Broker]) -> tuple[Answers, Answers]:
    """What both said to everything, or to the scenarios that were selected."""
    selected = {item.callspec.params["scenario"] for item in request.session.items if hasattr(item, "callspec")}
    peers = [Peer(one) for one in brokers]
    with ThreadPoolExecutor(len(peers)) as side_by_side:
        list(side_by_side.map(Peer.prepare, peers))
        versions = common_versions(*peers)
        ask = lambda peer: ask_everything(peer, versions, selected) | ask_for_keys(peer, selected)
        kafka, chronik = side_by_side.map(ask, peers)
    for peer in peers:
        peer.close()
    return kafka, chronik


@pytest.mark.parametrize("scenario", [*SCENARIOS, *SUBJECTS])
def test_answers_are_those_of_kafka(answers: tuple[Answers, Answers], scenario: str):
    found = [line for line in compare(*answers, scenario) if not line.is_meant()]
    if found:
        pytest.fail("\n".join([f"{len(found)} fields differ:", *map(str, found)]), pytrace=False)


def test_every_difference_that_is_meant_is_there(request: pytest.FixtureRequest, answers: tuple[Answers, Answers]):
    if len(request.session.items) < len([*SCENARIOS, *SUBJECTS]):
        pytest.skip("not everything was asked")
    lines = list(compare(*answers))
    stale = [one.what for one in differences.MEANT if not any(one.explains(line.place, line.kafka) for line in lines)]
    assert not stale, f"no longer differ: {stale}"


@pytest.mark.usefixtures("answers")
def test_users_are_refused_what_kafka_refuses_them(brokers: tuple[Broker, Broker], record_property):
    """After the scenarios, which would list its topics."""
    peers = [Peer(one) for one in brokers]
    for peer in peers:
        peer.learn_versions()
    versions = common_versions(*peers)
    with ThreadPoolExecutor(len(brokers)) as side_by_side:
        kafka, chronik = side_by_side.map(lambda one: rights.ask_matrix(one, versions), brokers)
    assert versions.keys() - {question.api for question in kafka} <= rights.NOT_ASKED
    refusals = sum(bool(REFUSALS.intersection(error_codes(answer))) for answer in kafka.values())
    record_property("matrix of rights", f"{len(rights.cases())} users, {len(kafka)} requests, {refusals} refused")
    assert 0 < refusals < len(kafka)
    found = list(rights.compare_matrix(kafka, chronik))
    if found:
        pytest.fail("\n".join([f"{len(found)} fields differ:", *map(str, found)]), pytrace=False)


def test_few_differences_are_meant():
    assert len(differences.MEANT) <= differences.MOST


def test_the_page_has_the_differences():
    assert differences.PAGE.read_text() == differences.page(), (
        "run: PYTHONPATH=tests python -m differential.differences"
    )
