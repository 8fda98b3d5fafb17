"""What stands between a node and its objects: gateways, policies, limits and other programs. All is on loopback."""

import time

import pytest

from remote.fake_s3 import FOREIGN, URL, FakeS3, OneWriteASecond, demanding, error, gateway, sound
from remote.flows import Flow
from remote.remotes import STORAGE_ERROR, TIERED, answer_at, attempt, remote, wait_trouble, wait_uploaded
from support.admin import create_topic
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker

pytestmark = pytest.mark.chronik_only


def uploaded(broker: Broker) -> Flow:
    create_topic(broker.bootstrap, "orders", 1, TIERED)
    flow = Flow(broker.bootstrap, "orders")
    flow.write(100_000)
    wait_uploaded(broker.bootstrap, "orders")
    return flow


def test_the_404_of_a_gateway_is_no_missing_object(started, store: FakeS3):
    broker = started(URL)
    flow = uploaded(broker)
    store.fault = gateway(404, "GET")
    assert answer_at(broker, "orders", 0) == (STORAGE_ERROR, [])
    flow.write(100_000)
    wait_trouble(broker.bootstrap, "orders-0")
    said = attempt("status", brokers=broker.bootstrap).stdout
    assert "does not answer as a bucket does" in said and "trim" not in said, said
    store.fault = sound
    wait_uploaded(broker.bootstrap, "orders")
    flow.check()


def test_names_of_other_programs_are_skipped(started, store: FakeS3):
    store.objects |= {f"cluster/{folder}{name}": b"x" for folder in ("", "catalog/") for name in FOREIGN}
    uploaded(started(URL)).check()
    assert remote("verify", URL)["faults"] == []


def test_an_archived_object_is_named_as_such(started, store: FakeS3):
    broker = started(URL)
    uploaded(broker)
    store.archived.update(store.names("/log/"))
    assert answer_at(broker, "orders", 0) == (STORAGE_ERROR, [])
    wait_trouble(broker.bootstrap, "is in an archive storage class")


def test_uploads_ask_for_the_encryption_of_the_settings(started, store: FakeS3):
    store.fault = demanding("aws:kms:dsse", "alias/k")
    settings = {"rsm.config.storage.s3.sse.type": "dsse-kms", "rsm.config.storage.s3.sse.key": "alias/k"}
    broker = started(URL, settings)
    assert "s3.sse" not in broker.stderr()
    uploaded(broker).check()


def test_conditional_writes_are_probed_within_the_limit_of_a_name(started, store: FakeS3):
    store.fault = limit = OneWriteASecond()
    broker = started(URL)
    uploaded(broker)
    broker.stop()
    store.ignores_conditions = True
    limit.written.clear()
    broker.start()
    wait_trouble(broker.bootstrap, "ignores If-None-Match")
    assert limit.refused == []


def test_nothing_is_uploaded_to_a_store_without_conditional_writes(started, store: FakeS3):
    store.ignores_conditions = True
    broker = started(URL)
    create_topic(broker.bootstrap, "orders", 1, TIERED)
    Flow(broker.bootstrap, "orders").write(4_000)
    wait_trouble(broker.bootstrap, "Nothing is uploaded until")
    assert not store.names("/log/")

    store.ignores_conditions = False
    wait_uploaded(broker.bootstrap, "orders")


def test_a_store_that_throttles_gets_few_requests(started, store: FakeS3):
    broker = started(URL, {"remote.log.manager.task.interval.ms": "1000"})
    create_topic(broker.bootstrap, "orders", 40, TIERED)
    flow = Flow(broker.bootstrap, "orders", 40, record_bytes=100)
    flow.write(4_000)
    wait_uploaded(broker.bootstrap, "orders")
    store.fault = lambda _request, _serve: error(503, "SlowDown")
    before = len(store.requests)
    flow.write(4_000)
    wait_trouble(broker.bootstrap, "SlowDown")
    wait_until("the first failures", PATIENCE_S, lambda: len(store.requests) > before + 20)
    began, before = time.monotonic(), len(store.requests)
    time.sleep(4)
    seen = [it for it in store.requests[before:] if "/catalog/" not in it.name]
    # The requests of 32 rounds may have been under way.
    assert len(seen) < 32 + 3 * (time.monotonic() - began)
    store.fault = sound
    wait_uploaded(broker.bootstrap, "orders")
    flow.check()
