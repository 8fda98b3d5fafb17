"""The server for arm64 under QEMU's emulation, alone and beside the one for x86-64.

The emulation has the memory ordering of the machine, so these tests can not find a missing barrier.
"""

import pytest

from chaos.client import Client
from chaos.load import PARTITIONS, TOPIC
from stored import stock
from support.clusters import Cluster
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.producing import write_records
from support.tools import require_tool
from tiers.platforms import ARM64_SERVER, QEMU_ARM64

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware, pytest.mark.usefixtures("kcat")]

RATE = 50


def set_processor(broker: ChronikBroker, processor: str) -> None:
    """For the next starts."""
    if not ARM64_SERVER.exists():
        pytest.skip("NOT TESTED: there is no server for arm64: run tests/run --soak 1 arm64 once")
    require_tool(QEMU_ARM64[0])
    native = lambda: type(broker).command(broker)
    broker.command = native if processor == "x86" else lambda: [*QEMU_ARM64, str(ARM64_SERVER), *native()[1:]]


@pytest.mark.parametrize(("first", "second"), [("x86", "arm64"), ("arm64", "x86")])
@pytest.mark.parametrize("end", ["stop", "kill9"])
def test_a_data_directory_moves_to_the_other_processor_and_back(new_broker, first: str, second: str, end: str):
    broker = new_broker(properties=SMALL_JOURNAL | stock.LATER)

    def move_to(processor: str) -> None:
        before = stock.state(broker.bootstrap)
        getattr(broker, end)()
        set_processor(broker, processor)
        broker.start()
        assert stock.state(broker.bootstrap) == before

    set_processor(broker, first)
    broker.start()
    stock.fill(broker.bootstrap)
    move_to(second)
    write_records(broker.bootstrap, "rolled", [f"{number:1000}" for number in range(5_000)])
    move_to(first)


def test_a_node_for_arm64_leads_and_follows_two_for_x86(cluster: Cluster, tmp_path):
    emulated = cluster.node(1)
    set_processor(emulated, "arm64")
    cluster.start()
    cluster.create_topic(TOPIC, PARTITIONS)
    assert emulated in [cluster.leader(TOPIC, partition) for partition in range(PARTITIONS)]
    with Client(None, emulated.bootstrap).load(tmp_path, RATE) as load:
        for node in cluster.nodes:
            node.kill9()
            load.wait_for_progress()
            node.start()
            cluster.wait_healed(TOPIC)
    cluster.stop_and_compare(TOPIC)
