"""What long runs and faults need: reading back while records are deleted, and a line for each answer."""

import csv

import pytest
from confluent_kafka import TopicPartition

from bench_tool.benching import FAILED, OK, USAGE, Bench, bench, measured, wait_for_records
from support.admin import ADMIN_DEADLINE_S, admin, create_topic
from support.deadline import wait_until
from support.harness import Broker
from support.metrics import scrape


@pytest.mark.chronik_only
@pytest.mark.parametrize(("flags", "code"), [(["--read-along"], OK), ([], FAILED)], ids=["along", "afterwards"])
def test_what_was_read_along_may_be_deleted(broker: Broker, topic: str, tmp_path, flags: list[str], code: int):
    create_topic(broker.bootstrap, topic, 1)
    fetched = lambda: scrape(broker)["chronik_fetched_bytes_total"]
    seconds, before = tmp_path / "seconds.csv", fetched()
    run = Bench("-b", broker.bootstrap, "--topic", topic, "-d", "1h", "-c", 4, "--validate", "--csv", seconds, *flags)
    wait_for_records(seconds)
    wait_until("the first record to be read", ADMIN_DEADLINE_S, lambda: not flags or fetched() > before)
    client = admin(broker.bootstrap)
    (deleted,) = client.delete_records([TopicPartition(topic, 0, 1)]).values()
    deleted.result(ADMIN_DEADLINE_S)
    run.interrupt()
    assert f"{0 if flags else 1} lost, 0 doubled, 0 out of order" in run.wait().expect(code).out


def test_reading_along_is_a_way_to_validate():
    assert "--validate" in bench("--read-along").expect(USAGE).err


def test_each_measured_answer_is_a_line(broker: Broker, topic: str, tmp_path):
    path = tmp_path / "answers.csv"
    load = ["-b", broker.bootstrap, "--topic", topic, "--create-topic", "--rate", 200, "-d", "2s"]
    results = measured(tmp_path, *load, "--answers", path)["results"]
    answers = list(csv.DictReader(path.read_text().splitlines()))
    assert sum(int(one["records"]) for one in answers) == results["records"]
    assert sorted(float(one["sent_s"]) for one in answers)[:3] == [0, 0.005, 0.01]
    longest = max(float(one["latency_ms"]) for one in answers)
    assert longest == pytest.approx(results["latency"]["max_ms"], rel=0.01)
