"""Teams in the files for `apply`, in backups, mirrors and buckets."""

import json
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from backup.backups import backup
from mirror.mirrors import Mirror
from remote.remotes import TIERED, remote, wait_uploaded, with_bucket
from security.acls import TOPIC_REFUSED
from support.admin import commit, committed, create_topic
from support.commands import command, json_of, output_of
from support.deadline import PATIENCE_S, wait_until, watch
from teams.shared import Shared, team

pytestmark = pytest.mark.chronik_only


def test_an_entry_stands_for_its_acls_and_takes_them_along(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    acls = lambda: {(it["principal"], it["name"]) for it in json.loads(shared.run("acl", "list", "-o", "json").stdout)}
    extra = {"allow": "User:pay", "topic": "ads.t", "operations": ["read"]}
    assert shared.create("ads", "ads.t") == TOPIC_REFUSED
    shared.apply(
        teams=[team("ads", users=["ads", "pay"], limits={"bytes": "1T"}, bounds={"retention.ms": "..7d"})], acls=[extra]
    )
    assert shared.create("ads", "ads.t") == shared.create("pay", "ads.u") == 0

    exported = json.loads(shared.run("export", "-o", "json").stdout)
    assert exported["acls"] == [extra] and exported["teams"][0]["limits"] == {"bytes": str(1 << 40)}
    (path := shared.root / "export.yaml").write_text(shared.run("export").stdout)
    shared.run("apply", path, "--dry-run", "--delete-unlisted", "teams,acls")
    # A file that knows nothing of teams leaves their ACLs alone.
    assert "Nothing to change" in shared.apply("--delete-unlisted", "acls", acls=[extra])

    assert "limits.bytes" in shared.apply(teams=[team("ads")])
    assert acls() == {("User:ads", "ads."), ("User:ads", "dlq.ads."), ("User:pay", "ads.t")}
    assert shared.create("pay", "ads.v") == TOPIC_REFUSED
    history = json.loads(shared.run("config", "history", "-o", "json").stdout)
    assert (history[-1]["resource"], history[-1]["key"]) == ("team ads", "users")
    assert "ACLs would not follow" in shared.run("config", "revert", history[-1]["change"], status=1).stderr

    for words in (["export", "--only", "teams"], ["apply", path]):
        assert "AUTHORIZATION_FAILED" in shared.run(*words, user="ads", status=1).stderr
    shared.apply("--delete-unlisted", "teams", teams=[])
    assert acls() == {("User:pay", "ads.t")} and "ads.t" in shared.run("topic", "list").stdout
    assert "teams" not in json.loads(shared.run("export", "-o", "json").stdout)


def test_topics_are_held_to_the_team_of_their_file(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    topics = [{"name": f"ads.{name}", "partitions": 2} for name in "abc"]
    limited = lambda partitions: [team("ads", limits={"partitions": partitions})]
    assert "no room for 2 more" in shared.apply(teams=limited(5), topics=topics, status=2)
    assert shared.run("team", "list", "-o", "json").stdout.strip() == "[]"
    shared.apply(teams=limited(4), topics=topics[:2])
    assert "no room for 2 more" in shared.apply(teams=limited(4), topics=topics, status=2)
    shared.apply(teams=limited(6), topics=topics)
    assert shared.use_of("ads", "partitions") == 6

    for wrong, words in [
        ({"prefix": "ads.x"}, "overlaps with ads. of team ads"),
        ({"prefix": "pay*"}, "without a *"),
        ({"users": ["group:x"]}, "is nobody"),
        ({"limits": {"topics": 1}}, "unknown key"),
        ({"limits": {"bytes": "much"}}, "limits.bytes"),
        ({"bounds": {"replicas": "3..2"}}, "LEAST..MOST"),
    ]:
        said = shared.apply(teams=[team("pay") | wrong], status=2)
        assert words in said and "file.yaml:" in said


def test_apply_changes_nothing_if_the_brokers_would_refuse_a_later_step(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {"log.retention.hours": "48", "num.partitions": "3"})
    old = {"name": "pay.t", "partitions": 1, "config": {"retention.ms": "1h"}}
    pay, short = team("pay", limits={"partitions": 4}), {"retention.ms": "..1d"}
    shared.apply(teams=[pay], topics=[old])
    before, new = shared.run("export").stdout, {"name": "ads.t"}
    for words, sections in [
        ("retention.ms=172800000", {"teams": [team("ads", bounds=short)], "topics": [new]}),
        ("no room for 3 more", {"teams": [team("ads", limits={"partitions": 2})], "topics": [new]}),
        ("no replicas=3", {"teams": [team("ads", bounds={"replicas": 2})], "topics": [new]}),
        ("no node could be stopped", {"teams": [team("ads")], "topics": [new | {"replicas": 1}]}),
        ("retention.ms=172800000", {"teams": [pay | {"bounds": short}], "topics": [old | {"config": {}}]}),
        ("retention.ms=", {"teams": [pay | {"prefix": "x.", "bounds": short}], "topics": [{"name": "pay.u"}]}),
        ("has 2 of its 4", {"teams": [pay], "topics": [{"name": "pay.u"}, old | {"partitions": 2}]}),
        ("OAUTHBEARER", {"teams": [team("ads", users=["Group:sellers"])]}),
        ("OAUTHBEARER", {"topics": [new], "acls": [{"deny": "Group:x", "topic": "t", "operations": ["read"]}]}),
    ]:
        said = shared.apply("--prune", "--yes", status=2, **sections)
        assert said.count(words) == 1 and "file.yaml:" in said and shared.run("export").stdout == before, said
    shared.apply(teams=[team("ads", bounds={"retention.ms": "2d", "replicas": 3, "partitions": 3})], topics=[new])


def test_the_history_has_quotas(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    for rate in (1, 1, 2):
        shared.run("quota", "set", "--user", "bob", f"producer_byte_rate={rate}")
    shared.run("quota", "delete", "--user", "bob")
    history = lambda user: json.loads(shared.run("config", "history", "-o", "json", user=user).stdout)

    changes = history("root")

    assert [(it["old"], it["new"]) for it in changes] == [(None, "1"), ("1", "2"), ("2", None)]
    named = {(it["user"], it["resource"], it["key"]) for it in changes}
    assert named == {("User:root", "quota of user=bob", "producer_byte_rate")} and history("ads") == []
    assert "quota set" in shared.run("config", "revert", changes[-1]["change"], status=1).stderr
    shared.nodes[0].restart()
    assert history("root") == changes


def test_backups_and_mirrors_bring_teams(start_broker, tmp_path: Path):
    source, restored, mirrored = (start_broker() for _ in range(3))
    teams_of = lambda broker: json_of(broker.bootstrap, "export", "--only", "teams")["teams"]

    def apply(*teams: object) -> list[object]:
        (path := tmp_path / "teams.json").write_text(json.dumps({"teams": teams}))
        output_of(source.bootstrap, "apply", path, "--delete-unlisted", "teams")
        return list(teams_of(source))

    # The topic is beyond the limit, and comes all the same.
    create_topic(source.bootstrap, "ads.t", 3)
    expected = apply(team("ads", limits={"partitions": 2}), team("pay"))
    backup("create", tmp_path / "backup", brokers=source.bootstrap)
    assert backup("restore", tmp_path / "backup", brokers=restored.bootstrap)["notes"] == []
    assert teams_of(restored) == expected and command(restored.bootstrap, "topic", "create", "ads.u").returncode == 1

    Mirror("ads", source, mirrored).create("--rules", "all")
    watch("the teams", lambda: teams_of(mirrored), lambda it: it == expected)
    expected = apply(team("ads", limits={"groups": 1}))
    watch("the change", lambda: teams_of(mirrored), lambda it: it == expected)


def test_a_recovery_brings_a_team_with_more_groups_than_its_limit(start_broker, tmp_path: Path):
    bucket, groups = tmp_path / "bucket", [f"ads.g{number}" for number in range(30)]
    lost = start_broker(with_bucket(bucket))
    create_topic(lost.bootstrap, "ads.t", 1, TIERED)
    for group in groups:
        commit(lost.bootstrap, group, [TopicPartition("ads.t", 0, 0)])
    output_of(lost.bootstrap, "apply", "-", input=json.dumps({"teams": [team("ads", limits={"groups": 0})]}))
    output_of(lost.bootstrap, "produce", "ads.t", "x")
    wait_uploaded(lost.bootstrap, "ads.t", is_evicted=False)
    stored = lambda: b"".join(path.read_bytes() for path in bucket.glob("groups/*[0-9]"))
    wait_until("the groups in the bucket", PATIENCE_S, lambda: all(it.encode() in stored() for it in groups))
    expected = json_of(lost.bootstrap, "export", "--only", "teams")
    lost.kill9()

    new = start_broker(with_bucket(bucket))
    assert remote("recover", bucket, brokers=new.bootstrap)["groups"] == len(groups)

    assert json_of(new.bootstrap, "export", "--only", "teams") == expected
    assert all(committed(new.bootstrap, group) for group in groups)
