"""What a library leaves to the application when a leader moves or a node is away, whichever broker it talks to.

Under a rolling restart a check that fails in one of these ways is repeated. docs/reference/compatibility.md shows this
table, and every repetition. A row belongs here only if `unretried_on_kafka.py` shows it on Apache Kafka.
"""

import re
from typing import NamedTuple

from clients.suites import FAIL, Check


class Unretried(NamedTuple):
    library: str
    # Regular expressions for the whole name of a suite and of a check, and for a part of the failure's text.
    suites: str
    checks: str
    error: str
    what: str


LIBRDKAFKA = "confluent_kafka_.*|librdkafka_old|rdkafka|kcat"
OF_OFFSETS = "consume-by-time|admin-offsets|admin-delete-records"

UNRETRIED = (
    Unretried(
        "confluent-kafka-javascript",
        "confluent_kafka_javascript",
        OF_OFFSETS,
        r": got (\[ (\d+, )?)?-\d|ms after the first: got 100,",
        "Calls for offsets drop a partition's error, and return a negative offset, or for a time the last one.",
    ),
    Unretried(
        "librdkafka",
        LIBRDKAFKA,
        OF_OFFSETS,
        "Not leader for partition|Leader high watermark is not caught up|No leaders found",
        "Calls that list offsets or delete records return NOT_LEADER_OR_FOLLOWER, OFFSET_NOT_AVAILABLE or no leader.",
    ),
    Unretried(
        "librdkafka",
        "rdkafka",
        "admin-groups",
        "(?is)^(?!.*commit).*Not coordinator|got 16, expected 6[89]$",
        "The deletion of a group returns NOT_COORDINATOR.",
    ),
    Unretried(
        "KafkaJS",
        "kafkajs",
        ".*",
        "^Closed connection$",
        "An admin call fails if its node stops before it has read the request.",
    ),
    Unretried(
        "kafka-python 2.0, kafka-go, Sarama",
        "kafka_python_old|kafka_go|sarama",
        ".*",
        "^records were written (twice|out of order)",
        "The producer is not idempotent, so a batch that it retries for a new leader may be written twice or late.",
    ),
    Unretried(
        "kafka-go, Sarama",
        "kafka_go|sarama",
        ".*",
        # Producers have to retry. A wait for members quotes their earlier trouble, which excuses no missing records.
        "(?s)^(?!produce|begin|commit|abort|copy|.*trouble:).*connect: connection refused",
        "An admin call fails if the node that the library has chosen from its last Metadata refuses the connection.",
    ),
)


def may_be_listed(suite: str, check: str) -> bool:
    """Whether a row names this check of the suite."""
    return any(re.fullmatch(one.suites, suite) and re.fullmatch(one.checks, check) for one in UNRETRIED)


def row_of(suite: str, check: Check) -> Unretried | None:
    """The row that lists the way in which the check has failed."""
    named = (one for one in UNRETRIED if re.fullmatch(one.suites, suite) and re.fullmatch(one.checks, check.check))
    return next((one for one in named if check.result == FAIL and re.search(one.error, check.detail)), None)


def is_listed(suite: str, check: Check) -> bool:
    """Whether the check has failed in one of the listed ways."""
    return row_of(suite, check) is not None
