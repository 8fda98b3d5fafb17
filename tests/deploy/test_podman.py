"""The image, built by Podman, and the three nodes of its compose file."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from deploy.podman import Podman
from deploy.scratch_root import PATIENCE_S
from manual.terminal import Terminal
from support.deadline import wait_until
from support.harness import REPOSITORY, server_binary
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.root, pytest.mark.usefixtures("kcat")]

COMPOSE = f"podman-compose --project-name chronik --file {REPOSITORY}/deploy/image/compose.yml"
IMAGES = [f"chronik_node-{number}" for number in (1, 2, 3)]
CONTAINERS = [f"{image}_1" for image in IMAGES]


@pytest.fixture
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Terminal]:
    """A shell with a network of its own, whose Podman has the image."""
    for tool in ("podman-compose", "runc"):
        require_tool(tool)
    folder = tmp_path_factory.mktemp("c")
    podman = Podman(folder)
    podman.build(server_binary(), *IMAGES)
    with closing(Terminal(folder, podman.environment, PATIENCE_S)) as terminal:
        yield terminal
        print(terminal.run(f"podman logs {' '.join(CONTAINERS)}; podman rm --all --force --time 0").printed)


def run(host: Terminal, command: str) -> str:
    """What a command prints. It has to succeed."""
    done = host.run(command)
    assert done.status == 0, f"{command}: {done.printed}"
    return done.printed


def is_healthy(host: Terminal, container: str) -> bool:
    return host.run(f"podman healthcheck run {container}").status == 0


def up(host: Terminal) -> None:
    print(run(host, f"{COMPOSE} up --detach --no-build"))
    # Debian's netavark lets the bridge change its address when a container ends. Names do not resolve then.
    run(host, "ip link set podman1 address $(ip -brief link show podman1 | awk '{ print $3 }')")
    wait_until("the health checks", PATIENCE_S, lambda: all(is_healthy(host, one) for one in CONTAINERS))


def test_the_nodes_of_the_compose_file_keep_their_records_in_new_containers(host: Terminal) -> None:
    first, second, third = CONTAINERS
    up(host)
    run(host, "echo outside | kcat -b localhost:9093 -P -t events")
    run(host, f"podman exec {first} chronik topic create wide --partitions 3")
    run(host, f"podman exec {first} chronik topic describe wide")
    run(host, f"podman kill {third}")
    run(host, f"echo inside | podman exec --interactive {first} chronik produce events")

    run(host, f"podman stop {second}")
    assert run(host, f"podman wait {second}") == "0\n"
    wait_until("the last node to be unhealthy", PATIENCE_S, lambda: not is_healthy(host, first))

    run(host, f"{COMPOSE} down")
    assert run(host, "podman ps --all --quiet") == ""
    up(host)
    assert run(host, "kcat -b localhost:9094 -C -t events -e 2>/dev/null") == "outside\ninside\n"
