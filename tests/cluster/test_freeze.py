"""One thread of a server is stopped with ptrace, as a debugger does, while the others run on."""

import ctypes
import os
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.metrics import scrape
from support.statuses import WAIT, ask, get, reasons, row, wait_status
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
# __WALL: waitpid also takes threads.
ANY_THREAD = 0x40000000
ALARM = "stands still"
LIBC = ctypes.CDLL(None, use_errno=True)


def threads(server: ChronikBroker, name: str) -> list[Path]:
    found = []
    for task in Path(f"/proc/{server.pid}/task").iterdir():
        try:
            found += [task] * ((task / "comm").read_text().strip() == name)
        except FileNotFoundError, ProcessLookupError:
            continue
    return found


@contextmanager
def frozen(server: ChronikBroker, name: str, place: int = -1) -> Iterator[int]:
    """Stops one of the threads of that name, and gives its id."""
    tid = int(threads(server, name)[place].name)

    def ptrace(request: int) -> None:
        assert LIBC.ptrace(request, tid, None, None) == 0, f"ptrace: {os.strerror(ctypes.get_errno())}"

    def is_stopped_without_locks() -> bool:
        ptrace(PTRACE_SEIZE)
        ptrace(PTRACE_INTERRUPT)
        os.waitpid(tid, ANY_THREAD)
        # Outside a system call it may hold the lock of a queue, and take the control thread with it.
        if Path(f"/proc/{server.pid}/task/{tid}/syscall").read_text().startswith("-1"):
            ptrace(PTRACE_DETACH)
            return False
        return True

    wait_until(f"{name} to stop", PATIENCE_S, is_stopped_without_locks)
    try:
        yield tid
    finally:
        ptrace(PTRACE_DETACH)


def test_a_node_with_a_frozen_event_loop_names_it_and_hands_over(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    cluster.wait_healed("t")
    victim = cluster.controller()
    others = cluster.others(victim)

    def has_handed_over(status: dict) -> bool:
        node, leader = row(status, victim.node_id), status["quorum"]["leader"]
        return node["cause"] and "frozen" in reasons(node["ready"]) and leader not in (None, victim.node_id)

    with frozen(victim, "loop", 0) as tid:
        victim.wait_for_line("thread loop-", ALARM, str(tid))
        wait_status(others[0], "the hand-over", has_handed_over)
        code, body = get(victim, "/readyz")
        assert code == 503 and "thread loop-" in str(body)
        assert any(name.startswith('chronik_thread_frozen_seconds{thread="loop-') for name in scrape(victim))
        cluster.wait_in_sync("t", others)
        with Writer(Cluster(others), "t") as writer:
            pass

    victim.wait_for_line("thread loop-", "moves again")
    ask(cluster.bootstrap, "--healed", WAIT)
    writer.assert_stored(cluster.read("t", len(writer.sent)))


def test_a_follower_that_stops_fetching_is_not_counted_on_while_the_isr_has_it(cluster: Cluster):
    cluster.start({"replica.lag.time.max.ms": "600000"})
    cluster.create_topic("t", 1)
    (partition,) = cluster.wait_healed("t")
    leader, follower, last = map(cluster.node, partition.replicas)
    with ExitStack() as stack:
        stack.enter_context(frozen(last, "loop", 0))
        leader.run("produce", "t", "record", "--acks", "1")
        status = wait_status(leader, "the lag", lambda it: "lagging" in reasons(row(it, last.node_id)["healed"]))
        assert "too-few-in-sync" in reasons(row(status, follower.node_id)["safe_to_stop"])
    ask(cluster.bootstrap, "--safe-to-stop", follower.node_id, WAIT)


def test_a_quorum_that_can_not_commit_is_not_ready(cluster: Cluster):
    cluster.start()
    ask(cluster.bootstrap, "--healed", WAIT)
    controller = cluster.controller()
    with ExitStack() as stack:
        # Both still answer questions for the status, but write no entry.
        for node in cluster.others(controller):
            stack.enter_context(frozen(node, "apply"))
        create = lambda: command(controller.bootstrap, "topic", "create", "t", "--timeout=1s")
        wait_until("a refusal", PATIENCE_S, lambda: create() and get(controller, "/readyz")[0] == 503)
        status = wait_status(controller, "a stuck quorum", lambda it: not it["current"]["ok"])
        assert not any(node[verdict]["ok"] for node in status["nodes"] for verdict in ("ready", "safe_to_stop"))
    ask(cluster.bootstrap, "--healed", WAIT)


def test_a_single_server_sleeps_when_idle_and_tells_a_freeze_from_a_pause(tmp_path: Path):
    servers = hung, paused = [ChronikBroker(tmp_path / name) for name in ("hung", "paused")]

    def sleeps(server: ChronikBroker) -> bool:
        (detector,), (status,) = threads(server, "freeze"), threads(server, "status")
        switches = lambda: [(task / "status").read_text().split("ctxt_switches")[1] for task in (detector, status)]
        before = switches()
        time.sleep(1.5)
        return switches() == before

    with ExitStack() as stack:
        for server in servers:
            server.start()
            stack.callback(server.kill9)
        # The pause catches this loop with work, and lasts longer than it takes to find a freeze.
        with frozen(paused, "loop"):
            assert get(paused, "/readyz")[0] == 200
            paused.process.send_signal(signal.SIGSTOP)
        wait_until("the detector to sleep", PATIENCE_S, lambda: sleeps(hung))

        with frozen(hung, "loop"):
            wait_until("a refusal", PATIENCE_S, lambda: time.sleep(0.2) or get(hung, "/readyz")[0] == 503)
            wait_until("the alarm", PATIENCE_S, lambda: ALARM in hung.stderr())
        paused.process.send_signal(signal.SIGCONT)
        wait_until("readiness", PATIENCE_S, lambda: get(hung, "/readyz")[0] == 200)

        wait_until("the detector to sleep again", PATIENCE_S, lambda: sleeps(paused))
        assert ALARM not in paused.stderr()
