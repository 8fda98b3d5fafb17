"""TLS under load: certificates are renewed, and handshakes stall."""

import itertools
import statistics
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import Producer

from bench_tool.benching import measured
from clients.suites import PROFILE
from security.certificates import RSA, Authority
from security.encrypted import PATIENCE_S, add_listeners, client_hello, der, handshake, read, shown, stalled
from security.encrypted_nodes import EncryptedNode, start
from security.test_tls_nodes import create, nodes  # noqa: F401
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.serving import in_memory, serve

pytestmark = pytest.mark.chronik_only

RENEWALS, STALLED = (1_000, 5_000) if PROFILE == "full" else (10, 500)


@contextmanager
def repeating(steps: list[Callable[[], object]]) -> Iterator[None]:
    """Each step runs again and again on a thread of its own. None may fail."""
    done = threading.Event()

    def repeat(step: Callable[[], object]) -> None:
        while not done.wait(0.1):
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            done.set()
    for one in running:
        one.result()


def test_no_request_fails_while_every_port_is_renewed(nodes: list[EncryptedNode], topic: str):  # noqa: F811
    ca, bootstrap, sent, errors = nodes[0].ca, nodes[0].node.bootstrap, [], []
    context = ca.context(ca.issue("/CN=load"))

    def get(port: int, path: str) -> bool:
        with urllib.request.urlopen(f"https://localhost:{port}{path}", context=context, timeout=PATIENCE_S):
            return True

    def are_ready() -> bool:
        with suppress(OSError):
            return all(get(one.ports["metrics"], "/readyz") for one in nodes)
        return False

    def produce() -> None:
        sent.append(b"%d" % len(sent))
        producer.produce(topic, sent[-1], on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(PATIENCE_S) == 0

    def ask_every_port() -> None:
        ports = next(in_turn).ports
        shown(ports["kafka"], context)
        shown(ports["wal"], context)
        handshake(ports["raft"], context)
        get(ports["metrics"], "/readyz")
        get(ports["search"], f"/{topic}/_search?size=1")

    start(nodes)
    create(bootstrap, ca, topic, [1, 2, 3])
    wait_until("all nodes to be ready", PATIENCE_S, are_ready)
    # Without retries every failure shows.
    producer = Producer(ca.librdkafka() | {"bootstrap.servers": bootstrap, "retries": 0, "error_cb": errors.append})
    in_turn, certificates = itertools.cycle(nodes), [[one.issue() for one in nodes] for _ in range(3)]
    with repeating([produce, ask_every_port]):
        for renewed in itertools.islice(itertools.cycle(certificates), RENEWALS):
            for one, certificate in zip(nodes, renewed):
                one.install(certificate)
            for one, certificate in zip(nodes, renewed):
                for kind, port in one.ports.items():
                    wait_until(f"a new {kind}", PATIENCE_S, lambda: handshake(port, context) == der(certificate))  # noqa: B023
    assert sent and not any(errors), errors
    assert read(bootstrap, topic, ca) == sent
    assert not any("keeps its old" in one.node.stderr() for one in nodes)


@pytest.mark.alone
def test_stalled_handshakes_delay_no_producer_and_end_after_30_s(request, tmp_path: Path, topic: str, record_property):
    ca, hello, config = Authority(tmp_path), client_hello(), tmp_path / "client.properties"
    # A large journal would still be prepared during the first rounds.
    broker = ChronikBroker(in_memory(request), SMALL_JOURNAL | ca.broker_properties(ca.server(key=RSA)))
    port = add_listeners(broker, {"SSL": {}})["SSL"]
    serve(request, broker)
    config.write_text("".join(f"{key}={value}\n" for key, value in ca.java().items()))
    load = ["-b", f"127.0.0.1:{port}", "--command-config", config, "--topic", topic, "--partitions", 4]
    load += ["--driver", "native", "-c", 16, "--rate", 5_000, "-d", "2s"]

    def p99_ms(count: int) -> float:
        with ExitStack() as held:
            # Half stop inside their greeting, and half after it.
            for greeting in (hello[:100], hello) * (count // 2):
                held.enter_context(stalled(port, greeting))
            shown(port, ca.context())
            return round(measured(tmp_path, *load)["results"]["latency"]["p99_ms"], 3)

    def seconds_until_closed() -> float:
        began = time.monotonic()
        with stalled(port, hello[:100]) as connection:
            assert connection.recv(1) == b""
        return time.monotonic() - began

    with ThreadPoolExecutor() as pool:
        closed = pool.submit(seconds_until_closed)
        alone, beside = zip(*((p99_ms(0), p99_ms(STALLED)) for _ in range(8)))
    record_property("p99 in ms", f"{alone} alone, {beside} beside stalled handshakes")
    assert 29 < closed.result() < 32
    # The machine only adds delays. What the handshakes cost is in the best round too.
    assert min(beside) <= 1.5 * min(alone), (alone, beside)
    # A delay in most rounds would leave the best one alone.
    assert statistics.median(beside) <= 3 * statistics.median(alone), (alone, beside)
