"""The faults. Each strikes a healed cluster, lasts a while, and takes its cause away before it returns."""

import os
import random
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass

from confluent_kafka import TopicPartition

from chaos.load import TOPIC, Load
from chaos.machines import Machine, dropping, narrowed
from support.batches import BATCH_PREFIX
from support.clocks import DAY_S, set_clock
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.disks import frozen, stand_still, write_back_some
from support.injecting import SYNCS, WRITES, FailingCalls, SlowCalls
from support.reading import messages

# Less than a server keeps in reserve.
LEFT_BYTES = 40 << 20
# The checksum of a batch covers its bytes from here on.
CHECKED_FROM = 21


@dataclass
class Strike:
    """One fault's circumstances."""

    cluster: Cluster
    load: Load
    chance: random.Random
    victim: Machine
    seconds: float

    @property
    def others(self) -> list[Machine]:
        return self.cluster.others(self.victim)

    def last(self) -> None:
        time.sleep(self.seconds)

    def outlast(self) -> None:
        """The other two nodes must serve every partition while the fault lasts."""
        self.last()
        self.load.wait_for_progress()


FAULTS: dict[str, Callable[[Strike], None]] = {}
# A fault may cause one election of a controller. These take the controller away more than once.
ELECTIONS = {"rolling-restart": 3}


def fault(function: Callable[[Strike], None]) -> Callable[[Strike], None]:
    FAULTS[function.__name__.replace("_", "-")] = function
    return function


@fault
def kill(strike: Strike) -> None:
    strike.victim.kill9()
    strike.outlast()


@fault
def kill_two(strike: Strike) -> None:
    _kill_at_once(strike.others)
    strike.last()


@fault
def pause(strike: Strike) -> None:
    strike.victim.process.send_signal(signal.SIGSTOP)
    strike.last()
    strike.victim.process.send_signal(signal.SIGCONT)


@fault
def rolling_restart(strike: Strike) -> None:
    for node in strike.cluster.nodes:
        node.restart()
        strike.cluster.wait_healed(TOPIC)


@fault
def cut_from_peers(strike: Strike) -> None:
    """Clients still reach the node."""
    with dropping(_both_ways(strike.victim, strike.others)):
        strike.last()


@fault
def cut_from_all(strike: Strike) -> None:
    # No packet fits this bucket.
    with narrowed(strike.victim, "rate 8bit burst 1 limit 1"), dropping(_both_ways(strike.victim, strike.others)):
        strike.outlast()


@fault
def cut_one_way(strike: Strike) -> None:
    direction = strike.chance.choice((1, -1))
    with dropping((strike.victim, other)[::direction] for other in strike.others):
        strike.last()


@fault
def cut_one_link(strike: Strike) -> None:
    """The third node reaches both."""
    with dropping(_both_ways(strike.victim, strike.chance.sample(strike.others, 1))):
        strike.last()


@fault
def cut_every_link(strike: Strike) -> None:
    with dropping((node, other) for node in strike.cluster.nodes for other in strike.cluster.others(node)):
        strike.last()


@fault
def cut_one_listener(strike: Strike) -> None:
    with dropping(_both_ways(strike.victim, strike.others), strike.chance.choice(("wal", "raft"))):
        strike.last()


@fault
def slow_link(strike: Strike) -> None:
    with narrowed(strike.victim, "rate 200kbit burst 16kb latency 400ms"):
        strike.last()


@fault
def slow_disk(strike: Strike) -> None:
    with SlowCalls(strike.victim, [], f"{WRITES},{SYNCS}", "enter", strike.chance.uniform(0.02, 0.4)) as calls:
        wait_until("a slow write", PATIENCE_S, calls.happened)
        strike.last()


@fault
def failing_disk(strike: Strike) -> None:
    with FailingCalls(strike.victim, [], f"{WRITES},{SYNCS}", "error=EIO") as calls:
        wait_until("a failed write", PATIENCE_S, calls.happened)
        strike.outlast()
    strike.victim.kill9()


@fault
def hanging_disk(strike: Strike) -> None:
    with frozen(strike.victim.disk):
        strike.outlast()


@fault
def wrong_clock(strike: Strike) -> None:
    """Further than the retention of any topic. The node starts with it, or its clock leaps."""
    victim = strike.victim
    set_clock(victim, strike.chance.choice((30, 30, -30)) * DAY_S)
    if strike.chance.random() < 0.5:
        victim.restart()
    strike.cluster.wait_healed(TOPIC)
    strike.outlast()
    set_clock(victim, 0)


@fault
def full_disk(strike: Strike) -> None:
    ballast = strike.victim.disk.path / "ballast"
    warnings = lambda: strike.victim.stderr().count("disk almost full")
    before = warnings()
    with ballast.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(ballast).free - LEFT_BYTES)
    wait_until("the node to notice its full disk", PATIENCE_S, lambda: warnings() > before)
    strike.last()
    ballast.unlink()
    # A power cut that follows at once would bring the ballast back.
    subprocess.run(["sync", ballast.parent], check=True)


@fault
def wiped_disk(strike: Strike) -> None:
    strike.victim.kill9()
    shutil.rmtree(strike.victim.data_dir)
    strike.outlast()


@fault
def power_cut(strike: Strike) -> None:
    _cut_power(strike, [strike.victim])
    strike.outlast()


@fault
def power_cut_of_all(strike: Strike) -> None:
    _cut_power(strike, strike.cluster.nodes)


@fault
def corrupt_segment(strike: Strike) -> None:
    """A bit flips in a partition that the node leads. Its start or a reader finds that, and the node copies anew."""
    victim, cluster = strike.victim, strike.cluster
    partition = [one.leader for one in cluster.wait_healed(TOPIC)].index(victim.node_id)
    victim.stop()
    files = sorted((victim.data_dir / "topics").glob(f"{TOPIC}-{partition}.*/*.log"))
    path = strike.chance.choice([file for file in files if file.stat().st_size])
    stored = bytearray(path.read_bytes())
    offset, length = BATCH_PREFIX.unpack_from(stored)
    stored[strike.chance.randrange(CHECKED_FROM, BATCH_PREFIX.size + length)] ^= 1 << strike.chance.randrange(8)
    path.write_bytes(stored)
    victim.start()

    def is_replaced() -> bool:
        cluster.wait_healed(TOPIC)
        next(
            messages(
                cluster.bootstrap,
                [TopicPartition(TOPIC, partition, offset)],
                check_crcs=True,
                enable_metrics_push=False,
            )
        )
        try:
            return not path.read_bytes().startswith(stored[: BATCH_PREFIX.size + length])
        except FileNotFoundError:
            return True

    wait_until(f"the damaged {path} to be replaced", PATIENCE_S, is_replaced)


def _both_ways(node: Machine, others: list[Machine]) -> list[tuple[Machine, Machine]]:
    return [route for other in others for route in ((node, other), (other, node))]


def _stop_at_once(nodes: list[Machine]) -> None:
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    for node in nodes:
        stand_still(node)


def _kill_at_once(nodes: list[Machine]) -> None:
    _stop_at_once(nodes)
    for node in nodes:
        node.kill9()


def _cut_power(strike: Strike, nodes: list[Machine]) -> None:
    write_back_some(strike.victim.data_dir, strike.chance)
    _stop_at_once(nodes)
    copies = [node.disk.copy() for node in nodes]
    for node, copy in zip(nodes, copies):
        node.kill9()
        node.disk.unmount()
        node.disk.restore(copy)
