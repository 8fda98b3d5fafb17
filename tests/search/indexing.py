"""Topics with a search index, and how much a search reads of them."""

import glob
from collections.abc import Iterable
from pathlib import Path

from search.searching import search
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.metrics import scrape
from support.producing import IDEMPOTENT, write_records

KEY = "chronik.search.enable"
INDEXED = {KEY: "true"}
SMALL_BATCHES = IDEMPOTENT | {"batch.size": 16_384}
RECORD_BYTES = 500
# What a search for one record reads with an index is far less, and the topics of the tests have far more.
LITTLE_BYTES = 300_000


def write(bootstrap: str, topic: str, numbers: Iterable[int], word: str = "order", keys: int | None = None) -> None:
    """Record N has the key `key-N`, or one of so many keys, and the word with N behind it. Batches are small."""
    record = lambda n: {"key": f"key-{n % keys if keys else n}", "value": f"{word}{n} all".ljust(RECORD_BYTES, ".")}
    write_records(bootstrap, topic, map(record, numbers), SMALL_BATCHES)


def wait_indexed(broker: ChronikBroker) -> None:
    def is_indexed() -> bool:
        metrics = scrape(broker)
        return metrics["chronik_search_unindexed_bytes"] == 0 and metrics["chronik_search_index_bytes"] > 0

    wait_until("the index", PATIENCE_S, is_indexed)


def slices(broker: ChronikBroker, topic: str) -> list[Path]:
    # Unlike Path.glob, this one passes over a folder that is removed meanwhile.
    found = glob.glob(f"search/{topic}-*/*.csx", root_dir=broker.data_dir)  # noqa: PTH207
    return sorted(broker.data_dir / path for path in found)


def fetched_bytes(brokers: list[ChronikBroker]) -> float:
    return sum(scrape(broker)["kafka_server_brokertopicmetrics_bytesout_total"] for broker in brokers)


def found(brokers: list[ChronikBroker], topic: str, *arguments: str) -> tuple[list[dict], dict, float]:
    """The hits of a complete search, its coverage, and the bytes that it has fetched."""
    before = fetched_bytes(brokers)
    result = search(brokers[0].bootstrap, topic, *arguments)
    assert result.status == 0 and result.coverage["complete"], result.complaint
    return result.records, result.coverage, fetched_bytes(brokers) - before


def find(brokers: list[ChronikBroker], topic: str, *arguments: str) -> tuple[list[str], float]:
    """The first word of each hit of a complete search, and the bytes that it has fetched."""
    records, _coverage, fetched = found(brokers, topic, *arguments)
    return [record["value"].split()[0] for record in records], fetched


def assert_looked_up(brokers: list[ChronikBroker], topic: str, query: str, expected: list[str]) -> None:
    """Waits until a search reads little. Its hits are right each time, also while the index is not there."""

    def reads_little() -> bool:
        words, fetched = find(brokers, topic, query)
        assert words == expected
        return fetched < LITTLE_BYTES

    wait_until(f"the index to answer {query}", PATIENCE_S, reads_little)
