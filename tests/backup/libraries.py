"""Three client libraries as members of groups. Each reads on from its group's offsets, and commits what it has read."""

import kafka
from confluent_kafka import Consumer

from support import kafka_tools
from support.deadline import PATIENCE_S, Deadline
from support.reading import learn_topics, without_errors

# Partition and offset.
Place = tuple[int, int]


def by_librdkafka(bootstrap: str, topic: str, count: int) -> list[Place]:
    config = {"bootstrap.servers": bootstrap, "group.id": "librdkafka", "auto.offset.reset": "earliest"}
    consumer = Consumer(config | {"enable.auto.commit": False})
    consumer.subscribe([topic])
    places, deadline = [], Deadline(PATIENCE_S)
    while len(places) < count:
        deadline.check(f"{count} records, of which {len(places)} came")
        found = consumer.consume(count - len(places), 0.1)
        places += [(it.partition(), it.offset()) for it in without_errors(found)]
    consumer.commit(asynchronous=False)
    consumer.close()
    return places


def by_kafka_python(bootstrap: str, topic: str, count: int) -> list[Place]:
    config = {"group_id": "kafka-python", "auto_offset_reset": "earliest", "enable_auto_commit": False}
    consumer = kafka.KafkaConsumer(
        topic, bootstrap_servers=bootstrap.split(","), isolation_level="read_committed", **config
    )
    learn_topics(consumer)
    places, deadline = [], Deadline(PATIENCE_S)
    while len(places) < count:
        deadline.check(f"{count} records, of which {len(places)} came")
        found = consumer.poll(100, max_records=count - len(places)).values()
        places += [(it.partition, it.offset) for records in found for it in records]
    consumer.commit()
    consumer.close()
    return places


def by_java(bootstrap: str, topic: str, count: int) -> list[Place]:
    arguments = ["--bootstrap-server", bootstrap, "--topic", topic, "--group", "java", "--from-beginning"]
    arguments += ["--max-messages", count, "--isolation-level", "read_committed"]
    for shown in ("print.partition=true", "print.offset=true", "print.value=false"):
        arguments += ["--formatter-property", shown]
    lines = kafka_tools.run_tool(kafka_tools.CONSUMER, *arguments).splitlines()
    fields = [line.split() for line in lines if line.startswith("Partition:")]
    return [tuple(int(field.partition(":")[2]) for field in line) for line in fields]


# By the name of its group.
LIBRARIES = {"librdkafka": by_librdkafka, "kafka-python": by_kafka_python, "java": by_java}


def read_first(bootstrap: str, topic: str, count: int) -> dict[str, list[Place]]:
    return {group: read(bootstrap, topic, count) for group, read in LIBRARIES.items()}


def assert_all_go_on(bootstrap: str, topic: str, before: dict[str, list[Place]], everything: list[Place]) -> None:
    """With what it has read before, each group has every record once and in order."""
    for group, read in LIBRARIES.items():
        places = before[group] + read(bootstrap, topic, len(everything) - len(before[group]))
        assert sorted(places, key=lambda place: place[0]) == sorted(everything), group
