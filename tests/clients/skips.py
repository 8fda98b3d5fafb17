"""The skips that are allowed. Any other fails the long tier, and the gate in CI."""

import re

# The checks that a client has no means for. Its suite says why, and docs/reference/compatibility.md prints that.
LACKS: dict[str, set[str]] = {
    "aiokafka": {"consumer-protocol", "admin-groups", "error-bad-version", "error-fenced-member"},
    "confluent_kafka_javascript": {"admin-configs"},
    "java_2_8": {"consumer-protocol"},
    "kafka_go": {
        "consumer-protocol",
        "admin-delete-records",
        "error-fenced-member",
        "idempotent-producer",
        "transactions",
    },
    "kafka_python": {"consumer-protocol"},
    "kafka_python_old": {
        "consumer-protocol",
        "admin-delete-records",
        "error-fenced-member",
        "idempotent-producer",
        "transactions",
    },
    "kafkajs": {"consumer-protocol", "error-bad-version", "error-fenced-member"},
    "kcat": {
        "create-topic",
        "consumer-protocol",
        "admin-configs",
        "admin-partitions",
        "admin-delete-records",
        "admin-groups",
    },
    "librdkafka_old": {"consumer-protocol", "admin-delete-records"},
    "sarama": {"consumer-protocol"},
}
# With a login, where this check plays a client of Kafka 0.9, which has no SaslHandshake.
LACKS_WITH_LOGIN = {"error-bad-version"}

CLIENT_LACKS = "the client lacks it"
OTHER_SERVER = "about Chronik's own command line, files or endpoints"
SOME_SELECTED = "only some of the tests were selected"


def is_allowed(reason: str) -> bool:
    """Whether a test may be skipped with these words."""
    return re.sub(r"^Skipped: ", "", reason).startswith((CLIENT_LACKS, OTHER_SERVER, SOME_SELECTED))
