"""What stands between a table and its files: gateways, policies, limits and other programs. All is on loopback."""

from collections.abc import Callable

import pytest

from remote.fake_s3 import FOREIGN, FakeS3, OneWriteASecond, demanding, gateway, sound
from table.lakes import ON_S3, Lake, numbered

pytestmark = pytest.mark.chronik_only

NewLake = Callable[..., Lake]


def test_the_404_of_a_gateway_is_no_missing_file(store: FakeS3, new_lake: NewLake) -> None:
    lake = new_lake(ON_S3)
    lake.create("t")
    lake.commit("t", numbered(0, 10))
    lake.broker.stop()
    store.fault = gateway(404, "GET")
    lake.broker.start()
    lake.wait_trouble("t", "waiting", "does not answer as a bucket does")
    store.fault = sound
    lake.assert_exact("t")


def test_the_404_of_a_gateway_is_no_missing_table(store: FakeS3, outside, new_lake: NewLake) -> None:
    lake = new_lake(ON_S3 | outside.settings())
    lake.create("t")
    lake.commit("t", numbered(0, 10))
    lake.broker.stop()
    outside.is_cut_off = True
    lake.broker.start()
    lake.wait_trouble("t", "waiting", "status 404")
    outside.is_cut_off = False
    assert lake.settle("t")["rows"] == 10


def test_names_of_other_programs_are_skipped(store: FakeS3, new_lake: NewLake) -> None:
    store.objects |= {f"lake/kafka/t/metadata/{name}": b"x" for name in FOREIGN}
    lake = new_lake(ON_S3)
    lake.create("t")
    lake.commit("t", numbered(0, 10))
    lake.assert_exact("t")


def test_uploads_ask_for_the_encryption_of_the_settings(store: FakeS3, new_lake: NewLake) -> None:
    store.fault = demanding("aws:kms", "alias/k")
    lake = new_lake(ON_S3 | {"chronik.table.storage.s3.sse.key": "alias/k"})
    lake.create("t")
    lake.commit("t", numbered(0, 10))
    lake.assert_exact("t")


@pytest.mark.parametrize("place", ["settings", "file"])
def test_temporary_keys_stand_in_the_settings_or_a_file(store: FakeS3, new_lake: NewLake, tmp_path, place: str) -> None:
    keys = {"aws.access.key.id": "own", "aws.secret.access.key": "secret", "aws.session.token": "token"}
    if place == "file":
        (tmp_path / "keys").write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
        keys = {"aws.credentials.file": str(tmp_path / "keys")}
    lake = new_lake(ON_S3 | {f"chronik.table.storage.{key}": value for key, value in keys.items()})
    lake.create("t")
    lake.commit("t", numbered(0, 10))
    writes = [it for it in store.requests if it.operation == "PUT"]
    assert {(it.user, it.headers["x-amz-security-token"]) for it in writes} == {("own", "token")}


def test_a_store_may_take_one_write_a_second_for_each_name(store: FakeS3, new_lake: NewLake) -> None:
    store.fault = OneWriteASecond()
    lake = new_lake(ON_S3)
    lake.create("t")
    lake.commit("t", numbered(0, 10))
    lake.assert_exact("t")
