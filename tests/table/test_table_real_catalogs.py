"""Commits to other people's catalogs: Iceberg's own REST catalog, and a table bucket of SeaweedFS."""

import hashlib
import select
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from backup import seaweed
from ecosystem.deployment import PROGRAM_PATIENCE_S, jars
from remote.fake_s3 import FakeS3
from support.admin import set_config
from support.deadline import watch
from support.harness import HOST, QUICK_JVM, die_with_parent, free_port
from support.reading import assert_same
from support.tools import require_tool
from table.lakes import ON_S3, UPSERT, Lake, consumed, latest, numbered, raw, s3_properties

if TYPE_CHECKING:
    from pyiceberg.catalog import Catalog

pytestmark = pytest.mark.chronik_only

NewLake = Callable[..., Lake]
SHORT_DAY = {"chronik.table.delete.delay.ms": "1000"}


@pytest.fixture
def iceberg_url() -> Iterator[str]:
    """Of a catalog that puts tables below `s3://bucket/chosen`, unless it is told a location."""
    port, source = free_port(), Path(__file__).with_name("IcebergRest.java")
    java = [require_tool("java"), *QUICK_JVM, "-cp", jars("iceberg-rest")]
    command = [*java, str(source), HOST, str(port), "s3://bucket/chosen"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, preexec_fn=die_with_parent) as process:
        try:
            assert select.select([process.stdout], [], [], PROGRAM_PATIENCE_S)[0] and process.stdout.readline()
            yield f"http://{HOST}:{port}"
        finally:
            process.kill()


def write_and_check(lake: Lake, catalog: Catalog, topic: str, mode: dict[str, str]) -> None:
    """New columns, a new spec, merges, expired snapshots, a cleanup and a drop. `catalog` is pyiceberg's."""
    lake.create(topic, mode)
    lake.commit(topic, numbered(0, 10))
    load = lambda: catalog.load_table(("kafka", topic))
    load().transaction().set_properties({"history.expire.min-snapshots-to-keep": "3"}).commit_transaction()
    first_files = [load().current_snapshot().manifest_list, *(it.file.file_path for it in load().scan().plan_files())]
    for number in range(1, 10):
        lake.commit(topic, numbered(10 * number, 10))
    if not mode:
        set_config(lake.bootstrap, topic, {"chronik.table.partition.spec": "bucket(2, _kafka.key)"})
    lake.commit(topic, numbered(100, 10))
    watch("a cleanup", lambda: [it for it in first_files if load().io.new_input(it).exists()], lambda it: not it)

    table, expected = load(), (latest if mode else list)(consumed(lake.bootstrap, topic))
    assert_same(raw(table.scan().to_arrow().to_pylist()), expected, topic)
    assert [str(it.transform) for it in table.spec().fields] == ([] if mode else ["bucket[2]"])
    assert len(table.snapshots()) == 3 and [it["level"] for it in lake.findings()] == ["ok"]

    lake.run("table", "drop", topic, "--table-config", lake.broker.root / "server.properties")
    lake.commit(topic, numbered(110, 10))
    assert load().metadata.table_uuid != table.metadata.table_uuid
    assert not table.io.new_input(table.current_snapshot().manifest_list).exists()


@pytest.mark.parametrize(
    ("place", "mode", "folder"),
    [(ON_S3, {}, "lake"), ({"chronik.table.url": "catalog://"}, UPSERT, "chosen")],
    ids=["our-location", "its-location"],
)
def test_icebergs_own_catalog_takes_commits(
    store: FakeS3, iceberg_url: str, new_lake: NewLake, place: dict[str, str], mode: dict[str, str], folder: str
) -> None:
    from pyiceberg.catalog.rest import RestCatalog

    lake = new_lake(place | SHORT_DAY | {"chronik.table.catalog.url": iceberg_url})
    write_and_check(lake, RestCatalog("outside", uri=iceberg_url, **s3_properties()), "t", mode)
    assert store.names() == store.names(f"{folder}/kafka/t/")


def test_a_table_bucket_of_seaweedfs_takes_commits(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, new_lake: NewLake
) -> None:
    server = seaweed.serve_s3(request, "plain", has_catalog=True)
    assert server.put("buckets", '{"name": "tables"}', "s3tables") == "200"
    for name, value in server.environment().items():
        monkeypatch.setenv(name, value)
    settings = {"url": f"http://{HOST}:{server.catalog_port}", "prefix": "tables", "signing.name": "s3"}
    settings = {f"chronik.table.catalog.{name}": it for name, it in settings.items()}
    lake = new_lake({"chronik.table.url": "s3://tables"} | SHORT_DAY | settings)
    catalog = signing_catalog(settings["chronik.table.catalog.url"])
    write_and_check(lake, catalog, "appended", {})
    write_and_check(lake, catalog, "upserted", UPSERT)


def signing_catalog(url: str) -> Catalog:
    """pyiceberg with the keys of SeaweedFS. Its own SigV4 would need boto3."""
    from pyiceberg.catalog.rest import RestCatalog
    from requests import PreparedRequest, Session

    from table.outside import signature

    def sign(request: PreparedRequest) -> PreparedRequest:
        now, body = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), request.body or b""
        headers = {"host": url.removeprefix("http://"), "x-amz-content-sha256": hashlib.sha256(body).hexdigest()}
        headers["x-amz-date"], scope = now, f"{now[:8]}/us-east-1/s3/aws4_request"
        proof = signature(f"{request.method} {request.path_url}", headers, body, scope, seaweed.SECRET)
        signed = f"Credential={seaweed.KEY_ID}/{scope}, SignedHeaders={';'.join(headers)}, Signature={proof}"
        request.headers.update(headers | {"Authorization": f"AWS4-HMAC-SHA256 {signed}"})
        return request

    class Signing(RestCatalog):
        def _create_session(self) -> Session:
            session = super()._create_session()
            session.auth = sign
            return session

    return Signing("outside", uri=url, prefix="tables", **s3_properties())
