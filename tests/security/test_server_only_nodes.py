"""Nodes that can show no certificate as clients, such as those of a public authority."""

import re
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from security.certificates import LOCAL_NAMES, Authority
from security.encrypted import PATIENCE_S, logged, round_trip
from support.harness import SMALL_JOURNAL, free_port

pytestmark = pytest.mark.chronik_only


def test_the_refusal_names_the_keys_that_make_the_nodes_start(new_broker, tmp_path: Path):
    ca, quorum = Authority(tmp_path), free_port()
    own = ca.issue("/CN=node", f"subjectAltName={LOCAL_NAMES}", "extendedKeyUsage=serverAuth")
    common = ca.broker_properties(own) | SMALL_JOURNAL | {"ssl.client.auth": "none"}
    common |= {"controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"1@localhost:{quorum}"}
    common |= {"listener.security.protocol.map": "CONTROLLER:SSL,BROKER:SSL,SSL:SSL"}
    controller = {"node.id": "1", "process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{quorum}"}
    servers = [new_broker(properties=common | controller)]
    for node_id in ("2", "3"):
        broker = {"node.id": node_id, "process.roles": "broker", "inter.broker.listener.name": "BROKER"}
        servers.append(new_broker(properties=common | broker))
        servers[-1].properties["listeners"] = f"SSL://{servers[-1].bootstrap},BROKER://127.0.0.1:{free_port()}"
    for server in servers:
        done = subprocess.run(server.command(), capture_output=True, text=True, timeout=PATIENCE_S)
        named = re.findall(r"set (listener\.name\.\S+)=none", done.stderr)
        assert done.returncode == 78 and "a client clientAuth" in done.stderr and named, done.stderr
        server.properties |= dict.fromkeys(named, "none")
        server.spawn()
    for server in servers:
        logged(server, "Kafka Server started")
        logged(server, "other nodes get in through CONTROLLER without a certificate")
    admin = AdminClient(ca.librdkafka() | {"bootstrap.servers": servers[1].bootstrap})
    admin.create_topics([NewTopic("t", 1, 2, config={"min.insync.replicas": "2"})])["t"].result(PATIENCE_S)
    round_trip(servers[1].bootstrap, "t", [b"value"], ca)
    for server in reversed(servers):
        server.stop()
