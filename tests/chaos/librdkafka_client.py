"""The load of librdkafka; `load.py` has the arguments and the lines. CLIENT_SETTINGS may have further keys, as JSON."""

import functools
import json
import os
import select
import sys
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer

from support.codes import is_moving
from support.producing import DURABLE

TIMEOUTS = {"socket.timeout.ms": 5_000, "socket.connection.setup.timeout.ms": 3_000, "reconnect.backoff.max.ms": 200}
GROUP = {"group.protocol": "consumer", "auto.offset.reset": "earliest", "check.crcs": True}


def tell_delivery(key: str, error: KafkaError | None, message: Message) -> None:
    print(f"failed {key} {error}" if error else f"acked {key} {message.partition()} {message.offset()}")


def main(name: str, bootstrap: str, topic: str, partitions: int, rate: int, repeats: int) -> None:
    common = {"bootstrap.servers": bootstrap} | TIMEOUTS | json.loads(os.environ.get("CLIENT_SETTINGS", "{}"))
    producer = Producer(DURABLE | common | {"queue.buffering.max.messages": 0, "request.timeout.ms": 4_000})
    consumer = Consumer(common | GROUP | {"group.id": name})
    consumer.subscribe([topic])
    began, sent, is_sending = time.monotonic(), 0, True
    while True:
        while is_sending and sent < (time.monotonic() - began) * rate:
            key = f"{name}-{sent}"
            producer.produce(topic, key * repeats, key, sent % partitions, functools.partial(tell_delivery, key))
            sent += 1
        producer.poll(0)
        for message in consumer.consume(1_000, 0.05):
            if error := message.error():
                print(error, file=sys.stderr)
                assert is_moving(error.code()), error
            else:
                print(f"read {message.key().decode()} {message.partition()} {message.offset()}")
        if is_sending and select.select([sys.stdin], [], [], 0)[0]:
            is_sending = False
            producer.flush()
            print(f"sent {sent}")
        sys.stdout.flush()


if __name__ == "__main__":
    main(*sys.argv[1:4], *map(int, sys.argv[4:]))
