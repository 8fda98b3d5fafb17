"""`apply` and `export`, on Chronik and on Apache Kafka."""

import json
import os
import textwrap
from pathlib import Path
from typing import NamedTuple

import pytest

from security.acls import AUTHORIZER
from security.certificates import Authority
from security.encrypted import add_listeners
from security.logins import ADMIN, SHA_256, SHA_512, Login, bootstrap, sasl_listener
from support import kafka_tools
from support.commands import command, json_of, output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker, ChronikBroker, KafkaBroker, write_properties
from support.serving import scratch, serve
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

EMPTY = "topics: []\nusers: []\nacls: []\nquotas: []\ngroups: []\n"
EVERYTHING = ("--delete-unlisted=topics,users,acls,quotas", "--accept-data-loss")
SHOP = """\
topics:
  - name: "007"
    partitions: 1
    replicas: 1
  - name: orders
    partitions: 2
    replicas: 1
    config:
      cleanup.policy: "compact,delete"
      min.cleanable.dirty.ratio: "0.5"
      retention.ms: 604800000
users:
  - name: ann
    mechanisms:
      SCRAM-SHA-256: 4096
      SCRAM-SHA-512: 4100
acls:
  - deny: "User:CN=Zo\u00eb, O=shop"
    group: "*"
    operations: [read]
    host: "192.0.2.1"
  - allow: User:ann
    cluster: true
    operations: [describe-configs]
  - allow: User:ann
    topic: ord
    pattern: prefixed
    operations: [read, write]
quotas:
  - user-default: true
    client-id: app
    request_percentage: 12.5
  - ip: "2001:db8::1"
    connection_creation_rate: 50
  - user: ann
    producer_byte_rate: 1048576
groups: []
"""
STRIMZI = """\
apiVersion: v1
kind: List
items:
- apiVersion: kafka.strimzi.io/v1beta2
  kind: KafkaTopic
  metadata: {name: billing, labels: {strimzi.io/cluster: east}}
  spec: {topicName: Billing_1, partitions: 2}
  status: {observedGeneration: 1}
- {kind: KafkaTopic, metadata: {name: orders, annotations: {strimzi.io/managed: "false"}}, spec: {partitions: 9}}
- {kind: KafkaTopic, metadata: {name: elsewhere, labels: {strimzi.io/cluster: west}}}
- {kind: KafkaConnect, metadata: {name: workers}}
---
kind: KafkaUser
metadata: {name: till}
spec:
  authentication: {type: tls-external}
  authorization:
    type: simple
    acls:
      - {resource: {type: transactionalId, name: till-, patternType: prefix}, operation: Write}
      - {type: deny, resource: {type: cluster}, operations: [AlterConfigs]}
  quotas: {consumerByteRate: 2000}
---
kind: KafkaUser
metadata: {name: bob}
spec:
  authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: shop, key: word}}}}
"""


class Site(NamedTuple):
    broker: Broker
    folder: Path

    def apply(self, text: str | bytes, *options: object, status: int = 0) -> str:
        """Its output, or else its error."""
        (self.folder / "f.yaml").write_bytes(text.encode() if isinstance(text, str) else text)
        done = command(
            self.broker.bootstrap, "apply", "f.yaml", "--passwords=.", *options, status=status, cwd=self.folder
        )
        return done.stdout or done.stderr

    def plan(self, text: str | bytes, *options: str) -> dict[str, list[str]]:
        told = json.loads(self.apply(text, "--dry-run", "--output=json", *options, status=3))
        return {
            key: ["{action} {kind} {name}: {detail}".format(**it) for it in told[key]] for key in ("changes", "kept")
        }

    def export(self, *options: str) -> str:
        return output_of(self.broker.bootstrap, "export", *options)

    def expect(self, text: str) -> None:
        """A broker of Kafka learns of a change a moment after its controller has answered."""
        if isinstance(self.broker, KafkaBroker):
            wait_until(f"the export {text}", PATIENCE_S, lambda: self.export() == text)
        assert self.export() == text


@pytest.fixture(scope="module", params=[ChronikBroker, KafkaBroker])
def server(request: pytest.FixtureRequest) -> Broker:
    if request.param is KafkaBroker and not (require_tool("java") and kafka_tools.installed()):
        pytest.skip("Kafka's jars are not fetched")
    return serve(request, request.param(scratch(request), AUTHORIZER | {"super.users": "User:ANONYMOUS"}))


@pytest.fixture
def site(server: Broker, tmp_path: Path) -> Site:
    """An empty cluster."""
    (tmp_path / "ann").write_text("of-ann\n")
    made = Site(server, tmp_path)
    made.apply(EMPTY, *EVERYTHING)
    made.expect(EMPTY)
    return made


@pytest.fixture
def shop(site: Site) -> Site:
    site.apply(SHOP)
    site.expect(SHOP)
    return site


def test_an_export_applied_to_an_empty_cluster_gives_the_same_export(shop: Site) -> None:
    for exported in (shop.export(), shop.export("--output=json")):
        assert "Nothing to change" in shop.apply(exported, "--dry-run", "--prune", *EVERYTHING)
        shop.apply(EMPTY, *EVERYTHING)
        shop.expect(EMPTY)
        shop.apply(exported)
        shop.expect(SHOP)


def test_files_as_people_save_them_give_the_same_plan(site: Site) -> None:
    expected = site.plan(SHOP)
    variants: list[str | bytes] = [
        SHOP.replace("\n", "\r\n").encode("utf-8-sig"),
        SHOP.replace("\n", "\r\n").encode("utf-16"),
        "---\n" + SHOP.replace("\n", "  # why\n\n").replace("acls:", "---\n\ufeffacls:") + "---",
        SHOP.replace('"007"', "007").replace("[read]", "READ").replace("1048576", "1M").rstrip(),
        SHOP.replace('"compact,delete"', "[compact, delete]").replace("describe-configs", "DescribeConfigs"),
        SHOP.replace("replicas: 1", "<<: &usual {replicas: 01, partitions: 9}", 1).replace("replicas: 1", "<<: *usual"),
    ]
    for variant in variants:
        assert site.plan(variant) == expected, variant
    assert "f.yaml:18: it has another encoding" in site.apply(SHOP.encode("latin-1"), status=2)
    site.expect(EMPTY)


def test_a_mistake_changes_nothing_and_names_its_line(site: Site) -> None:
    for right, wrong, line in [
        ("retention.ms", "retention.msec", 11),
        ("604800000", "a week", 11),
        ("2\n    replicas: 1", "2\n    replicas: 3", 7),
        ("name: ann", "name: without-password", 13),
        ("[read, write]", "[read, wirte]", 28),
        ("producer_byte_rate", "connection_creation_rate", 35),
    ]:
        assert site.apply(SHOP.replace(right, wrong), status=2).startswith(f"f.yaml:{line}: "), wrong
    site.expect(EMPTY)


def test_nothing_is_deleted_or_lowered_without_its_flag(shop: Site) -> None:
    more = SHOP.replace("partitions: 2", "partitions: 3")
    lower = more.replace("604800000", "1000")
    output_of(shop.broker.bootstrap, "produce", "orders", "--key=k", "v")
    assert "--yes" in shop.apply(lower, status=3)
    assert "--yes" in shop.apply(EMPTY, EVERYTHING[0], status=3)
    unclean = "topics: {name: orders, config: {unclean.leader.election.enable: true}}"
    assert "--yes" in shop.apply(unclean, status=3)
    assert "nothing about users" in shop.apply("topics: []", *EVERYTHING, status=2)
    assert "f.yaml:6: " in shop.apply(SHOP.replace("partitions: 2", "partitions: 1"), status=2)
    less = """
        topics: {name: orders, config: {retention.ms: 604800000, cleanup.policy: "delete, compact"}}
        users: {name: ann, mechanisms: SCRAM-SHA-512}
        acls: {allow: "User:ann", topic: ord, pattern: prefixed, operations: [read, write]}
        quotas: []"""
    removals = [
        "alter topic orders: min.cleanable.dirty.ratio: 0.5 -> default",
        "delete user ann: password for SCRAM-SHA-256",
        "delete quota user=ann: producer_byte_rate",
        "delete acl User:ann: allow describe-configs on cluster kafka-cluster (literal) from *",
    ]
    assert shop.plan(less) == {"changes": [], "kept": removals}
    assert shop.plan(less, "--prune") == {"changes": removals, "kept": []}
    shop.apply(less)
    shop.expect(SHOP)
    pruned = lower.replace('      min.cleanable.dirty.ratio: "0.5"\n', "").replace("read, write", "read")
    shop.apply(pruned, "--accept-data-loss", "--prune")
    shop.expect(pruned)


def test_other_mechanisms_replace_no_password_without_the_flag(shop: Site) -> None:
    harder = SHOP.replace("4100", "4200")
    for options in ([], ["--dry-run"]):
        assert "needs --set-passwords" in shop.apply(harder, *options, status=3)
    shop.expect(SHOP)
    shop.apply(harder, "--set-passwords")
    shop.expect(harder)


@pytest.fixture
def secured(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[Site, str]:
    """A cluster with the topic `orders`, and the option that logs in as its first user, who is no super user."""
    broker = ChronikBroker(scratch(request), dict(AUTHORIZER))
    broker.properties |= sasl_listener(broker, SHA_256, SHA_512)
    bootstrap(broker)
    site = Site(serve(request, broker), tmp_path)
    login = f"--command-config={write_properties(tmp_path / 'client.properties', ADMIN.java())}"
    site.apply("topics: {name: orders}", login)
    return site, login


@pytest.mark.gate
def test_who_deletes_all_acls_keeps_their_own(secured: tuple[Site, str]) -> None:
    site, login = secured
    before = site.export(login)
    teams = "{topics: {name: orders}, acls: {allow: 'User:shop', topic: orders, operations: write}}"
    assert "admin keeps the permissions" in site.apply(teams, "--delete-unlisted=acls", login)
    assert "Nothing to change" in site.apply(teams, "--delete-unlisted=acls", login)
    site.apply("acls: []", "--delete-unlisted=acls", login)
    assert site.export(login) == before


def test_acls_that_would_lock_their_author_out_are_refused(secured: tuple[Site, str]) -> None:
    site, login = secured
    before = site.export(login)
    for principal, operation in [("admin", "alter"), ("*", "all"), ("*", "describe")]:
        deny = f"acls: {{deny: 'User:{principal}', cluster: true, operations: {operation}}}"
        assert "lock you out: User:admin" in site.apply(deny, login, status=2)
    assert site.export(login) == before
    said = site.apply("acls: {deny: 'User:*', topic: orders, operations: delete}", login)
    assert "f.yaml:1: this deny applies to your own user" in said

    site.apply("acls: {allow: 'User:*', cluster: true, operations: all}", login)
    output_of(site.broker.bootstrap, "acl", "delete", "--allow=User:admin", "--yes", login)
    assert "lock you out" in site.apply("acls: []", "--delete-unlisted=acls", login, status=2)
    site.apply("acls: {allow: 'User:admin', cluster: true, operations: alter}", "--delete-unlisted=acls", login)


def test_a_user_is_protected_under_the_name_that_mapping_rules_give_it(request, tmp_path: Path) -> None:
    authority = Authority(tmp_path / "certificates")
    properties = AUTHORIZER | authority.broker_properties(authority.server())
    broker = ChronikBroker(scratch(request), properties | {"allow.everyone.if.no.acl.found": "true"})
    mutual = {"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/team-$1/U"}
    port = add_listeners(broker, {"MUTUAL": mutual})["MUTUAL"]
    serve(request, broker)
    login = write_properties(tmp_path / "client.properties", authority.java(authority.issue("/CN=ops")))

    def apply(text: str, status: int) -> str:
        (tmp_path / "f.yaml").write_text(text)
        words = "apply", tmp_path / "f.yaml", "--delete-unlisted=acls", f"--command-config={login}"
        done = command(f"127.0.0.1:{port}", *words, status=status)
        return done.stdout or done.stderr

    # The first ACL of the cluster closes it to all others.
    assert "lock you out: User:TEAM-OPS" in apply("acls: {allow: 'User:a', cluster: true, operations: all}", 2)
    apply("acls: {allow: 'User:TEAM-OPS', cluster: true, operations: all}", 0)
    assert "TEAM-OPS keeps the permissions" in apply("acls: []", 0)


def test_who_may_not_list_the_acls_can_not_tell_that_an_export_is_whole(secured: tuple[Site, str]) -> None:
    site, login = secured
    (site.folder / "ann").write_text("of-ann")
    site.apply("{users: {name: ann}, acls: {allow: 'User:ann', topic: '*', operations: all}}", login)
    ann = write_properties(site.folder / "ann.properties", Login(SHA_512, "ann", "of-ann").java())
    at, login = site.broker.bootstrap, f"--command-config={ann}"
    assert "--allow-denied" in command(at, "export", "--only=topics", login, status=1).stderr
    assert "name: orders" in command(at, "export", "--only=topics", "--allow-denied", login, status=0).stdout


def test_topics_that_one_may_not_describe_are_not_taken_for_missing(secured: tuple[Site, str]) -> None:
    site, login = secured
    run = lambda *words: command(site.broker.bootstrap, *words, login, status=0)
    site.apply("topics: {name: pii-names}", login)
    assert run("export").stderr == ""
    run("acl", "create", "--deny=User:admin", "--operation=all", "--topic=pii-", "--pattern=prefixed")
    refused = command(site.broker.bootstrap, "export", login, status=1)
    assert "--allow-denied" in refused.stderr and refused.stdout == ""
    some = run("export", "--allow-denied")
    assert some.stdout.startswith("# ")
    assert "name: orders" in some.stdout and "name: pii-names" not in some.stdout
    run("acl", "delete", "--allow=User:admin", "--topic=*", "--yes")
    none = run("export", "--allow-denied")
    assert "topics:" not in none.stdout
    assert "say nothing about topics" in site.apply(none.stdout, *EVERYTHING, login, status=2)
    assert "f.yaml:1: topic orders exists, but you may not describe it" in site.apply(
        "topics: {name: orders}", login, status=2
    )


def test_an_export_names_the_settings_that_it_lacks(start_broker) -> None:
    at = start_broker(properties={"log.retention.hours": "-1", "log.cleanup.policy": "compact"}).bootstrap
    output_of(at, "topic", "create", "a", "b")
    output_of(at, "config", "set", "--topic=b", "retention.ms=5")
    output_of(at, "config", "set", "--group=workers", "share.auto.offset.reset=earliest")
    output_of(at, "config", "set", "--client-metrics=all", "metrics=*")
    notes = command(at, "export", status=0).stderr
    assert "cleanup.policy=compact (2 topics), retention.ms=-1 (1 topic)" in notes
    assert "client-metrics settings of all" in notes and "workers" not in notes


def test_a_plan_warns_and_counts_as_the_other_commands_do(site: Site) -> None:
    at = site.broker.bootstrap
    assert "f.yaml:1: the * in 'billing-*' is no wildcard" in site.apply(
        "acls: {deny: 'User:ann', group: billing-*, operations: read}"
    )
    if isinstance(site.broker, KafkaBroker):
        return
    for topic in ("short", "gone"):
        output_of(at, "produce", topic, "a", "b", "c")
        output_of(at, "group", "reset-offsets", f"of-{topic}", f"--topic={topic}", "--to-offset=1", "--execute")
    file, flags = "topics: {name: short, config: {retention.ms: 1}}", ("--dry-run", "--delete-unlisted=topics")
    effects = json.loads(site.apply(file, *flags, "--json", status=3))["effects"]
    lines = {it["topic"]: it["lines"] for it in effects}
    assert lines["short"] == json_of(at, "config", "set", "--topic=short", "retention.ms=1", "--dry-run")["lines"]
    assert lines["gone"] == ["3 records to delete", "  group of-gone has not read 2 of these records"]
    said = site.apply(file, *flags, status=3)
    assert "(3 records)" in said and "group of-short has not read 2" in said


def test_numbers_are_read_as_helm_prints_them(site: Site) -> None:
    text = """
        kind: List
        items:
        - kind: KafkaTopic
          metadata: {name: t}
          spec: {partitions: 2.0, config: {retention.ms: 6.048e+08, segment.bytes: "1.073741824e+09", segment.ms: 1h}}
        - {kind: KafkaUser, metadata: {name: u}, spec: {quotas: {producerByteRate: 1.048576e+06}}}"""
    assert site.plan(text)["changes"] == [
        "create topic t: partitions=2 retention.ms=604800000 segment.bytes=1073741824 segment.ms=3600000",
        "create quota user=u: producer_byte_rate=1048576",
    ]


def test_one_run_names_all_mistakes(site: Site) -> None:
    wrong = {
        3: ("partitions: 1", "partitions: none"),
        7: ("2\n    replicas: 1", "2\n    replicas: 3"),
        9: ("compact,delete", "shred"),
        11: ("604800000", "1.5"),
        13: ("name: ann", "name: without-password"),
        21: ("192.0.2.1", "[a]"),
        28: ("[read, write]", "[read, wirte]"),
    }
    text = SHOP.replace('"192.0.2.1"', "192.0.2.1")
    for right, mistake in wrong.values():
        text = text.replace(right, mistake)
    said = site.apply(text, "missing.yaml", status=2).splitlines()
    assert said[0].startswith("cannot read missing.yaml")
    assert [int(it.split(":")[1]) for it in said[1:]] == list(wrong), said
    site.expect(EMPTY)


def test_one_run_names_all_mistakes_of_one_entry(site: Site) -> None:
    text = """
        topics: {name: "a b", partition: 3, confg: {}}
        acls: {allow: "User:a", topic: t, pattern: prefix, operations: [reed, wrote]}
        quotas: {user: a, producer_byte_rate: fast, consumer_byte_rate: slow}
        ---
        kind: KafkaTopic
        metadata: {name: t}
        spec: {partition: 1, replica: 1, config: {retention.ms: 1.5}}"""
    said = site.apply(textwrap.dedent(text), status=2)
    for word in ("a b", "partition", "confg", "prefix", "reed", "wrote", "fast", "slow", "replica"):
        assert f'"{word}"' in said, said
    assert "retention.ms" in said


def test_strimzis_resources_mean_what_they_mean_to_strimzi(shop: Site) -> None:
    assert "clusters east and west" in shop.apply(STRIMZI, status=2)
    assert shop.plan(STRIMZI, "--strimzi-cluster=east", "--delete-unlisted=topics")["changes"] == [
        "create topic Billing_1: partitions=2",
        "delete topic 007: with all its records",
        "create user bob: password for SCRAM-SHA-512",
        "create quota user=CN=till: consumer_byte_rate=2000",
        "create acl User:CN=till: deny alter-configs on cluster kafka-cluster (literal) from *",
        "create acl User:CN=till: allow write on transactional-id till- (prefixed) from *",
    ]
    (shop.folder / "shop").mkdir()
    (shop.folder / "shop/word").write_text("of-bob")
    assert "Made 5 changes" in shop.apply(STRIMZI, "--strimzi-cluster=east")
    wait_until("the last change", PATIENCE_S, lambda: "till-" in shop.export())


def test_passwords_come_from_files_and_variables(request: pytest.FixtureRequest, tmp_path: Path) -> None:
    broker = ChronikBroker(scratch(request))
    broker.properties |= sasl_listener(broker, SHA_256, SHA_512)
    bootstrap(broker)
    serve(request, broker)
    login = write_properties(tmp_path / "client.properties", ADMIN.java())
    (tmp_path / "team").mkdir()
    (tmp_path / "team/word").write_bytes("of-bob\r\n".encode("utf-16"))
    (tmp_path / "team/bob.yml").write_text("users: [{name: bob, password-file: word}]")
    (tmp_path / "ann.yaml").write_text("users: [{name: ann, password-env: WORD}]")
    for word, option, valid in [
        ("first", "--delete-unlisted=users", "first"),
        ("second", "--prune", "first"),
        ("third", "--set-passwords", "third"),
    ]:
        words = ("apply", tmp_path, "--command-config", login, option)
        assert word not in output_of(broker.bootstrap, *words, env=os.environ | {"WORD": word})
        for it in (Login(SHA_256, "ann", valid), Login(SHA_512, "ann", valid), Login(SHA_512, "bob", "of-bob"), ADMIN):
            assert it.attempt(broker.port).code == 0, (it, option)
