"""Every client suite against a fresh broker; every check of a suite is a result of its own here."""

import pytest

from clients import suites
from support.serving import BrokerFactory
from tiers.gate import CLIENT_SUITES

SUITES = [pytest.param(name, marks=[pytest.mark.gate] * (name in CLIENT_SUITES)) for name in suites.names()]


@pytest.mark.slow
@pytest.mark.parametrize("suite", SUITES)
def test_suite(
    suite: str,
    record_property,
    start_broker: BrokerFactory,
    tmp_path_factory: pytest.TempPathFactory,
    subtests: pytest.Subtests,
):
    suites.forget(suite)
    suites.build_or_skip(suite)

    broker = start_broker(suites.BROKER_PROPERTIES)
    outcome = suites.run(suite, broker, tmp_path_factory.mktemp(suite))
    outcome.save()
    record_property(suite, outcome.summary())
    suites.judge(outcome, subtests)
