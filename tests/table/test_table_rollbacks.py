"""A table that another engine has rolled back is stopped until an operator decides, whatever else happens to it."""

from collections.abc import Callable
from pathlib import Path

import pytest

from security.acls import AUTHORIZER
from support.admin import set_config
from support.commands import said_by
from table.lakes import TABLE, UPSERT, Lake, Row, consumed, numbered
from table.test_table_gaps import OFF, values
from table.test_table_places import URL, restart

pytestmark = pytest.mark.chronik_only


def fill(lake: Lake, mode: Row | None = None) -> int | None:
    """The table gets 14 records. Returns the snapshot with the first 7."""
    lake.create("t", mode)
    lake.commit("t", numbered(0, 7))
    earlier = lake.table("t").metadata.current_snapshot_id
    lake.commit("t", numbered(7, 7))
    return earlier


def make_current(lake: Lake, snapshot_id: int | None) -> None:
    refs = {"main": {"type": "branch", "snapshot-id": snapshot_id}} if snapshot_id else {}
    lake.edit_metadata("t", lambda it: it.update({"current-snapshot-id": snapshot_id or -1, "refs": refs}))


def commit_of_another_engine(lake: Lake, expires: bool = False) -> None:
    """It has the same files. With `expires` it is the only snapshot that is left."""

    def edit(metadata: Row) -> None:
        parent, number = metadata["current-snapshot-id"], metadata["last-sequence-number"] + 1
        new = next(it for it in metadata["snapshots"] if it["snapshot-id"] == parent).copy()
        new |= {"snapshot-id": number, "parent-snapshot-id": parent, "sequence-number": number}
        new["summary"] = {"operation": "replace", "engine-name": "spark"}
        metadata["snapshots"] = [*([] if expires else metadata["snapshots"]), new]
        metadata |= {"current-snapshot-id": number, "last-sequence-number": number, "snapshot-log": []}
        metadata["refs"]["main"]["snapshot-id"] = number

    lake.edit_metadata("t", edit)


def wait_stopped(lake: Lake) -> Row:
    return lake.wait_trouble("t", "stopped", "rolled it back")


@pytest.mark.parametrize(("source", "kept"), [("snapshot", b"v8"), ("table", b"v1")])
@pytest.mark.parametrize("mode", [{}, UPSERT], ids=["append", "upsert"])
def test_a_rollback_stops_the_writer(lake: Lake, mode: Row, source: str, kept: bytes) -> None:
    make_current(lake, fill(lake, mode))
    lake.write("t", numbered(14, 1))
    assert "--from snapshot" in wait_stopped(lake)["advice"]
    lake.run("table", "continue", "t", "--from", source)
    status = lake.settle("t")
    assert status["missed_offsets"] == (0 if source == "snapshot" else 7)
    assert (values(lake)[b"k0"], values(lake)[b"k1"]) == (b"v14", kept)
    assert status["rows"] == len(lake.rows("t")) == (7 if mode else 15 if source == "snapshot" else 8)


def test_the_writer_goes_on_when_the_rollback_is_undone(lake: Lake) -> None:
    earlier = fill(lake)
    latest = lake.table("t").metadata.current_snapshot_id
    make_current(lake, earlier)
    wait_stopped(lake)
    make_current(lake, latest)
    lake.commit("t", numbered(14, 1))
    commit_of_another_engine(lake, expires=True)
    lake.write("t", numbered(15, 1))
    lake.assert_exact("t")


@pytest.mark.parametrize("verb", ["accept", "upgrade"])
def test_a_command_for_the_columns_leaves_the_table_stopped(lake: Lake, verb: str) -> None:
    make_current(lake, fill(lake))
    wait_stopped(lake)
    lake.run("table", verb, "t")
    lake.broker.restart()
    lake.follow(wait_stopped(lake), "continue")
    lake.assert_exact("t")


def test_the_table_stays_stopped_when_its_snapshots_expire(lake: Lake) -> None:
    make_current(lake, fill(lake))
    wait_stopped(lake)
    commit_of_another_engine(lake, expires=True)
    lake.broker.restart()
    wait_stopped(lake)
    lake.run("table", "continue", "t", "--from", "table")
    assert lake.commit("t", numbered(14, 1))["rows"] == 8


@pytest.mark.parametrize("current", ["of another engine", "none"])
def test_a_table_that_is_adopted_keeps_its_rollback(lake: Lake, tmp_path: Path, current: str) -> None:
    earlier = fill(lake)
    set_config(lake.bootstrap, "t", OFF)
    restart(lake, {URL: str(tmp_path / "new")})
    (tmp_path / "new").mkdir(exist_ok=True)
    (tmp_path / "lake/kafka").rename(tmp_path / "new/kafka")
    make_current(lake, None if current == "none" else earlier)
    if current != "none":
        commit_of_another_engine(lake)
    lake.run("table", "adopt", "t")
    set_config(lake.bootstrap, "t", TABLE)
    wait_stopped(lake)
    lake.run("table", "continue", "t", "--from", "table" if current == "none" else "snapshot")
    assert lake.commit("t", numbered(14, 1))["rows"] == (1 if current == "none" else 15)


def test_a_caller_who_sees_no_status_can_not_delete_the_topic(new_lake: Callable[..., Lake]) -> None:
    lake = new_lake(AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"})
    make_current(lake, fill(lake))
    wait_stopped(lake)
    lake.hide_status()
    said = said_by(lake.bootstrap, "topic", "delete", "t", status=1)
    assert "with Describe on the cluster" in said and len(consumed(lake.bootstrap, "t")) == 14
