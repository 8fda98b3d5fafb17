"""Commands wait for a link or a quota that is slower than their timeout allows for one large request."""

from pathlib import Path

import pytest

from support.commands import output_of
from support.harness import SMALL, ChronikBroker
from support.meter import Meter
from support.serving import enter, serve

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware]

# A request of 1 MiB takes longer than the timeout.
BYTES_PER_S, TIMEOUT = 300_000, ("--timeout", "3s")
VALUES = [f"{it:0>1000}" for it in range(2_500)]
LINES = "".join(f"key-{number}:{value}\n" for number, value in enumerate(VALUES))


@pytest.fixture
def meter(request: pytest.FixtureRequest, tmp_path: Path) -> Meter:
    broker = ChronikBroker(tmp_path / "broker", SMALL)
    meter = enter(request, Meter(broker))
    serve(request, broker)
    output_of(meter.bootstrap, "topic", "create", "t", "--partitions", 6)
    return meter


def assert_stored_once(meter: Meter, *words: str) -> None:
    assert sorted(output_of(meter.bootstrap, "consume", "t", "-b", "-e", "-f", "value", *words).split()) == VALUES


@pytest.mark.parametrize("acks", ["all", "1"])
def test_produce_sends_what_the_link_takes(meter: Meter, acks: str):
    meter.bytes_per_s = BYTES_PER_S
    output_of(meter.bootstrap, "produce", "t", "-K", ":", "--acks", acks, *TIMEOUT, input=LINES)
    meter.bytes_per_s = None
    assert_stored_once(meter)


def test_a_response_that_keeps_coming_does_not_time_out(meter: Meter, tmp_path: Path):
    output_of(meter.bootstrap, "produce", "t", "-K", ":", input=LINES)
    meter.bytes_per_s = BYTES_PER_S
    output_of(meter.bootstrap, "backup", "create", tmp_path / "backup", *TIMEOUT)
    assert_stored_once(meter, *TIMEOUT)


@pytest.mark.slow
def test_produce_without_sequence_numbers_waits_for_its_quota(meter: Meter):
    """A large request is throttled for over 20 s, after which rule J32 must not drop the next."""
    output_of(meter.bootstrap, "quota", "set", "--client-id", "chronik-cli", "producer_byte_rate=30000")
    output_of(meter.bootstrap, "produce", "t", "-K", ":", "--acks", 1, input=LINES, timeout_s=150)
    output_of(meter.bootstrap, "quota", "set", "--client-id", "chronik-cli", "producer_byte_rate=1000000000")
    assert_stored_once(meter)
