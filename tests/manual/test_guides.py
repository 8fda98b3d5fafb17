"""The pages for users, command by command."""

import pytest

from clients import kafka_tools
from clients.harness import KAFKA_LIB, REPOSITORY
from clients.tools import require_tool
from manual.page import Step
from manual.terminal import Terminal

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

DOCS = REPOSITORY / "docs"


def start_broker(terminal: Terminal, options: str = "", metrics_port: int = 9990) -> None:
    """The running broker that a page takes for granted."""
    terminal.run(f"chronik standalone --metrics-port {metrics_port} {options} 2>> broker.log &")
    terminal.check(Step("the start of a broker", f"curl -f localhost:{metrics_port}/readyz", retry=True))


def test_the_tutorial_does_what_it_shows(terminal: Terminal) -> None:
    # Replicas are placed at random: a row with all three in sync, one that has lost node 3, and the election.
    layouts = (
        r"^\d \d 1 \d,\d,\d \d,\d,\d(?= - )",
        r"^\d [12] \d \d,\d,\d [12],[12](?= 3 )",
        r"[12] refused numbers-\d",
    )
    terminal.follow(DOCS / "start/tutorial.md", varying=(*layouts, r"(?<= 0 1000 )\d+$"))


@pytest.mark.parametrize(
    "page", ["../README.md", "use/topics.md", "use/transactions.md", "use/console.md", "use/schema-commands.md"]
)
def test_a_page_does_what_it_shows(terminal: Terminal, page: str) -> None:
    start_broker(terminal)
    terminal.follow(DOCS / page)


def test_the_searches_find_what_the_page_shows(terminal: Terminal) -> None:
    start_broker(terminal, "--search-port 6080")
    terminal.follow(DOCS / "use/search.md")


def test_the_registry_answers_what_the_page_shows(terminal: Terminal) -> None:
    start_broker(terminal, "--registry-port 8081")
    terminal.follow(DOCS / "use/schemas.md")


@pytest.mark.kafka_tools
def test_the_programs_for_clients_print_their_record(terminal: Terminal) -> None:
    require_tool("java")
    if not kafka_tools.installed():
        pytest.skip("Kafka's jars are not fetched")
    (terminal.home / "libs").symlink_to(KAFKA_LIB)
    start_broker(terminal)
    terminal.follow(DOCS / "use/clients.md")


@pytest.mark.parametrize("page", ["start/from-kafka.md", "operate/mirror.md"])
def test_a_group_goes_on_after_the_migration(terminal: Terminal, page: str) -> None:
    """The old cluster is a Chronik too: the tests in `mirror/` have Apache Kafka as the source."""
    start_broker(terminal)
    start_broker(terminal, "--kafka-port 9192 --data-dir new", metrics_port=9991)
    use = "seq 3 | chronik produce orders && chronik consume orders --group billing --from-beginning -n 2"
    terminal.check(Step("the old cluster", f"OLD=localhost:9092 NEW=localhost:9192; {use}"))
    terminal.follow(DOCS / page)
    terminal.check(Step("the new cluster", "chronik consume orders -X $NEW --group billing -e -f value", shown="3"))
