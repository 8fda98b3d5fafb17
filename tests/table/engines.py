"""DuckDB and Spark as readers of tables, and Spark as another writer."""

import importlib.resources
import json
import os
import select
import subprocess
from itertools import count
from pathlib import Path

import pytest

from ecosystem.deployment import PROGRAM_PATIENCE_S, jars
from ecosystem.test_spark import OPENS
from remote.fake_s3 import FakeS3
from support.harness import HOST, QUICK_JVM, die_with_parent
from support.reading import assert_same
from support.tools import require_tool
from table.lakes import Lake, Raw, Row, in_order, raw, s3_properties


class DuckDb:
    """It has the tables of a catalog port as `lake.kafka.*`."""

    def __init__(self, lake: Lake, login: str = "AUTHORIZATION_TYPE 'none'"):
        duckdb = pytest.importorskip("duckdb", reason="run: tests/run --long table")
        self._db = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
        for name in ("avro", "httpfs", "iceberg"):
            folder = importlib.resources.files(f"duckdb_extension_{name}") / f"extensions/v{duckdb.__version__}"
            self._db.load_extension(f"{folder}/{name}.duckdb_extension")
        if endpoint := s3_properties().get("s3.endpoint", "").removeprefix("http://"):
            keys = "KEY_ID 'tests', SECRET 'secret', REGION 'us-east-1'"
            self.sql(f"CREATE SECRET (TYPE s3, {keys}, ENDPOINT '{endpoint}', URL_STYLE 'path', USE_SSL false)")
            # If a catalog overrules that secret, the request still goes to the tests' store, which notes its user.
            self._db.execute(f"SET s3_endpoint = '{endpoint}'; SET s3_url_style = 'path'; SET s3_use_ssl = false")
        self.sql(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{lake.url}', {login})")

    def sql(self, query: str) -> list[Row]:
        return self._db.execute(query).to_arrow_table().to_pylist()

    def rows(self, table: str) -> list[Row]:
        return in_order(self.sql(f'FROM lake.kafka."{table}"'))


class Spark:
    """One session, in a process of its own."""

    def __init__(self, folder: Path):
        self._folder, self._names = folder, (f"catalog{it}" for it in count())
        source = Path(__file__).with_name("SparkSql.java")
        javac = [require_tool("javac"), *(f"-J{it}" for it in QUICK_JVM), "-proc:none", "-cp", jars("iceberg")]
        subprocess.run([*javac, "-d", folder, source], check=True, timeout=PROGRAM_PATIENCE_S)
        flags = (*QUICK_JVM, *OPENS, f"-Djava.io.tmpdir={folder}", "-Dfile.encoding=UTF-8")
        self._process = subprocess.Popen(
            [require_tool("java"), *flags, "-cp", f".:{jars('iceberg')}", "SparkSql"],
            cwd=folder,
            env=os.environ | {"SPARK_LOCAL_IP": HOST},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=die_with_parent,
        )

    def sql(self, query: str) -> list[Row]:
        print(query, file=self._process.stdin, flush=True)
        assert select.select([self._process.stdout], [], [], PROGRAM_PATIENCE_S)[0], f"no answer to {query}"
        answer = self._process.stdout.readline()
        assert answer.startswith("["), f"{query}: {answer}"
        return json.loads(answer)

    def reading(self, lake: Lake, store: FakeS3 | None = None, **more: str) -> str:
        """The name of a new catalog for this port. It has the files that `store` has now."""
        for name, content in dict(store.objects if store else {}).items():
            (path := self._folder / "bucket" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        return self._catalog(
            {"type": "rest", "uri": lake.url} | more | ({"io-impl": "SparkSql$CopiedBucket"} if store else {})
        )

    def writing(self, lake: Lake) -> str:
        """The name of a new catalog that commits in the tables' directory."""
        return self._catalog({"type": "hadoop", "warehouse": f"file://{lake.broker.properties['chronik.table.url']}"})

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()

    def _catalog(self, properties: dict[str, str]) -> str:
        name = next(self._names)
        self.sql(f"SET spark.sql.catalog.{name}=org.apache.iceberg.spark.SparkCatalog")
        for key, value in (properties | {"cache-enabled": "false"}).items():
            self.sql(f"SET `spark.sql.catalog.{name}.{key}`={value}")
        return name


def assert_all_read(lake: Lake, spark: Spark, table: str, expected: list[Raw], store: FakeS3 | None = None) -> None:
    """pyiceberg, DuckDB and Spark find these records in a table without schemas, and count as many."""
    assert_same(raw(lake.rows(table)), expected, f"{table} by pyiceberg")
    duckdb, in_spark = DuckDb(lake), f"{spark.reading(lake, store)}.kafka.{table}"
    assert_same(raw(duckdb.rows(table)), expected, f"{table} by DuckDB")
    rows = spark.sql(
        f"SELECT _kafka.partition p, _kafka.offset o, string(_kafka.key) k, string(value) v FROM {in_spark}"
    )
    found = sorted((it["p"], it["o"], it["k"].encode(), it["v"] and it["v"].encode()) for it in rows)
    assert_same(found, expected, f"{table} by Spark")
    counted = "SELECT count(*) AS n FROM "
    assert duckdb.sql(f"{counted}lake.kafka.{table}") == spark.sql(counted + in_spark) == [{"n": len(expected)}]
