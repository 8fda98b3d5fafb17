"""The program of test_clients.py with librdkafka."""

import os
import sys
import threading
import time
from collections import Counter
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

# The library tells of lost connections, and mends them.
LOST_CONNECTION = (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)


def fail(error: object) -> None:
    print(error, file=sys.stderr, flush=True)
    os._exit(1)


def main(bootstrap: str, topic: str, rack: str, partitions: str, rate: str, path: str) -> None:
    threading.excepthook = fail
    config = {"bootstrap.servers": bootstrap, "client.id": f"keyed,az={rack}"}
    config |= {"topic.metadata.refresh.interval.ms": 3_000}
    producer = Producer(config | {"enable.idempotence": True})
    consumer = Consumer(config | {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition(topic, int(it), 1_000_000_000) for it in partitions.split(",")])
    counts, stops, out = Counter[str](), threading.Event(), Path(path).open("w", buffering=1)  # noqa: SIM115

    def read() -> None:
        while True:
            for it in consumer.consume(1_000, 0.1):
                if not it.error():
                    out.write(f"{it.partition()} {it.offset()} {it.value()[:12].decode()}\n")
                    counts["read"] += 1
                elif it.error().code() not in LOST_CONNECTION:
                    fail(it.error())

    def delivered(error: KafkaError | None, _message: Message) -> None:
        if error:
            fail(error)
        counts["acked"] += 1

    def send() -> None:
        while not stops.is_set():
            for number in range(counts["sent"], counts["sent"] + int(rate) // 20):
                value = f"{rack} {number:010}".encode() + os.urandom(1_988)
                producer.produce(topic, value, str(number % 64), on_delivery=delivered)
                counts["sent"] += 1
            producer.poll(0)
            time.sleep(0.05)
        producer.flush()

    threading.Thread(target=read, daemon=True).start()
    (sending := threading.Thread(target=send, daemon=True)).start()
    for line in sys.stdin:
        if line.strip() == "stop":
            stops.set()
            sending.join()
        print(counts["sent"], counts["acked"], counts["read"], flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
