"""One member of a share group with confluent-kafka. It obeys open, poll, ack and commit as ShareMembers.java does."""

import sys

from confluent_kafka import AcknowledgeType, Message, ShareConsumer

SETTINGS = ("bootstrap.servers", "group.id", "share.acknowledgement.mode", "max.poll.records")
QUICK = {"fetch.wait.max.ms": 100, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200}
COMMIT_S = 30


def main() -> None:
    _open, _name, topic, *settings = input().split()
    given = dict(setting.split("=") for setting in settings)
    consumer = ShareConsumer({key: given[key] for key in SETTINGS} | QUICK)
    consumer.subscribe([topic])
    print(flush=True)
    polled: dict[str, Message] = {}
    for command, _name, *words in map(str.split, sys.stdin):
        answer = []
        if command == "poll":
            polled = {f"{one.partition()}:{one.offset()}": one for one in consumer.poll(int(words[0]) / 1_000)}
            answer = [f"{place}:{one.delivery_count()}:{one.value().decode()}" for place, one in polled.items()]
        elif command == "ack":
            for place in words[1:]:
                consumer.acknowledge(polled[place], AcknowledgeType[words[0]])
        else:
            answer = ["failed" for error in consumer.commit_sync(COMMIT_S).values() if error]
        print(*answer, flush=True)


if __name__ == "__main__":
    main()
