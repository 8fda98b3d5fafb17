"""What stands between a backup and its files: gateways, policies and other programs. All is on loopback."""

import pytest

from backup.backups import backup, orders, produce, refusal
from remote.conftest import _no_settings_of_this_machine, store  # noqa: F401
from remote.fake_s3 import FOREIGN, FakeS3, demanding, gateway
from support.admin import create_topic
from support.commands import said_by
from support.reading import read_partitions

pytestmark = pytest.mark.chronik_only

PLACE = "s3://bucket/bk"


@pytest.fixture
def bucket(request) -> FakeS3:
    return request.getfixturevalue("store")


@pytest.fixture
def source(started, bucket: FakeS3) -> str:
    bootstrap = started().bootstrap
    create_topic(bootstrap, "orders")
    produce(bootstrap, "orders", orders(0, 100))
    return bootstrap


@pytest.mark.parametrize("status", [404, 200])
def test_prune_reports_no_removal_that_a_gateway_has_answered(bucket: FakeS3, source: str, status: int):
    for _ in range(2):
        backup("create", PLACE, "--full", brokers=source)
    bucket.fault = gateway(status, "DELETE")
    assert "does not answer as a bucket does" in refusal(1, "prune", PLACE, "--keep", "0s", "--timeout", "1s")


def test_names_of_other_programs_are_skipped(bucket: FakeS3, source: str):
    foreign = {f"bk/{folder}/{name}": b"x" for folder in ("data", "snapshots") for name in FOREIGN}
    bucket.objects |= foreign
    for _ in range(2):
        backup("create", PLACE, "--full", brokers=source)
    assert backup("prune", PLACE, "--keep", "0s")["snapshots"] == 1
    assert backup("verify", PLACE)["sound"] and foreign.keys() <= bucket.objects.keys()


@pytest.mark.parametrize("rule", ["archives", "expires"])
def test_a_file_that_a_lifecycle_rule_takes_is_named_and_copied_anew(bucket: FakeS3, source: str, rule: str):
    backup("create", PLACE, brokers=source)
    (name,) = bucket.names("/data/orders")
    (bucket.archived.add if rule == "archives" else bucket.objects.pop)(name)
    said = said_by(source, "doctor", "--backup", PLACE, status=3)
    assert "can not be restored" in said and name.removeprefix("bk/") in said, said
    why = "is in an archive storage class" if rule == "archives" else "is missing"
    assert why in refusal(1, "restore", PLACE, "--topic", "orders", "--as", "back", brokers=source)
    assert "back" not in said_by(source, "topic", "list")
    produce(source, "orders", orders(100, 100))
    assert "is copied anew" in refusal(0, "create", PLACE, brokers=source)
    assert "can not be restored" not in said_by(source, "doctor", "--backup", PLACE)
    backup("restore", PLACE, "--topic", "orders", "--as", "back", brokers=source)
    assert len(read_partitions(source, "back", 1)[0]) == 200
    assert f"{name} {why}" in refusal(3, "verify", PLACE)
    backup("prune", PLACE, "--keep", "0s")
    assert backup("verify", PLACE)["sound"] and name not in bucket.objects


def test_a_directory_bucket_is_refused_also_with_an_endpoint(bucket: FakeS3):
    assert "is a directory bucket" in refusal(2, "list", "s3://records--use1-az4--x-s3/bk")
    assert bucket.requests == []


def test_uploads_ask_for_the_encryption_of_the_environment(bucket: FakeS3, source: str, monkeypatch):
    monkeypatch.setenv("AWS_SERVER_SIDE_ENCRYPTION", "AES256")
    bucket.fault = demanding("AES256")
    backup("create", PLACE, brokers=source)
    assert backup("verify", PLACE)["sound"]
