"""A process each of librdkafka and of the Java client: an idempotent producer with acks=all, and a consumer group.

Each gets NAME BOOTSTRAP TOPIC PARTITIONS RATE REPEATS, and sends until its input has a line. It prints
`acked KEY PARTITION OFFSET`, `read KEY PARTITION OFFSET`, `failed WHY`, and `sent COUNT` when all is answered.
"""

import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from chaos.ledger import REPEATS, Ledger
from support.deadline import PATIENCE_S, wait_until
from support.harness import KAFKA_LIB, REPOSITORY, die_with_parent

TOPIC = "chaos"
PARTITIONS = 6
JAVA = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{KAFKA_LIB}/*"]
JAVA += [f"-Dlog4j2.configurationFile={REPOSITORY / 'tests/kafka-tools/log4j2.xml'}"]
COMMANDS = {
    "librdkafka": [sys.executable, "-m", "chaos.librdkafka_client"],
    "java": [*JAVA, str(Path(__file__).with_name("JavaClient.java"))],
}


class Load:
    """Starts the clients, each with `rate` records a second, and writes what they say into the ledger."""

    def __init__(self, root: Path, bootstrap: str, rate: int, commands: dict[str, list[str]] = COMMANDS):
        self._commands = commands
        self.ledger = Ledger(list(commands))
        self._sent: dict[str, int] = {}
        self._failures: list[str] = []
        # By client and partition, on the monotonic clock.
        self._last_ack = {(name, partition): 0.0 for name in commands for partition in range(PARTITIONS)}
        self._stall_s = 0.0
        self._processes = [self._start(root, name, bootstrap, rate) for name in commands]

    def wait_for_progress(self) -> None:
        """Returns once each producer has a new acknowledgement from each partition."""
        now = time.monotonic()
        self._wait("acknowledgements from every partition", lambda: min(self._last_ack.values()) > now)

    def take_stall(self) -> float:
        """The longest time in seconds that a producer heard nothing from a partition, since the last call."""
        stall_s, self._stall_s = self._stall_s, 0.0
        return stall_s

    def finish(self) -> None:
        """Ends the sending. Every record must be acknowledged, and both groups must read all of them."""
        for process in self._processes:
            print(file=process.stdin, flush=True)
        self._wait("the last acknowledgements", lambda: len(self._sent) == len(self._commands))
        count = sum(self._sent.values())
        assert len(self.ledger.acked) == count, f"{len(self.ledger.acked)} of {count} records were acknowledged"
        self._wait("both groups to read all", lambda: all(len(one) >= count for one in self.ledger.read.values()))

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()

    def _wait(self, what: str, holds: Callable[[], bool]) -> None:
        wait_until(what, PATIENCE_S, lambda: self._failures or holds())
        assert not self._failures, self._failures[0]

    def _start(self, root: Path, name: str, bootstrap: str, rate: int) -> subprocess.Popen:
        command = [*self._commands[name], name, bootstrap, TOPIC, str(PARTITIONS), str(rate), str(REPEATS)]
        with (root / f"{name}.log").open("w") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            process = subprocess.Popen(command, **pipes, text=True, preexec_fn=die_with_parent)
        threading.Thread(target=self._listen, args=(name, process), daemon=True).start()
        return process

    def _listen(self, name: str, process: subprocess.Popen) -> None:
        for line in process.stdout:
            match line.split():
                case ["acked", key, partition, offset]:
                    self.ledger.acked.add((key, int(partition), int(offset) if offset.isdigit() else None))
                    lane, now = (name, int(partition)), time.monotonic()
                    self._stall_s = max(self._stall_s, now - self._last_ack[lane])
                    self._last_ack[lane] = now
                case ["read", key, partition, offset]:
                    self.ledger.read[name].add((key, int(partition), int(offset)))
                case ["sent", count]:
                    self._sent[name] = int(count)
                case ["failed", *_why]:
                    self._failures.append(f"{name}: {line.strip()}")
        self._failures.append(f"{name} has ended: see {name}.log")
