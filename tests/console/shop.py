"""Traffic that looks like that of a shop, for the test on three nodes and for the picture of the README."""

import itertools
import json
import math
import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, Producer

from console.consoles import PATIENCE_S, commit
from support.clusters import Cluster

CITIES = ("Lisbon", "Osaka", "Lagos", "Quito", "Tallinn", "Perth")


class Shop:
    def __init__(self, cluster: Cluster):
        self.bootstrap, self.chance = cluster.bootstrap, random.Random(1)
        self.orders, self.committed = 0, 6
        cluster.create_topic("orders", 6)
        cluster.create_topic("payments", 3)

    def work(self, seconds: int, before_the_end: Callable[[], None]) -> None:
        """Writes orders at a rate that swings, and reads them. Another thread does that while the step is called."""
        is_due, is_over = threading.Event(), threading.Event()
        with ThreadPoolExecutor() as pool:
            selling = pool.submit(self._sell, seconds, is_due, is_over)
            try:
                assert is_due.wait(seconds + PATIENCE_S), selling
                before_the_end()
            finally:
                is_over.set()
            selling.result()
        commit(self.bootstrap, "billing", "orders", [1] * 6)

    def _sell(self, seconds: int, is_due: threading.Event, is_over: threading.Event) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap, "linger.ms": 50})
        reader = Consumer({"bootstrap.servers": self.bootstrap, "group.id": "shipping"})
        reader.subscribe(["orders"])
        began = time.monotonic()
        for second in itertools.count():
            for _ in range(int(300 + 120 * math.sin(second / 35) + 60 * math.sin(second / 9))):
                customer = self.chance.randrange(1_000, 9_999)
                order = {"order": 880_000 + self.orders, "customer": customer, "city": self.chance.choice(CITIES)}
                order |= {"total": self.chance.randrange(500, 30_000) / 100, "status": "paid"}
                producer.produce("orders", json.dumps(order), f"customer-{customer}", headers={"source": "web"})
                self.orders += 1
            assert producer.flush(PATIENCE_S) == 0
            if second >= seconds:
                is_due.set()
            while time.monotonic() < began + second + 1:
                reader.consume(1_000, 0.2)
            if is_over.is_set():
                return reader.close()
