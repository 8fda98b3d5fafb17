"""The Python package of the wheel, in the tests of a user. Each has a terminal with its own processes and TMPDIR."""

import sys
from pathlib import Path
from textwrap import dedent

import pytest

from deploy.installing import do, package
from manual.page import NOTHING
from manual.terminal import Terminal
from support.harness import REPOSITORY

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

# pytest puts nothing into TMPDIR for these tests. A process that has ended may wait to be reaped.
NOTHING_LEFT = "! pgrep --list-full --runstates DRST chronik && ls tmp"


@pytest.fixture
def user(terminal: Terminal, venv: Path) -> Terminal:
    """As in an IDE, the venv is not activated: `chronik` is not on the PATH."""
    for name in ("pytest", "python"):
        do(terminal, f'{name}() {{ {venv}/bin/{name} "$@"; }}')
    return terminal


def save(user: Terminal, name: str, text: str) -> None:
    (user.home / name).write_text(dedent(text))


def test_the_page_passes_on_one_node_and_on_three_also_side_by_side(user: Terminal):
    user.follow(REPOSITORY / "docs/use/testing.md")
    do(user, NOTHING_LEFT, shown="")
    save(user, "test_shared.py", "def test_one(kafka): assert len(kafka.nodes) == 1")
    do(user, "cp test_orders.py test_copy.py; export KAFKA_LISTENERS=wrong KUBERNETES_SERVICE_HOST=127.0.0.1")
    do(user, "pytest -q -n 3 -W error --strict-markers --basetemp=base", shown="...\n5 passed in ...")
    do(user, NOTHING_LEFT, shown="")


@pytest.mark.parametrize("fixture", ["chronik_broker", "chronik_cluster"])
@pytest.mark.parametrize(
    ("marker", "error"),
    [
        ('{"num.partitions": "many"}', "Invalid value many for configuration num.partitions"),
        ('{"num.partitons": 3}', "did you mean num.partitions?"),
        ('{"num.partitons": 3, "log.level": "error"}', "did you mean num.partitions?"),
        ('{"nothing.like.it": 3}', "unknown key nothing.like.it"),
        ("partitions=3", "the marker takes one dict"),
    ],
)
def test_a_failed_start_shows_the_error(user: Terminal, fixture: str, marker: str, error: str):
    save(user, "test_it.py", f"import pytest\n@pytest.mark.chronik({marker})\ndef test_it({fixture}): pass")
    outcome = user.run("pytest -q")
    assert outcome.status == 1 and error in outcome.printed and "_cluster.py" not in outcome.printed, outcome.printed
    do(user, NOTHING_LEFT, shown="")


@pytest.mark.parametrize("fixture", ["chronik_broker", "chronik_cluster"])
def test_each_node_names_the_ports_that_the_marker_opens(user: Terminal, fixture: str):
    tests = f"""
        import pytest, urllib.request

        @pytest.mark.chronik({{it + ".listener": "127.0.0.1:0" for it in ("search", "registry", "rest")}})
        def test_ports({fixture}):
            for node in {fixture}.nodes:
                for url in (node.search, node.registry + "/schemas/types", node.rest + "/brokers"):
                    urllib.request.urlopen(url, timeout=60).close()
    """
    save(user, "test_it.py", tests)
    do(user, "pytest -q", shown="...\n1 passed in ...")


def test_a_failed_test_shows_the_log_and_its_marker_wins_over_the_module(user: Terminal):
    tests = """
        import subprocess, chronik, pytest
        pytestmark = pytest.mark.chronik({"num.partitions": 2, "auto.create.topics.enable": False})

        @pytest.mark.chronik(settings={"num.partitions": 5})
        def test_settings(chronik_broker):
            get = [chronik.program(), "config", "get", "--broker=1", "-X", chronik_broker.bootstrap_servers]
            rows = {tuple(line.split()[:2]) for line in subprocess.check_output(get, text=True).splitlines()}
            assert {("num.partitions", "5"), ("auto.create.topics.enable", "false")} <= rows

        def test_fails(chronik_broker):
            assert False
    """
    save(user, "test_it.py", tests)
    shown = "...\n...Log of chronik_broker...\n...\n...Kafka Server started...\n...\n1 failed, 1 passed in ..."
    do(user, "pytest -q", shown, status=1)


@pytest.mark.parametrize(
    ("workers", "kill"),
    [(0, "-KILL $(cat pid)"), (0, "-KILL %1"), (0, "-INT %1"), (1, "-KILL $(cat pid)"), (1, "-KILL %1")],
    ids=["process", "group", "ctrl-c", "worker", "group with a worker"],
)
def test_a_kill_of_pytest_leaves_nothing(user: Terminal, venv: Path, workers: int, kill: str):
    test = """
        import os, pathlib, time
        def test_hangs(chronik_broker, chronik_cluster):
            pathlib.Path("pid").write_text(str(os.getpid()))
            time.sleep(600)
    """
    save(user, "test_it.py", test)
    user.run(f"{venv}/bin/pytest -n {workers} --max-worker-restart=0 --basetemp=base &>log &")
    do(user, "test -s pid && ls tmp | wc -l", shown="2", retry=NOTHING)
    do(user, NOTHING_LEFT, status=1)
    do(user, f"kill {kill}")
    do(user, NOTHING_LEFT, shown="", retry="chronik")


def test_a_program_without_pytest_outlives_a_node_and_finds_the_server_in_a_target_folder(user: Terminal, venv: Path):
    script = """
        import multiprocessing, os, signal, subprocess, sys, time
        import chronik

        with chronik.Cluster(nodes=3) as cluster:
            def run(*words, **more):
                command = [chronik.program(), *words, "-X", cluster.bootstrap_servers]
                return subprocess.check_output(command, text=True, **more)
            run("produce", "orders", input="tea")
            os.kill(cluster.nodes[0].pid, signal.SIGKILL)
            assert run("consume", "orders", "--from-beginning", "-n", "1", "-f", "value") == "tea\\n"
            multiprocessing.get_context("fork").Process(target=time.sleep, args=[600], daemon=True).start()
            began = time.monotonic()
        assert time.monotonic() - began < 8, "the server waited for the forked child, and was killed"
        assert not cluster.data_dir.exists() and "node 3" in cluster.log()
        cluster.stop()

        for arguments in ({"nodes": 0}, {"nodes": 3, "timeout": 0}):
            try:
                chronik.Cluster(**arguments)
            except chronik.StartError as error:
                print(str(error).splitlines()[0])
        assert "pytest" not in sys.modules and chronik.program().is_relative_to(os.getcwd())
    """
    save(user, "plain.py", script)
    do(user, f"{venv}/bin/pip install --no-index --target=packages {package('*.whl')}")
    shown = "created topic orders\nChronik did not start (exit status 2):\nChronik was not ready within 0 s:"
    do(user, "PYTHONPATH=packages python -S -W error plain.py", shown)
    do(user, NOTHING_LEFT, shown="", retry="chronik")


def test_a_type_checker_knows_the_package(user: Terminal, venv: Path):
    save(user, "typed.py", "import chronik\nwith chronik.Cluster() as it:\n    port: int = it.bootstrap_servers")
    mypy = f"{sys.executable} -m mypy --strict --python-executable={venv}/bin/python typed.py"
    do(user, mypy, shown="typed.py:3: error: Incompatible types ...\nFound 1 error ...", status=1)
