"""The table that Chronik's settings are compared with is that of Kafka's own code."""

from pathlib import Path

from support.harness import REPOSITORY
from support.kafka_tools import run_tool
from support.tools import require_tool

TABLE = REPOSITORY / "core/model/testdata/kafka-4.4.0-keys.tsv"
PROGRAM = Path(__file__).with_name("KeyTable.java")


def test_types_defaults_rules_and_update_modes_are_those_in_kafkas_jars():
    require_tool("java")
    assert run_tool(str(PROGRAM)).splitlines() == TABLE.read_text().splitlines(), f"{PROGRAM.name} prints the new table"
