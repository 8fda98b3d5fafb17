"""A node that stops answers what it has taken, and no admin request fails or is carried out twice."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import raw, wire
from support.clusters import Cluster, metadata
from support.codes import UNDECIDED
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node

pytestmark = pytest.mark.chronik_only

# A busy machine may depose a controller, or hold the clients up until the node takes them for gone.
ATTEMPTS = 5


class Creator:
    """Creates topics through one node, until its connection ends."""

    def __init__(self, node: Node, prefix: str):
        self.node, self.prefix = node, f"{prefix}-"
        self.codes: dict[str, int] = {}
        # The node has created a topic after it was gone from its own Metadata.
        self.has_lingered = False

    def run(self, enough: threading.Event) -> None:
        with wire.Connection(self.node.port, PATIENCE_S) as connection:
            try:
                while not enough.is_set():
                    brokers, controller, _ = metadata(connection, with_topics=False)
                    assert controller in brokers
                    topic = f"{self.prefix}{len(self.codes)}"
                    self.codes[topic] = raw.create_topic(connection, topic)
                    self.has_lingered |= self.node.node_id not in brokers
                    # The hand-over is long past by then, and thousands of topics would only take time.
                    enough.wait(0.05 if len(self.codes) > 40 else 0)
            except ConnectionError:
                return


def check_a_stop(cluster: Cluster, attempt: int) -> bool:
    """Checks every answer. Returns whether the hand-over was the only election, and a client asked behind it."""
    cluster.start()
    stopping, first_term = cluster.controller(), cluster.term()
    pairs = itertools.product(cluster.nodes, "ab")
    creators = [Creator(node, f"{attempt}-{node.node_id}{letter}") for node, letter in pairs]
    enough = threading.Event()
    with ThreadPoolExecutor(len(creators)) as threads:
        runs = [threads.submit(one.run, enough) for one in creators]
        try:
            wait_until("the first topics", PATIENCE_S, lambda: all(one.codes for one in creators))
            term_at_stop = cluster.term()
            stopping.stop()
        finally:
            enough.set()
    for run in runs:
        run.result()
    codes = {topic: code for one in creators for topic, code in one.codes.items()}
    with wire.Connection(cluster.controller().port, PATIENCE_S) as connection:
        there = {topic for topic in metadata(connection).topics if topic.startswith(f"{attempt}-")}
    created = {topic for topic, code in codes.items() if not code}
    assert created <= there, "topics were confirmed and are missing"
    if term_at_stop > first_term or cluster.term() > term_at_stop + 1:
        assert set(codes.values()) <= {0, *UNDECIDED}
        return False
    assert {topic: code for topic, code in codes.items() if code} == {}
    assert there == created, "topics were created without an answer"
    return any(one.has_lingered for one in creators)


def test_topics_are_created_through_every_node_while_the_controller_stops(cluster: Cluster):
    stops = (check_a_stop(cluster, attempt) for attempt in range(ATTEMPTS))
    assert any(stops), f"each of {ATTEMPTS} stops had a further election, or the node did not linger"
