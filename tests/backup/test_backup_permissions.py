"""Brokers do not list what a user may not describe. A backup by such a user fails, unless a flag allows it."""

from contextlib import closing
from pathlib import Path

import pytest

from backup.backups import backup, refusal
from security.acls import AUTHORIZER, Acl, grant
from support import flink_ids
from support.admin import create_topic
from support.commands import output_of
from support.exchange import Peer

pytestmark = pytest.mark.chronik_only

GUARDED = AUTHORIZER | {"allow.everyone.if.no.acl.found": "true", "transaction.state.log.num.partitions": "1"}


@pytest.mark.parametrize(
    ("kind", "name", "word"), [("Topic", "pay", "pay"), ("TransactionalId", "*", "transactional ids")]
)
def test_what_the_user_may_not_describe_ends_a_backup(started, tmp_path: Path, kind: str, name: str, word: str):
    source = started(GUARDED)
    for topic in ("orders", "pay"):
        create_topic(source.bootstrap, topic)
    flink_ids.create(source.bootstrap, ["job"])
    with closing(Peer(source)) as admin:
        grant(admin, Acl("ann", "All", kind, name))

    said = refusal(1, "create", tmp_path, brokers=source.bootstrap)
    assert word in said and "--allow-denied" in said and not list(tmp_path.glob("snapshots/*"))
    report = backup("create", tmp_path, "--allow-denied", brokers=source.bootstrap)
    assert not report["complete"] and word in str(backup("list", tmp_path))
    if kind == "Topic":
        assert backup("create", tmp_path, "--exclude", "pay", brokers=source.bootstrap)["complete"]


def test_a_user_with_rights_on_one_prefix_saves_its_topics(started, tmp_path: Path):
    source = started(GUARDED)
    for topic in ("own-t", "pay"):
        create_topic(source.bootstrap, topic)
    output_of(source.bootstrap, "produce", "own-t", "kept")
    allow = ("acl", "create", "--operation=all")
    output_of(source.bootstrap, *allow, "--allow=User:ANONYMOUS", "--topic=own-", "--pattern=prefixed")
    output_of(source.bootstrap, *allow, "--allow=User:ann", "--topic=*")
    with closing(Peer(source)) as admin:
        grant(admin, Acl("ann", "All", "Cluster", "kafka-cluster"))

    create = ("create", tmp_path, "--topic", "own-t")
    assert "--allow-denied" in refusal(1, *create, brokers=source.bootstrap)
    report = backup(*create, "--allow-denied", brokers=source.bootstrap)
    assert report["topics"] == 1 and report["bytes"] > 0 and not report["complete"]
    assert "no defaults of the brokers" in str(backup("list", tmp_path))


def test_a_topic_whose_settings_are_denied_is_left_out_and_named(started, tmp_path: Path):
    source = started(GUARDED)
    for topic in ("orders", "pay"):
        create_topic(source.bootstrap, topic)
    with closing(Peer(source)) as admin:
        grant(admin, Acl("ANONYMOUS", "Read", "Topic", "pay"))

    assert "settings of topic pay" in refusal(1, "create", tmp_path, brokers=source.bootstrap)
    report = backup("create", tmp_path, "--allow-denied", brokers=source.bootstrap)
    assert report["topics"] == 1 and not report["complete"] and "lacks topic pay" in str(backup("list", tmp_path))
