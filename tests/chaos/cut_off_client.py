"""Four clients of librdkafka with their default settings, each in a thread: BOOTSTRAP TOPIC GROUP.

Producers print `acks=1 VALUE` or `acks=all VALUE` for each acknowledgement. A consumer without a group prints
`consumer -` when it has read something, and a member of the group `group -` when it has also committed that.
"""

import itertools
import os
import sys
import threading

from confluent_kafka import OFFSET_END, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from support.codes import REBALANCING, is_moving
from support.reading import without_errors


def tell(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def produce(bootstrap: str, topic: str, acks: str) -> None:
    def delivered(error: KafkaError | None, message: Message) -> None:
        tell(f"failed {error}" if error else f"acks={acks} {message.value().decode()}")

    producer = Producer({"bootstrap.servers": bootstrap, "acks": acks, "enable.idempotence": acks == "all"})
    pace = threading.Event()
    for number in itertools.count():
        producer.produce(topic, f"librdkafka-{acks}-{number}", on_delivery=delivered)
        pace.wait(0.02)
        producer.poll(0)


def consume(bootstrap: str, topic: str, group: str | None) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group or "unused", "enable.auto.commit": False})
    if group is None:
        consumer.assign([TopicPartition(topic, 0, OFFSET_END)])
    else:
        consumer.subscribe([topic])
    while True:
        if not without_errors(consumer.consume(1_000, 0.05)):
            continue
        try:
            if group is not None:
                consumer.commit(asynchronous=False)
            tell("consumer -" if group is None else "group -")
        except KafkaException as error:
            # The library leaves it to the application to repeat a commit.
            if not (is_moving(code := error.args[0].code()) or code in REBALANCING):
                raise
            print(error, file=sys.stderr)


if __name__ == "__main__":
    threading.excepthook = lambda raised: tell(f"failed {raised.exc_value!r}")
    bootstrap, topic, group = sys.argv[1:]
    for work, last in ((produce, "1"), (produce, "all"), (consume, None), (consume, group)):
        threading.Thread(target=work, args=(bootstrap, topic, last)).start()
