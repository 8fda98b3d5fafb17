"""The catalog port, and commits to an outside catalog."""

import json
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from ecosystem.deployment import ADMIN, APP, Deployment
from remote.fake_s3 import FakeS3
from schemas.registries import basic
from security.logins import PLAIN, plain_users
from support.clusters import Cluster
from support.commands import said_by
from support.deadline import watch
from support.harness import HOST
from support.web import Endpoint, serving_http
from table.engines import DuckDb, Spark
from table.lakes import ON_S3, TABLE, Lake, consumed, in_order, numbered, raw, s3_properties

pytestmark = pytest.mark.chronik_only


def test_engines_list_tables_and_are_told_what_is_missing(lake: Lake, spark: Spark) -> None:
    lake.create("shop.eu-orders")
    lake.write("plain", ["no table"])
    lake.settle("shop.eu-orders")
    catalog, port = lake.catalog, Endpoint(lake.url)
    assert (catalog.list_namespaces(), catalog.list_namespaces("kafka")) == ([("kafka",)], [])
    assert catalog.namespace_exists("kafka") and not catalog.namespace_exists("other")
    assert catalog.table_exists("kafka.shop_eu-orders") and not catalog.table_exists("kafka.plain")
    assert lake.rows("shop.eu-orders") == DuckDb(lake).rows("shop_eu-orders") == []
    assert [it["name"] for it in DuckDb(lake).sql("SHOW ALL TABLES")] == ["shop_eu-orders"]
    assert [it["tableName"] for it in spark.sql(f"SHOW TABLES IN {spark.reading(lake)}.kafka")] == ["shop_eu-orders"]
    assert port.request("GET /v1/namespaces/kafka/tables/no%2Fname").status == 404
    assert port.request("DELETE /v1/namespaces/kafka/tables/shop_eu-orders").status == 406


def test_a_caller_needs_read_on_the_topic_at_any_node(cluster: Cluster, tmp_path: Path) -> None:
    """The writers need no ACL, also for the partitions of other nodes."""
    lakes = [Lake(node) for node in cluster.nodes]
    for node in cluster.nodes:
        node.properties["chronik.table.url"] = str(tmp_path / "lake")
    deployment = Deployment(cluster, tmp_path, is_secure=True)
    for topic in ("app.orders", "secret", "gone"):
        deployment.create(topic)
        deployment.write(topic, numbered(0, 30, keys=30))
        deployment.run("config", "set", "--topic", topic, *(f"{key}={it}" for key, it in TABLE.items()))
    deployment.allow("--operation=describe", "--topic=secret")
    rows = lambda: [it["rows"] for it in json.loads(deployment.run("table", "status", "-o", "json"))]
    watch("all tables", rows, lambda it: it == [30] * 3)
    deployment.run("topic", "delete", "gone")

    tls = ssl.create_default_context(cafile=deployment.authority.librdkafka()["ssl.ca.location"])
    admin, app = (basic(it.user, it.secret) for it in (ADMIN, APP))
    for port in (Endpoint(it.url.replace("http:", "https:"), tls=tls) for it in lakes):
        get = lambda path, who, port=port: port.request(f"GET /v1/namespaces/kafka/tables{path}", headers=who)
        paths = ("/app_orders", "/secret", "/gone", "/missing")
        assert [get(it, admin).status for it in paths] == [200, 200, 200, 404]
        assert [get(it, app).status for it in paths] == [200, 403, 403, 403]
        assert [it["name"] for it in json.loads(get("", app).body)["identifiers"]] == ["app_orders"]
        assert [get("/app_orders", it).status for it in ({}, basic("app", "wrong"))] == [401, 401]


@pytest.mark.filterwarnings("ignore:.*OAuth2 server URI")
def test_engines_log_in_with_client_credentials_and_learn_where_the_bucket_is(
    store: FakeS3, new_lake: Callable[..., Lake], spark: Spark
) -> None:
    """One node writes the table, and the port of another wants a password."""
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.exceptions import OAuthError

    writer, password = new_lake(ON_S3), "se:c ret+&%"
    writer.create("t")
    writer.commit("t", numbered(0, 10))
    sasl = {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": PLAIN}
    lake = new_lake(ON_S3 | sasl | plain_users({"ann": password}, "PLAINTEXT"))
    keys = {name: it for name, it in s3_properties().items() if "access" in name}
    catalog = RestCatalog("chronik", uri=lake.url, credential=f"ann:{password}", **keys)
    assert s3_properties().items() <= catalog.properties.items()
    table = catalog.load_table("kafka.t")
    assert not table.config, "DuckDB would take it in place of its own keys and endpoint"
    assert in_order(table.scan().to_arrow().to_pylist()) == writer.rows("t")
    own_address = {"s3.endpoint": f"http://{HOST}:{store.server_port}/"}
    table = RestCatalog("chronik", uri=lake.url, credential=f"ann:{password}", **own_address).load_table("kafka.t")
    assert own_address.items() <= table.io.properties.items()
    with pytest.raises(OAuthError, match="invalid_client"):
        RestCatalog("chronik", uri=lake.url, credential="ann:wrong")

    store.requests.clear()
    login = f"CLIENT_ID 'ann', CLIENT_SECRET '{password}', OAUTH2_SERVER_URI '{lake.url}/v1/oauth/tokens'"
    assert raw(DuckDb(lake, login).rows("t")) == consumed(writer.bootstrap, "t")
    assert {it.user for it in store.requests} == {"tests"}
    in_spark = spark.reading(lake, store, credential=f"ann:{password}")
    assert spark.sql(f"SELECT max(_kafka.offset) AS last FROM {in_spark}.kafka.t") == [{"last": 9}]

    port, grant = Endpoint(lake.url), b"grant_type=client_credentials"
    ask = lambda form, headers=None: port.request("POST /v1/oauth/tokens", form, headers)
    bearer = {"Authorization": "Bearer " + json.loads(ask(grant, basic("ann", password)).body)["access_token"]}
    exchange = b"grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Atoken-exchange"
    assert [ask(exchange, it).status for it in (bearer, basic("ann", password))] == [401, 200]
    assert [ask(it).status for it in (grant, b"grant_type=password", b"", b"\xff=%")] == [401, 400, 400, 400]
    assert ask(grant, basic("ann", password) | {"Origin": "http://other.example"}).status == 403
    changed = {"Authorization": bearer["Authorization"][:-8]}
    assert [port.request("GET /v1/namespaces", headers=it).status for it in (bearer, changed, {})] == [200, 401, 401]


@pytest.mark.parametrize(
    ("key", "value"), [("token", "first"), ("credential", "id:se:c&ret"), ("signing.name", "glue")]
)
def test_an_outside_catalog_takes_each_commit_once(
    store: FakeS3, new_lake: Callable[..., Lake], key: str, value: str
) -> None:
    from table.outside import OutsideCatalog

    store.ignores_conditions = True
    with serving_http(OutsideCatalog()) as outside:
        settings = {"url": outside.url, "warehouse": "main", key: value}
        lake = new_lake(ON_S3 | {f"chronik.table.catalog.{name}": it for name, it in settings.items()})
        lake.create("t")
        lake.settle("t")
        outside.table.properties["history.expire.min-snapshots-to-keep"] = "3"
        for number, faults in enumerate([["lost"], ["late"], []] * 3):
            outside.faults = list(faults)
            lake.commit("t", numbered(number, 1))
        outside.token = "second"
        lake.write("t", numbered(10, 1))
        if key == "token":
            lake.wait_trouble("t", "waiting", "status 401")
            outside.token = "first"
        lake.assert_exact("t")
        assert (outside.conflicts, len(outside.table.snapshots), store.names(".json")) == (3, 3, [])
        assert "c&ret" not in lake.broker.stderr() + said_by(lake.bootstrap, "config", "get", "--broker", "1", status=0)

        old = set(store.names("/data/"))
        lake.run("table", "drop", "t", "--table-config", lake.broker.root / "server.properties")
        lake.write("t", numbered(11, 1))
        lake.assert_exact("t")
        assert not old & set(store.names())
