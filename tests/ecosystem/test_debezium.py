"""Debezium's connector for PostgreSQL, exactly once, in a distributed worker of Kafka Connect."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from ecosystem.deployment import Deployment, jars
from support.deadline import PATIENCE_S, watch
from support.harness import HOST, KAFKA_LIB, die_with_parent, free_port, write_properties
from support.kafka_tools import LOG_CONFIG

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

TOPIC = "app.public.items"
WORKER = {
    "group.id": "app",
    "exactly.once.source.support": "enabled",
    "plugin.discovery": "service_load",
    "scheduled.rebalance.max.delay.ms": 0,
    "offset.storage.partitions": 3,
    **{f"{it}.storage.topic": f"app-{it}" for it in ("config", "offset", "status")},
    **{f"{it}.converter": "org.apache.kafka.connect.json.JsonConverter" for it in ("key", "value")},
    "value.converter.schemas.enable": "false",
}
CONNECTOR = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "exactly.once.support": "required",
    "plugin.name": "pgoutput",
    "topic.prefix": "app",
    "database.hostname": HOST,
    "database.user": "postgres",
    "database.dbname": "postgres",
    "tombstones.on.delete": "false",
}
CHANGES = """
    INSERT INTO items (version) SELECT 0 FROM generate_series(1, 20);
    UPDATE items SET version = version + 1 WHERE id % 3 = 0;
    DELETE FROM items WHERE id = (SELECT min(id) FROM items)
"""


@pytest.fixture
def postgres() -> Iterator[int]:
    """The port of an empty database."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
    if not programs:
        pytest.skip("PostgreSQL is not installed")
    # It refuses to run as root.
    user, port = os.geteuid() or "postgres", free_port()
    with tempfile.TemporaryDirectory() as data:
        shutil.chown(data, user)
        create = [programs / "initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", data]
        subprocess.run(create, user=user, cwd=data, check=True, timeout=PATIENCE_S)
        serve = [programs / "postgres", "-D", data, "-k", data, "-h", HOST, f"-p{port}", "--wal_level=logical"]
        with subprocess.Popen(serve, user=user, cwd=data, preexec_fn=die_with_parent) as server:
            try:
                probe = [programs / "pg_isready", "-h", HOST, f"-p{port}"]
                watch("PostgreSQL", lambda: subprocess.call(probe), lambda status: status == 0)
                yield port
            finally:
                server.send_signal(signal.SIGQUIT)


def sql(port: int, statements: str) -> str:
    command = ["psql", "-h", HOST, f"-p{port}", "-Upostgres", "-XAtc", statements]
    return subprocess.check_output(command, text=True, timeout=PATIENCE_S)


def put(url: str, body: dict[str, str]) -> bool:
    """Whether the worker has taken it."""
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"}, method="PUT")
    with suppress(OSError), urllib.request.urlopen(request, timeout=PATIENCE_S):
        return True
    return False


def replay(deployment: Deployment) -> list[dict[str, Any]]:
    """The rows that the topic gives. A change that is repeated, or follows a gap, fails."""
    rows: dict[int, dict[str, Any]] = {}
    for change in map(json.loads, deployment.values(TOPIC)):
        if change["op"] == "d":
            del rows[change["before"]["id"]]
            continue
        row = {"note": None} | change["after"]
        assert row["version"] == rows.get(row["id"], {"version": -1})["version"] + 1, change
        rows[row["id"]] = row
    return [rows[key] for key in sorted(rows)]


def test_the_topic_equals_the_table(postgres: int, deployment: Deployment) -> None:
    run, url = partial(sql, postgres), f"http://{HOST}:{free_port()}"
    table = lambda: [{"note": None} | it for it in json.loads(run("SELECT json_agg(items ORDER BY id) FROM items"))]
    is_equal = lambda: replay(deployment) == table()
    run("CREATE TABLE items (id serial PRIMARY KEY, version int); INSERT INTO items (version) VALUES (0), (0)")
    deployment.create(TOPIC)
    deployment.allow("--operation=describe-configs", "--topic=app")
    deployment.allow("--operation=write", "--transactional-id=connect-cluster-app")
    prefixes = ("", "admin.", "consumer.", "producer.")
    clients = {prefix + key: value for prefix in prefixes for key, value in deployment.client.items()}
    write_properties(deployment.folder / "worker.properties", WORKER | clients | {"listeners": url})
    main = (f"-Dlog4j2.configurationFile={LOG_CONFIG}", "org.apache.kafka.connect.cli.ConnectDistributed")
    start = partial(deployment.start, f"{KAFKA_LIB}/*:{jars('debezium')}", *main, "worker.properties")

    start()
    connector = CONNECTOR | {"database.port": str(postgres)}
    deployment.wait("the worker", lambda: put(f"{url}/connectors/items/config", connector))
    deployment.wait("the snapshot", is_equal)
    deployment.kill_each_node(lambda: run(CHANGES))
    deployment.wait("the changes", is_equal)
    run(CHANGES)
    deployment.kill_program()
    run("ALTER TABLE items ADD note text; UPDATE items SET note = 'new', version = version + 1")
    start()
    deployment.wait("the new column", is_equal)
