"""A producer with librdkafka's defaults: offer.py BOOTSTRAP TOPIC RECORD_BYTES RECORDS_PER_S SECONDS [KEY=VALUE...]

Records that find its queue full are not sent. Prints what `overload.loads.Outcome` reads, as Offer.java does.
"""

import json
import sys
import time
from collections import Counter

from confluent_kafka import KafkaError, Message, Producer

DRAIN_S = 150
PAUSE_S = 0.002


def main(bootstrap: str, topic: str, size: str, rate: str, seconds: str, *config: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap} | dict(it.split("=") for it in config))
    counts: Counter[int] = Counter()
    offsets: Counter[int] = Counter()
    latencies: list[float] = []

    def note(error: KafkaError | None, message: Message) -> None:
        if error is None:
            counts[message.partition()] += 1
            offsets[message.partition()] += message.offset()
            latencies.append(message.latency())

    producer.list_topics(topic, DRAIN_S)
    value, began, offered, sent = bytes(int(size)), time.monotonic(), 0, 0
    while (elapsed := time.monotonic() - began) < float(seconds):
        due, offered = int(elapsed * float(rate)) - offered, int(elapsed * float(rate))
        try:
            for _ in range(due):
                producer.produce(topic, value, on_delivery=note)
                sent += 1
        except BufferError:
            pass
        producer.poll(0)
        time.sleep(PAUSE_S)
    producer.flush(DRAIN_S)
    p99_s = sorted(latencies)[len(latencies) * 99 // 100]
    took_s = time.monotonic() - began
    print(json.dumps({"sent": sent, "counts": counts, "offsets": offsets, "p99_s": p99_s, "took_s": took_s}))


if __name__ == "__main__":
    main(*sys.argv[1:])
