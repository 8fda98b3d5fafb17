"""The alert rules of tables, on what a node's metrics say before and after each trouble."""

import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from cluster.prometheus import MONITORING
from support.admin import delete_records, set_config
from support.deadline import PATIENCE_S, watch
from support.metrics import scrape
from support.tools import require_tool
from table.lakes import TABLE, UPSERT, Lake, Row, numbered, record
from table.test_table_gaps import OFF

pytestmark = pytest.mark.chronik_only

# Each scrape stands for so many minutes.
MINUTES = 30


def firing(minute: int, **topics: str) -> Row:
    """That just these alerts fire then, each for its topic."""
    samples = [
        {"labels": f'{{alertname="ChronikTable{name}",topic="{it}"}}', "value": 1} for name, it in topics.items()
    ]
    query = 'count by (alertname, topic) (ALERTS{alertname=~"ChronikTable.*",alertstate="firing"})'
    return {"expr": query, "eval_time": f"{minute}m", "exp_samples": samples}


def test_each_alert_fires_for_its_trouble_alone(lake: Lake, tmp_path: Path) -> None:
    for topic in ("sound", "stopped", "gap", "renamed"):
        lake.create(topic)
        lake.commit(topic, [lake.avro(topic, record(n="int"))({"n": 1})])
    before = scrape(lake.broker)

    set_config(lake.bootstrap, "stopped", UPSERT)
    set_config(lake.bootstrap, "gap", OFF)
    watch("the end of the writer", lambda: lake.status("gap"), lambda it: not it)
    lake.write("gap", numbered(0, 5))
    delete_records(lake.bootstrap, TopicPartition("gap", 0, 6))
    set_config(lake.bootstrap, "gap", TABLE)
    lake.settle("gap")
    schema = record(m="int")
    schema["fields"][0]["aliases"] = ["n"]
    lake.commit("renamed", [lake.avro("renamed", schema)({"m": 2})])
    lake.wait_trouble("stopped", "stopped", "mode append")
    after = scrape(lake.broker)

    def values(name: str) -> str:
        return " ".join(str(it.get(name, "stale")) for it in (before, after) for _ in range(MINUTES))

    series = [{"series": it, "values": values(it)} for it in {*before, *after} if it.startswith("chronik_table_")]
    expected = [
        firing(MINUTES - 1),
        firing(MINUTES + 11, NotWritten="stopped", MissesRecords="gap", ColumnsChanged="renamed"),
        firing(2 * MINUTES - 1, NotWritten="stopped", ColumnsChanged="renamed"),
    ]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": expected}
    (tmp_path / "test").write_text(json.dumps({"rule_files": [str(MONITORING / "alerts.yml")], "tests": [test]}))
    subprocess.run([require_tool("promtool"), "test", "rules", tmp_path / "test"], check=True, timeout=PATIENCE_S)
