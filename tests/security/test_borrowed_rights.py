"""Nothing acts with more rights than the user whose input it follows."""

import base64
import json
from contextlib import closing
from urllib.parse import quote_plus

import pytest

from schemas.registries import basic, fixed
from security.acls import PREFIXED, TOPIC_REFUSED, Acl
from security.logins import ADMIN, PLAIN, Login, Session, plain_users, sasl_listener
from security.tenants import ANN, PAY, Tenants, header
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL_JOURNAL
from support.serving import BrokerFactory
from support.web import Endpoint, add_port

pytestmark = pytest.mark.chronik_only


@pytest.fixture(scope="module")
def tenants(request: pytest.FixtureRequest) -> Tenants:
    return Tenants(request)


def values(tenants: Tenants, login: Login, topic: str) -> list[str]:
    return tenants.run(login, "consume", topic, "-b", "-e", "--format", "value").stdout.split()


def imitate_letter(tenants: Tenants, group: str, topic: str, offset: int) -> None:
    named = {"topic": topic, "partition": "0", "offset": str(offset), "group": group}
    headers = [{"name": f"__dlq.errors.{key}", "value": it} for key, it in named.items()]
    tenants.run(ANN, "produce", f"{group}.letters", "--format", "json", json.dumps({"value": None, "headers": headers}))


def redrive(tenants: Tenants, group: str, login: Login = ADMIN) -> list[dict]:
    words = ("group", "redrive", group, "--from", f"{group}.letters", "--to", f"{group}.again", "--execute")
    return json.loads(tenants.run(login, *words, "-o", "json").stdout)


def test_redrive_copies_nothing_of_a_topic_that_its_member_may_only_describe(tenants: Tenants):
    tenants.run(PAY, "produce", "pay.roll", "salary")
    tenants.run(ANN, "topic", "create", "ann.g.again")
    tenants.grant(Acl("ann", "Describe", "Topic", "pay.roll"))
    with closing(Session(tenants.node, ANN)) as session:
        session.ask("FindCoordinator", keyType=0, coordinatorKeys=["ann.g"])
        beat = lambda epoch, **more: session.ask(
            "ShareGroupHeartbeat", groupId="ann.g", memberId="m", memberEpoch=epoch, **more
        )
        join = lambda topic: beat(0, subscribedTopicNames=[topic])
        own = lambda: join("ann.g.again").get("assignment") or {}
        wait_until("an assignment", PATIENCE_S, lambda: own().get("topicPartitions"))
        assert join("pay.roll")["errorCode"] == TOPIC_REFUSED
        beat(-1)
    tenants.run(ADMIN, "group", "reset-offsets", "ann.g", "--all-topics", "--to-latest", "--execute", status=None)
    imitate_letter(tenants, "ann.g", "pay.roll", 0)
    (row,) = redrive(tenants, "ann.g")
    assert values(tenants, ANN, "ann.g.again") == [] and row["later"] == 1


def test_redrive_leaves_a_record_until_the_group_has_come_to_it(tenants: Tenants):
    tenants.run(ADMIN, "topic", "create", "pay.jobs", "ann.h.again", "--partitions", 1)
    tenants.run(PAY, "produce", "pay.jobs", "first", "second", "third")
    reset = ("group", "reset-offsets", "ann.h", "--share", "--topic", "pay.jobs", "--execute", "--to-offset")
    tenants.run(ADMIN, *reset, 2)
    tenants.run(ANN, "topic", "create", "ann.h.letters", "--partitions", 1)
    for offset in (0, 2, 1):
        imitate_letter(tenants, "ann.h", "pay.jobs", offset)
    for originals in (2, 0):
        (row,) = redrive(tenants, "ann.h")
        assert values(tenants, ANN, "ann.h.again") == ["first", "second"]
        assert (row["originals"], row["later"]) == (originals, 1)
    tenants.run(ADMIN, *reset, 3)
    redrive(tenants, "ann.h")
    assert sorted(values(tenants, ANN, "ann.h.again")) == ["first", "second", "third"]


def test_redrive_leaves_the_dead_letters_of_a_topic_that_its_user_may_not_describe(tenants: Tenants):
    tenants.run(ADMIN, "topic", "create", "pay.hidden", "ann.i.again", "--partitions", 1)
    tenants.run(PAY, "produce", "pay.hidden", "job")
    tenants.run(
        ADMIN, "group", "reset-offsets", "ann.i", "--share", "--topic", "pay.hidden", "--to-latest", "--execute"
    )
    imitate_letter(tenants, "ann.i", "pay.hidden", 0)
    assert [(it["missing"], it["later"]) for it in redrive(tenants, "ann.i", ANN)] == [(0, 1)]
    assert [it["originals"] for it in redrive(tenants, "ann.i")] == [1]


def test_an_alias_needs_a_right_on_its_target_and_no_deletion_follows_it(tenants: Tenants):
    registry, alias = tenants.registry, {"alias": "pay.a-value"}
    registry.register("pay.a-value", fixed(1), **header(PAY))
    registry.register("ann.a-value", fixed(2), **header(ANN))
    status = registry.ask("PUT /config/ann.a-value", alias, **header(ANN))[0]
    # As an earlier release may have stored it.
    registry.get("PUT /config/ann.a-value", alias, **header(ADMIN))
    for more in ((), ("--permanent",)):
        said = tenants.run(ADMIN, "schema", "delete", "ann.a-value", *more, status=None).stderr
        assert registry.get("GET /subjects/pay.a-value/versions", **header(PAY)) == [1]
        assert "ann.a-value is an alias" in said
    assert registry.error("DELETE /subjects/ann.a-value/versions/1", **header(ADMIN)) == 42205
    assert status == 403


def test_a_subject_has_the_acls_of_its_topic_in_every_context(tenants: Tenants):
    registry, eve = tenants.registry, Login(ADMIN.mechanism, "eve", "password-of-eve")
    with closing(Session(tenants.node)) as session:
        session.add_user(eve)
    tenants.grant(Acl("eve", "All", "Topic", "*"), Acl("eve", "All", "Topic", "pay", PREFIXED).denied())
    registry.register(":.prod:pay.c-value", fixed(3), **header(ADMIN))
    for line in ("GET /subjects/:.prod:pay.c-value/versions/1", "DELETE /contexts/.prod/subjects/pay.c-value"):
        assert registry.error(line, **header(eve)) == 40301
        registry.get(line, **header(PAY))


def test_an_owner_learns_who_refers_to_a_schema(tenants: Tenants):
    registry = tenants.registry
    registry.register("pay.b-value", fixed(4), **header(PAY))
    tenants.grant(Acl("ann", "Describe", "Topic", "pay.b"))
    references = [{"name": "F", "subject": "pay.b-value", "version": 1}]
    hers = registry.register("ann.b-value", {"schema": '["null", "F"]', "references": references}, **header(ANN))
    assert registry.get("GET /subjects/pay.b-value/versions/1/referencedby", **header(PAY)) == [hers]
    assert "version 1 of ann.b-value" in registry.ask("DELETE /subjects/pay.b-value", **header(PAY))[1]["message"]


def test_a_table_has_only_the_columns_of_schemas_that_its_producers_may_read(tenants: Tenants):
    def framed(subject: str, field: str, login: Login) -> str:
        schema = {"type": "record", "name": "R", "fields": [{"name": field, "type": "int"}]}
        number = tenants.registry.register(subject, {"schema": json.dumps(schema)}, **header(login))
        return json.dumps({"value_hex": f"00{number:08x}02"})

    settings = ("chronik.schema.decode=true", "chronik.table.enable=true", "chronik.table.lag.ms=100")
    tenants.run(ANN, "topic", "create", "ann.table", "--partitions", 1, *(f"--config={it}" for it in settings))
    tenants.grant(Acl("ann", "Describe", "Topic", "com.Shared"))
    framed("pay.d-value", "in_both", PAY)
    records = [framed("pay.e-value", "salary", PAY), framed("com.Shared", "in_both", ADMIN)]
    tenants.run(ANN, "produce", "ann.table", "--format", "json", *records, framed("ann.table-value", "last", ANN))
    load = lambda: tenants.ports["catalog"].request("GET /v1/namespaces/kafka/tables/ann_table", None, header(ANN)).body
    wait_until("the last column", PATIENCE_S, lambda: b'"name":"last"' in load())
    assert b"salary" not in load() and b"in_both" in load()


def test_strangers_get_verdicts_and_the_status_needs_describe_on_the_cluster(tenants: Tenants):
    ask = lambda path, headers=None: tenants.ports["metrics"].request(f"GET {path}", None, headers)
    callers = (None, basic("admin", "wrong"), header(ANN), header(ADMIN))
    assert [ask("/v1/cluster/status", it).status for it in callers] == [401, 401, 403, 200]
    assert "Basic" in ask("/v1/cluster/status").headers["WWW-Authenticate"]
    assert json.loads(ask("/v1/cluster/status?healed=all").body).keys() == {"ok", "blocked_by"}


def test_probes_and_verdicts_tell_a_stranger_no_names(tenants: Tenants):
    tenants.run(PAY, "topic", "create", "pay.unknown")
    ask = lambda headers: tenants.ports["metrics"].request("GET /v1/cluster/status?safe_to_stop", None, headers)
    local, distant = ask(None), ask({"X-Forwarded-For": "192.0.2.1"})
    assert (local.status, distant.status) == (503, 503) and b"no replica can stand in" in local.body
    assert json.loads(distant.body)["blocked_by"] == [{"reason": "no-spare", "message": "no-spare"}]


def test_metrics_can_need_a_login(request: pytest.FixtureRequest):
    port = Tenants(request, {"metrics.authentication.enable": "true"}).ports["metrics"]
    answers = [port.request("GET /metrics", None, it) for it in (None, header(ANN), header(ADMIN))]
    assert [(it.status, b"chronik_connections" in it.body) for it in answers] == [(401, 0), (403, 0), (200, 1)]
    assert port.request("GET /readyz").status == 200


@pytest.mark.parametrize(("setting", "status"), [(None, 403), ("false", 200)])
def test_a_stranger_gets_the_metrics_only_if_they_are_opened(request: pytest.FixtureRequest, setting, status: int):
    port = Tenants(request, {"metrics.authentication.enable": setting} if setting else {}).ports["metrics"]
    assert port.request("GET /metrics", None, {"X-Forwarded-For": "192.0.2.1"}).status == status
    assert port.request("GET /metrics").status == 200


def test_the_catalog_port_tells_neither_of_tables_of_others_nor_the_errors_of_their_store(tenants: Tenants):
    load = lambda name, login: tenants.ports["catalog"].request(
        f"GET /v1/namespaces/kafka/tables/{name}", None, header(login)
    )
    tenants.grant(Acl("ann", "Read", "Topic", "pay_", PREFIXED))
    tenants.run(
        PAY, "topic", "create", "pay.t", "--config=chronik.table.enable=true", "--config=chronik.table.lag.ms=100"
    )
    tenants.run(PAY, "produce", "pay.t", "row")
    wait_until("the table", PATIENCE_S, lambda: load("pay_t", PAY).status == 200)
    assert [load(it, ANN).status for it in ("pay_t", "pay_none")] == [404, 404]

    (folder := tenants.node.root / "lake/kafka/ann_broken/metadata").mkdir(parents=True)
    (folder / "v1.metadata.json").write_text("no JSON")
    answer = load("ann_broken", ANN)
    assert answer.status == 503 and b"the node's log says why" in answer.body


def ask_token(tenants: Tenants, headers: dict[str, str]) -> tuple[int, dict]:
    answer = tenants.ports["catalog"].request("POST /v1/oauth/tokens", b"grant_type=client_credentials", headers)
    return answer.status, json.loads(answer.body)


@pytest.mark.parametrize("login", [ANN, PAY], ids=["SCRAM", "PLAIN"])
def test_a_token_of_the_catalog_port_hides_the_password_ends_and_is_good_only_there(tenants: Tenants, login: Login):
    issued = ask_token(tenants, header(login))[1]
    token = issued["access_token"]
    parts = [base64.urlsafe_b64decode(it[: len(it) // 4 * 4]) for it in token.split("~")]
    assert login.secret[:6].encode() not in b"".join(parts) and issued["expires_in"] == 3_600

    bearer = lambda token: {"Authorization": f"Bearer {token}"}
    status = lambda port, path, token: tenants.ports[port].request(f"GET {path}", None, bearer(token)).status
    assert [status("catalog", "/v1/namespaces", token), status("registry", "/subjects", token)] == [200, 401]
    expiry = token.split("~")[2]
    assert status("catalog", "/v1/namespaces", token.replace(expiry, str(int(expiry) + 1))) == 401
    assert ask_token(tenants, bearer(token))[0] == 401


def test_a_token_does_not_follow_from_a_password_of_plain_alone(new_broker: BrokerFactory):
    """If it did, whoever has a token could test guesses against it, as the second server does."""
    ports = []
    for _ in range(2):
        node = new_broker(properties=SMALL_JOURNAL)
        node.properties |= sasl_listener(node, PLAIN) | plain_users({PAY.user: PAY.secret})
        node.properties |= {"chronik.table.url": str(node.root / "lake")}
        ports.append(Endpoint(f"http://{node.host}:{add_port(node, '--catalog-port')}"))
        node.start()
    issued = ports[0].request("POST /v1/oauth/tokens", b"grant_type=client_credentials", header(PAY))
    bearer = {"Authorization": f"Bearer {json.loads(issued.body)['access_token']}"}
    assert [port.request("GET /v1/namespaces", None, bearer).status for port in ports] == [200, 401]


def test_the_token_endpoint_takes_a_password_as_it_is_and_form_encoded(tenants: Tenants):
    secrets = (ANN.secret, quote_plus(ANN.secret), "a%2Bc")
    assert [ask_token(tenants, basic("ann", it))[0] for it in secrets] == [200, 200, 401]


def test_the_topic_of_dead_letters_needs_a_right_and_is_described_to_nobody_else(tenants: Tenants):
    tenants.run(ANN, "produce", "ann.jobs", "job")
    tenants.run(ANN, "group", "reset-offsets", "ann.d", "--share", "--topic", "ann.jobs", "--to-earliest", "--execute")
    choose = ("config", "set", "--group", "ann.d", "errors.deadletterqueue.topic.name=dlq.pay")
    refusal = tenants.run(ANN, *choose, status=None).stderr
    tenants.run(ADMIN, *choose)
    tells = lambda login: "does not exist" in tenants.run(login, "group", "describe", "ann.d", "-o", "json").stdout
    assert [tells(ADMIN), tells(ANN)] == [True, False]
    assert "needs Write or AlterConfigs" in refusal


@pytest.mark.parametrize("subject", ["pay.f-value", "pay.Salary"])
def test_validation_names_nothing_from_the_schema_of_another(tenants: Tenants, subject: str):
    field = {"name": f"salary{len(subject)}", "type": "string"}
    schema = {"type": "record", "name": "pay.Salary", "fields": [field]}
    number = tenants.registry.register(subject, {"schema": json.dumps(schema)}, **header(PAY))
    strategy = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy"
    settings = ("confluent.value.schema.validation=true", "chronik.schema.validation=payload", strategy)
    tenants.run(ANN, "topic", "create", f"ann.v{number}", *(f"--config={it}" for it in settings))
    record = json.dumps({"value_hex": f"00{number:08x}08"})
    said = tenants.run(ANN, "produce", f"ann.v{number}", "--format", "json", record, status=1).stderr
    assert f"schema {number}" in said and "salary" not in said.lower()


def test_no_partitions_are_added_under_the_ordered_backlog_of_a_hidden_group(request: pytest.FixtureRequest):
    tenants = Tenants(request)
    tenants.run(ADMIN, "queue", "create", "pay.mails", "--group=hidden")
    tenants.run(PAY, "topic", "alter", "pay.mails", "--partitions=2")
    tenants.run(PAY, "produce", "pay.mails", "--key=k", "job")
    grow = ("topic", "alter", "pay.mails", "--partitions=3")
    assert "is hidden from you" in tenants.run(PAY, *grow, status=3).stderr
    tenants.run(ADMIN, "group", "delete", "hidden")
    tenants.grant(Acl("pay", "Describe", "Cluster", "kafka-cluster"))
    tenants.run(PAY, *grow)
