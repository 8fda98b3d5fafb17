"""Kafka's own command-line tools, one JVM per call."""

import subprocess
import threading
from pathlib import Path
from unittest import SkipTest

from support.harness import KAFKA_LIB, REPOSITORY

TOOL_DEADLINE_S = 60.0
# A short life: little heap, the fastest compiler. The JVM's own warnings would go to standard output.
JVM_FLAGS = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xlog:disable"]
# The classes that the first tool has loaded. Later ones start in half the time, or ignore an archive of other jars.
ARCHIVE = REPOSITORY / "target/kafka-tools/classes.jsa"
LOG_CONFIG = REPOSITORY / "tests/kafka-tools/log4j2.xml"

TOPICS = "org.apache.kafka.tools.TopicCommand"
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
OFFSETS = "org.apache.kafka.tools.GetOffsetShell"
DELETE_RECORDS = "org.apache.kafka.tools.DeleteRecordsCommand"
PRODUCER = "org.apache.kafka.tools.ConsoleProducer"
CONSUMER = "org.apache.kafka.tools.consumer.ConsoleConsumer"
API_VERSIONS = "org.apache.kafka.tools.BrokerApiVersionsCommand"
DUMP_LOG = "org.apache.kafka.tools.DumpLogSegments"


def installed() -> bool:
    """Whether Maven has fetched the jars."""
    return any(KAFKA_LIB.glob("kafka-tools-*.jar"))


def require_jars() -> None:
    """Skips the test without them. Programs that tests start call this too, and so it does not load pytest."""
    if not installed():
        raise SkipTest(f"no Kafka tools in {KAFKA_LIB}; run: tests/run --prepare")


def java_command(tool: str, *arguments: str | Path) -> list[str]:
    """The command line that runs one of Kafka's classes."""
    return [
        "java",
        *JVM_FLAGS,
        *[f"-XX:SharedArchiveFile={ARCHIVE}"] * ARCHIVE.exists(),
        f"-Dlog4j2.configurationFile={LOG_CONFIG}",
        "-cp",
        f"{KAFKA_LIB}/*",
        tool,
        *map(str, arguments),
    ]


def try_tool(tool: str, *arguments: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Runs a tool to its end, whatever its exit code."""
    command, new_archive = java_command(tool, *arguments), ARCHIVE.with_suffix(f".{threading.get_native_id()}")
    if ARCHIVE.parent.is_dir() and not ARCHIVE.exists():
        command.insert(1, f"-XX:ArchiveClassesAtExit={new_archive}")
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, errors="replace", timeout=TOOL_DEADLINE_S
    )
    if new_archive.exists():
        new_archive.rename(ARCHIVE)
    return done


def run_tool(tool: str, *arguments: str | Path, stdin: str = "") -> str:
    """The standard output of a tool that must succeed."""
    result = try_tool(tool, *arguments, stdin=stdin)
    said = f"{result.stdout[-4_000:]}\n{result.stderr[-4_000:]}"
    assert result.returncode == 0, f"{tool.rsplit('.')[-1]} {arguments} exited with {result.returncode}:\n{said}"
    return result.stdout
