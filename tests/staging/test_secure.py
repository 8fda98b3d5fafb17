"""Staging on nodes with TLS and SASL on every listener, with ACLs and teams."""

import json
from typing import Any

import pytest

from security.acls import TOPIC_REFUSED, plain_users
from security.certificates import Authority
from security.logins import PLAIN
from security.logins import plain_users as users_with_own
from staging.buckets import serve_bucket
from staging.loads import read, values, write
from staging.racks import PATIENT, ROOMY, STAGED, new_racks
from support.commands import output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import write_properties
from support.reading import assert_same
from support.routes import CALM
from support.serving import scratch
from teams.shared import MIB, POLICY_VIOLATION, SETTINGS, USERS, login, team

pytestmark = pytest.mark.chronik_only

SENT = values(90)
SIZE = sum(map(len, SENT))


class Secure:
    """The team `ads` may store 4 MiB, and its user may read `pay.t`."""

    def __init__(self, request: pytest.FixtureRequest):
        self.bucket, root = serve_bucket(request), scratch(request)
        self.ca = Authority(root / "certificates")
        settings = SETTINGS | ROOMY | PATIENT | CALM | self.bucket.settings() | plain_users("PLAINTEXT", USERS)
        protocols = ",".join(f"{name}:SASL_SSL" for name in ("PLAINTEXT", "BROKER", "CONTROLLER"))
        settings |= {"listener.security.protocol.map": protocols} | self.ca.broker_properties(self.ca.server())
        for key in ("enabled.mechanisms", "mechanism.inter.broker.protocol", "mechanism.controller.protocol"):
            settings[f"sasl.{key}"] = PLAIN
        for between in ("BROKER", "CONTROLLER"):
            settings |= users_with_own({"node": "node"}, between, username="node", password="node")
        self.racks = new_racks(request, settings)
        for node in self.racks.nodes:
            node.spawn()
        for node in self.racks.nodes:
            node.wait_for_line("Kafka Server started")
        topics = [{"name": it, "partitions": 3, "config": STAGED} for it in ("ads.t", "pay.t", "pay.closed")]
        reading = {"allow": "User:ads", "topic": "pay.closed", "operations": ["read", "describe"]}
        sections = {"teams": [team("ads", limits={"bytes": "4M"}), team("pay")], "topics": topics, "acls": [reading]}
        (root / "file.yaml").write_text(json.dumps(sections))
        own = write_properties(root / "root", login("root").java() | self.ca.java() | {"security.protocol": "SASL_SSL"})
        output_of(self.racks.bootstrap, "--command-config", own, "apply", root / "file.yaml")

    def client(self, user: str) -> dict[str, Any]:
        """In rack b."""
        config = self.racks.client("b") | self.ca.librdkafka() | login(user).librdkafka()
        return config | {"security.protocol": "SASL_SSL"}


@pytest.fixture(scope="module")
def secure(request: pytest.FixtureRequest) -> Secure:
    return Secure(request)


def test_records_are_staged_between_nodes_that_log_in_over_tls(secure: Secure):
    config = secure.client("pay")
    assert not any(write(config, "pay.t", SENT[:3]))
    with secure.racks.staging(SIZE):
        assert not any(write(config, "pay.t", SENT))
        stored = read(secure.racks, "pay.t", "b", 3 + len(SENT), **config, group_id="pay.g")
    assert_same(stored, SENT[:3] + SENT, "the records")


def test_nothing_of_a_user_without_write_reaches_the_bucket(secure: Secure):
    writes = secure.bucket.count("PUT")
    assert set(write(secure.client("ads") | {"acks": "all"}, "pay.closed", SENT)) == {TOPIC_REFUSED}
    assert secure.bucket.count("PUT") == writes
    assert not any(write(secure.client("pay") | {"acks": "all"}, "pay.closed", SENT))
    assert secure.bucket.count("PUT") > writes


def test_a_team_is_refused_at_its_bytes_and_keeps_what_was_acknowledged(secure: Secure):
    config, codes = secure.client("ads") | {"acks": "all"}, []
    is_refused = lambda: codes.extend(write(config, "ads.t", SENT)) or POLICY_VIOLATION in codes
    wait_until("the limit", PATIENCE_S, is_refused)
    assert set(codes) == {0, POLICY_VIOLATION}
    # Three replicas count. The last object may go beyond the limit.
    assert 4 * MIB / 2 <= 3 * codes.count(0) * len(SENT[0]) <= 4 * MIB + 2 * 3 * SIZE
    stored = read(secure.racks, "ads.t", "b", codes.count(0), **secure.client("ads"), group_id="ads.g")
    assert len(stored) == codes.count(0) and set(stored) <= set(SENT)
