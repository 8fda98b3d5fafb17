"""Runs that select different topics for one place, and places that are mistyped."""

import subprocess

import pytest

from backup.backups import backup, read_snapshot, refusal, snapshot_path, write_snapshot
from support.admin import create_topic
from support.commands import command
from support.deadline import PATIENCE_S
from support.harness import server_binary

pytestmark = pytest.mark.chronik_only


@pytest.fixture
def source(started) -> str:
    """The address of a broker with the topics a, b and c."""
    bootstrap = started().bootstrap
    for topic in "abc":
        create_topic(bootstrap, topic)
        subprocess.run([server_binary(), "produce", topic, "record", "-X", bootstrap], check=True)
    return bootstrap


def numbers(place) -> list[int]:
    return [it["snapshot"] for it in backup("list", place)]


@pytest.mark.gate
def test_prune_keeps_the_newest_copy_of_topics_that_later_runs_left_out(source, tmp_path):
    for selection in ([], [], ["--topic", "a"], ["--exclude", "c"], ["--topic", "a"], ["--topic", "a"]):
        backup("create", tmp_path, *selection, brokers=source)
    planned = backup("prune", tmp_path, "--keep", "0s", "--dry-run")
    assert backup("prune", tmp_path, "--keep", "0s") == planned | {"dry_run": False}
    assert numbers(tmp_path) == [2, 4, 6]
    assert planned["kept_for_topics"] == {"b": 4, "c": 2}
    assert "snapshot 2 stays: it has the newest copy of topic c" in planned["notes"][0]
    assert backup("verify", tmp_path)["sound"]

    for _ in range(2):
        backup("create", tmp_path, brokers=source)
    snapshot_path(tmp_path, 7).unlink()
    assert "between 6 and 8 is missing" in refusal(3, "verify", tmp_path)
    assert backup("prune", tmp_path, "--keep", "0s")["notes"] == []
    assert numbers(tmp_path) == [8]


def test_prune_names_a_last_copy_that_goes_and_spares_one_that_a_later_run_could_not_read(source, tmp_path):
    for _ in range(2):
        backup("create", tmp_path, brokers=source)
    snapshot = read_snapshot(tmp_path, 2)
    a, b, _deleted = snapshot["topics"]
    write_snapshot(tmp_path, snapshot | {"topics": [a, b]})
    planned = backup("prune", tmp_path, "--keep", "0s", "--dry-run")
    assert planned["notes"] == ["would remove the last copy of topic c, in snapshot 1"]
    assert planned["removed_topics"] == {"c": 1}

    b["partitions"][0] |= {"end": 0, "files": [], "missing": "it has no leader"}
    write_snapshot(tmp_path, snapshot | {"topics": [a, b]})
    report = backup("prune", tmp_path, "--keep", "0s")
    assert (report["kept_for_topics"], report["removed_topics"], numbers(tmp_path)) == ({"b": 1}, {}, [1, 2])


def test_restore_and_drill_name_what_is_left_out_and_where_it_is(source, started, tmp_path):
    target = started().bootstrap
    backup("create", tmp_path, "--exclude", "c", brokers=source)
    backup("create", tmp_path, "--topic", "a", brokers=source)
    assert "--snapshot 1" in refusal(2, "restore", tmp_path, "--topic", "b", brokers=target)
    for report in (backup("restore", tmp_path, brokers=target), backup("drill", tmp_path)):
        assert report["left_out"] == {"b": 1, "c": None}
        assert "this snapshot leaves out topic b: restore from --snapshot 1 with --topic" in report["notes"]
    report = backup("restore", tmp_path, "--snapshot", "1", "--topic", "b", brokers=target)
    assert (report["topics"], report["left_out"]) == (1, {})


def test_an_exclusion_that_matches_nothing_gets_a_note(source, started, tmp_path):
    note = "--exclude bb matches no topic"
    assert backup("create", tmp_path, "--exclude", "bb,c*", brokers=source)["notes"] == [note]
    assert backup("drill", tmp_path, "--exclude", "bb,c*")["notes"] == [note]
    assert note in backup("restore", tmp_path, "--exclude", "bb,c*", brokers=started().bootstrap)["notes"]


def test_a_mistyped_place_makes_no_directory(source, tmp_path):
    def create(place: str) -> subprocess.CompletedProcess:
        return command(source, "backup", "create", place, cwd=tmp_path, timeout_s=PATIENCE_S)

    for place in ("s3:/bucket/p", "s3:bucket", "~/x", "$HOME/x"):
        done = create(place)
        assert (done.returncode, f"write ./{place}" in done.stderr) == (2, True), done.stderr
    assert list(tmp_path.iterdir()) == []
    assert create("./s3:/bucket/p").returncode == 0
