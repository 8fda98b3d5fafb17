"""Each record once, under kills, pauses, transactions, second writers and a store that drops answers.

CHRONIK_TABLE_FAULTS is the number of kills and pauses.
"""

import os
import random
import signal
import subprocess
import time
from collections import Counter
from itertools import count

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from remote.fake_s3 import Answer, FakeS3, Request, Serve, error, sound
from support.admin import set_config
from support.clusters import Cluster
from support.codes import TRANSACTION_EXPIRED, is_moving
from support.commands import command_line
from support.deadline import PATIENCE_S, wait_until
from support.harness import die_with_parent
from support.producing import transactional
from support.threads import Working
from table.engines import Spark, assert_all_read
from table.lakes import ON_S3, TABLE, UPSERT, Lake, consumed, latest

pytestmark = pytest.mark.chronik_only

FAULTS = int(os.environ.get("CHRONIK_TABLE_FAULTS", "40"))
# Until a second writer has tried to commit, and an answer was lost.
MORE_FAULTS = 160
TOPICS = {"records": {}, "keys": UPSERT}


class Transactions:
    """Writes to both topics, and aborts a third of the time."""

    def __init__(self, bootstrap: str):
        self.bootstrap, self.numbers, self.rng = bootstrap, count(), random.Random()
        self.producer: Producer | None = None

    def step(self) -> None:
        producer, self.producer = self.producer, None
        try:
            if producer is None:
                producer = transactional(self.bootstrap, "kills", {"reconnect.backoff.max.ms": 200, "log_level": 0})
            producer.begin_transaction()
            for topic in [*TOPICS] * 15:
                value = f"v{next(self.numbers)}" if self.rng.random() < 0.9 else None
                producer.produce(topic, value, f"k{self.rng.randrange(1_000)}")
            producer.flush(PATIENCE_S)
            time.sleep(0.1)
            (producer.abort_transaction if self.rng.random() < 0.33 else producer.commit_transaction)(PATIENCE_S)
            self.producer = producer
        except KafkaException as failure:
            # Whatever has become of a transaction that a fault has ended, the consumer says so.
            if not (is_moving(code := failure.args[0].code()) or code in {*TRANSACTION_EXPIRED, KafkaError._FENCED}):
                raise


def test_the_rows_equal_what_a_consumer_of_committed_records_gets(
    store: FakeS3, cluster: Cluster, spark: Spark
) -> None:
    rng, seen = random.Random(), Counter[str]()

    def unreliable(request: Request, serve: Serve) -> Answer | None:
        is_commit = request.operation == "PUT" and request.name.endswith(".metadata.json")
        luck = rng.random() / (5 if is_commit else 1)
        answer = serve(request) if luck > 0.01 else None
        if is_commit and answer:
            seen["conflicts" if answer.status == 412 else "commits"] += 1
            seen["attempts of rivals"] += request.user == "rival"
            seen["lost answers"] += luck < 0.04
        # The client repeats a request after silence. After a refusal, the writer has to find out.
        return None if luck < 0.03 else error(400, "Unknown") if is_commit and luck < 0.04 else answer

    def rival(topic: str) -> subprocess.Popen[bytes]:
        words = ("run", topic, "--url", ON_S3["chronik.table.url"], "--lag", "1s", *["--upsert"] * bool(TOPICS[topic]))
        return subprocess.Popen(
            command_line(cluster.bootstrap, "table", *words),
            env=os.environ | {"AWS_ACCESS_KEY_ID": "rival"},
            stderr=subprocess.PIPE,
            preexec_fn=die_with_parent,
        )

    lake, *_ = map(Lake, cluster.nodes)
    cluster.start(ON_S3 | {"chronik.table.delete.delay.ms": "90000"})
    for topic, mode in TOPICS.items():
        cluster.create_topic(topic, 3, TABLE | mode | {"chronik.table.lag.ms": "500"})
    store.fault = unreliable
    with Working(Transactions(cluster.bootstrap).step):
        while seen["kills"] + seen["pauses"] < FAULTS or not (seen["attempts of rivals"] and seen["lost answers"]):
            assert seen["kills"] + seen["pauses"] < FAULTS + MORE_FAULTS, seen
            topic = rng.choice(list(TOPICS))
            node, second = cluster.leader(topic), rival(topic) if rng.random() < 0.3 else None
            # The fault comes while a commit is under way.
            store.requests.clear()
            wait_until(f"a new file of {topic}", PATIENCE_S, lambda topic=topic: store.count("PUT", f"/{topic}/data/"))
            time.sleep(rng.random() * 0.1)
            seen[fault := rng.choice(["kills", "pauses"])] += 1
            if fault == "kills":
                node.kill9()
                node.start()
            else:
                node.process.send_signal(signal.SIGSTOP)
                time.sleep(rng.choice([0.2, 0.2, 0.5, 4]))
                node.process.send_signal(signal.SIGCONT)
            cluster.wait_in_sync(topic)
            if second:
                second.kill()
                said = second.communicate()[1]
                # It gives up only if the fault meets its first requests.
                assert second.returncode == -signal.SIGKILL or (second.returncode == 1 and b"table" not in said), said
    transactional(cluster.bootstrap, "kills")
    store.fault = sound

    for topic, mode in TOPICS.items():
        cluster.wait_healed(topic)
        expected = (latest if mode else list)(consumed(cluster.bootstrap, topic, 3))
        lake.settle(topic)
        set_config(cluster.bootstrap, topic, {"chronik.table.enable": "false"})
        assert_all_read(lake, spark, topic, expected, store)
        seen[f"rows of {topic}"] = len(expected)
    print(dict(seen))
    assert seen["rows of records"] > FAULTS
    assert not any("is stopped" in node.stderr() for node in cluster.nodes)
