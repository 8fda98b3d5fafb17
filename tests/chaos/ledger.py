"""What the clients were told, held against what the topic has at the end."""

from collections import Counter

from support.reading import Entry

# A key is CLIENT-NUMBER. Its value is the key, so many times.
REPEATS = 16

# Key, partition and offset. A repeated batch may be acknowledged without an offset.
Placed = tuple[str, int, int | None]


class Ledger:
    """The acknowledged records, and those that each consumer group has read."""

    def __init__(self, groups: list[str]):
        self.acked: set[Placed] = set()
        self.read: dict[str, set[Placed]] = {group: set() for group in groups}

    def judge(self, partitions: list[list[Entry]]) -> dict[str, int]:
        """The number of records for each way to break the promise."""
        stored = {(one.key.decode(), index, one.offset) for index, log in enumerate(partitions) for one in log}
        return {
            "lost": len(self.acked - stored - {(key, partition, None) for key, partition, _ in stored}),
            "doubled": len(stored) - len({key for key, *_place in stored}),
            "changed": sum(one.value != one.key * REPEATS for log in partitions for one in log),
            "out of order": sum(map(_overtaken, partitions)),
            "read but not stored": sum(len(read - stored) for read in self.read.values()),
            "skipped by a group": sum(len(stored - read) for read in self.read.values()),
        }


def _overtaken(log: list[Entry]) -> int:
    newest, count = Counter(), 0
    for entry in log:
        client, _, number = entry.key.rpartition(b"-")
        count += int(number) < newest[client]
        newest[client] = max(newest[client], int(number))
    return count
