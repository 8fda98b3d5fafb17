"""Three nodes of `chronik-reference` promise what three of Chronik do, or a share of their speed would say nothing."""

import select
import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from bench_tool.benching import OK, bench
from support import raw, wire
from support.harness import die_with_parent, free_port, program

pytestmark = pytest.mark.chronik_only

RECORD_BYTES = 1_000
COMPARED_BYTES = 1 << 20
SILENCE_S = 2.0


def test_acks_all_waits_for_every_follower_and_acks_1_for_none(tmp_path: Path):
    ports = [free_port() for _ in "123"]
    addresses = [f"127.0.0.1:{port}" for port in ports]
    with ExitStack() as processes:

        def start(name: str, port: int) -> subprocess.Popen[str]:
            flags = ["--journal", str(tmp_path / name), "--port", str(port), "--nodes", ",".join(addresses)]
            command = [str(program("chronik-reference")), *flags]
            process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, preexec_fn=die_with_parent)
            processes.callback(processes.enter_context(process).kill)
            return process

        nodes = list(map(start, "123", ports, strict=True))
        assert [node.stdout.readline().split()[-1] for node in nodes] == addresses
        leader, paused = addresses[0], nodes[2]
        load = ["-b", leader, "--driver", "native", "--partitions", 1, "-s", RECORD_BYTES, "-c", 1]
        bench(*load, "--message-count", 10, "--acks", "all").expect(OK)
        for name in "123":
            with (tmp_path / name / "journal").open("rb") as journal:
                # Every 16 bytes of a value have this word.
                assert journal.read(COMPARED_BYTES).count(b"chronik-") == 10 * (RECORD_BYTES // 16)

        paused.send_signal(signal.SIGSTOP)
        with wire.Connection(ports[0]) as connection:
            batch = raw.record_batch(b"value")
            assert raw.produce(connection, "t", 0, batch, acks=1) == wire.ERROR_NONE
            connection.sock.sendall(raw.produce_request("t", 0, batch))
            assert select.select([connection.sock], [], [], SILENCE_S) == ([], [], [])
            paused.send_signal(signal.SIGCONT)
            assert raw.produce_error(connection.receive()[1]) == wire.ERROR_NONE
