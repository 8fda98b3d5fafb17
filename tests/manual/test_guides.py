"""The pages for users, command by command."""

import shlex
import subprocess
from pathlib import Path

import pytest

from manual.page import NOTHING, STARTING, Step, steps
from manual.terminal import Terminal
from support import kafka_tools
from support.codes import NOT_YET
from support.harness import KAFKA_LIB, REPOSITORY, KafkaBroker
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

DOCS = REPOSITORY / "docs"


def start_broker(terminal: Terminal, options: str = "") -> None:
    """The running broker that a page takes for granted."""
    terminal.run(f"chronik standalone --metrics-port 9990 {options} 2>> broker.log &")
    terminal.check(Step("the start of a broker", "curl -f localhost:9990/readyz", retry=STARTING))


def require_kafka() -> None:
    require_tool("java")
    if not kafka_tools.installed():
        pytest.skip("Kafka's jars are not fetched")


def test_the_tutorial_does_what_it_shows(terminal: Terminal) -> None:
    # Replicas are placed at random: a row with all three in sync, one that has lost node 3, and the election.
    layouts = (
        r"^\d \d 1 \d,\d,\d \d,\d,\d(?= - )",
        r"^\d [12] \d \d,\d,\d [12],[12](?= 3 )",
        r"[12] refused numbers-\d",
    )
    terminal.follow(DOCS / "start/tutorial.md", varying=(*layouts, r"(?<= 0 1000 )\d+$"))


@pytest.mark.parametrize(
    "page",
    [
        "../README.md",
        "use/transactions.md",
        "use/queues.md",
        "use/stuck-records.md",
        "operate/client-metrics.md",
        "operate/apply.md",
        "operate/teams.md",
        "use/console.md",
        "use/schema-commands.md",
    ],
)
def test_a_page_does_what_it_shows(terminal: Terminal, page: str) -> None:
    start_broker(terminal)
    terminal.follow(DOCS / page)


def test_topics_are_managed_and_their_files_read(terminal: Terminal) -> None:
    start_broker(terminal)
    for step in steps(DOCS / "use/topics.md"):
        if "dump-log" in step.command:
            terminal.run("kill $! && wait")
        terminal.check(step)


def test_a_first_mistake_is_told_what_to_do(terminal: Terminal) -> None:
    def says(command: str, advice: str) -> None:
        outcome = terminal.run(command)
        assert outcome.status != 0 and advice in outcome.printed, outcome.printed

    # The wheel has no program of the name chronik-server.
    says("chronik topic list", "Start a single server with: chronik standalone")
    says("chronik", "echo hi | chronik produce hello")
    start_broker(terminal)
    says("chronik produce jobs -K = a=1 b c=3", "'b' has no key separator '='; only earlier records were written")
    terminal.check(Step("the earlier records", "chronik consume jobs -b -e -f value", shown="1"))
    terminal.check(Step("a share group", "chronik consume jobs --group workers --share -b -n 1"))
    says("chronik consume jobs --group workers -n 1", "add --share")


def test_the_searches_find_what_the_page_shows(terminal: Terminal) -> None:
    start_broker(terminal, "--search-port 6080")
    terminal.follow(DOCS / "use/search.md")


def test_the_registry_answers_what_the_page_shows(terminal: Terminal) -> None:
    start_broker(terminal, "--registry-port 8081")
    terminal.follow(DOCS / "use/schemas.md")
    terminal.follow(DOCS / "use/schema-formats.md")


def test_the_rest_port_answers_what_the_page_shows(terminal: Terminal) -> None:
    start_broker(terminal, "--rest-port 8082")
    terminal.follow(DOCS / "use/rest.md")


def test_a_topic_becomes_a_table(terminal: Terminal) -> None:
    pytest.importorskip("duckdb_cli", reason="run: tests/run --long manual")
    terminal.run("export CHRONIK_TABLE_URL=$PWD/lake")
    start_broker(terminal, "--catalog-port 8181")
    terminal.follow(DOCS / "use/tables.md")


def test_a_topic_is_tiered_returned_recovered_and_attached(terminal: Terminal) -> None:
    def new_cluster(variable: str) -> None:
        terminal.run("kill -9 $! && wait; rm -rf chronik-data; unset CHRONIK_REMOTE_URL")
        terminal.run(f"export {variable}=$BUCKET")
        start_broker(terminal)

    uploaded = Step("the upload", "chronik remote status | grep -E '^orders .* 0 +20'", retry=NOTHING)
    quick = "CHRONIK_REMOTE_UPLOAD_MS=0 KAFKA_REMOTE_LOG_MANAGER_TASK_INTERVAL_MS=200"
    terminal.run(f"BUCKET=$PWD/bucket; export {quick} CHRONIK_REMOTE_URL=$BUCKET")
    start_broker(terminal)
    terminal.check(Step("a topic", "seq 3 | chronik produce orders"))
    tier, *others = steps(DOCS / "operate/tiered-storage.md")
    terminal.check(tier)
    for step in others:
        if "remote recover" in step.command:
            terminal.check(Step(tier.place, tier.command, retry="still being deleted"))
            terminal.check(uploaded)
            new_cluster("CHRONIK_REMOTE_URL")
        elif "remote attach" in step.command:
            new_cluster("CHRONIK_REMOTE_ATTACH_URLS")
        terminal.check(step)
        read = "chronik consume orders --from-beginning -n 3 -f value"
        terminal.check(Step(f"the records after {step.place}", read, shown="1\n2\n3"))


def test_a_topic_is_staged(terminal: Terminal) -> None:
    terminal.run("mkdir bucket; export CHRONIK_STAGING_URL=$PWD/bucket")
    start_broker(terminal)
    terminal.check(Step("a topic", "chronik topic create clicks"))
    terminal.follow(DOCS / "operate/staging.md")


@pytest.mark.kafka_tools
def test_the_programs_for_clients_print_their_record(terminal: Terminal) -> None:
    require_kafka()
    require_tool("mvn")
    subprocess.run([REPOSITORY / "tests/clients/kafka_connect/run", "--build"], check=True, timeout=600)
    start_broker(terminal)
    for step in steps(DOCS / "use/clients.md"):
        # A download of Kafka has all jars. Those of the tools lack the connector.
        libs = REPOSITORY / "target/clients/kafka_connect/lib" if "Connect" in step.command else KAFKA_LIB
        if "libs/*" in step.command:
            terminal.run(f"ln -sfn {shlex.quote(str(libs))} libs")
        terminal.check(step)


@pytest.mark.kafka_tools
@pytest.mark.parametrize("page", ["start/from-kafka.md", "operate/mirror.md"])
def test_a_group_moves_from_apache_kafka_and_back(terminal: Terminal, tmp_path: Path, page: str) -> None:
    require_kafka()
    kafka = KafkaBroker(tmp_path / "kafka", {"offsets.topic.num.partitions": "1"})
    terminal.run(f"OLD={kafka.bootstrap} NEW=localhost:9092; {shlex.join(kafka.command())} &> kafka.log &")
    start_broker(terminal)
    terminal.check(
        Step("the start of Kafka", "chronik topic create orders --if-not-exists -X $OLD", retry=NOT_YET.pattern)
    )
    read = "chronik consume orders --group billing -f value"
    terminal.check(Step("Kafka", f"seq 3 | chronik produce orders -X $OLD && {read} -X $OLD --from-beginning -n 2"))

    for step in steps(DOCS / page):
        terminal.check(step)
        if "promote old --all" in step.command:
            terminal.check(Step("Chronik", f"seq 4 5 | chronik produce orders && {read} -n 2", shown="3\n4"))

    terminal.check(Step("Kafka again", f"seq 6 6 | chronik produce orders -X $OLD && {read} -X $OLD -e", shown="5\n6"))
