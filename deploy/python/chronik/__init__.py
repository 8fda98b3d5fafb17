"""Chronik for tests: a Kafka-compatible broker or cluster on free ports, which leaves nothing behind.

with chronik.Cluster(nodes=3) as cluster:
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
"""

from chronik._cluster import Cluster, Node, Settings, StartError
from chronik._program import program

__all__ = ["Cluster", "Node", "Settings", "StartError", "program"]
