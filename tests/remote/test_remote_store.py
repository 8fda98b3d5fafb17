"""The settings of an S3 store, its versions, and a slow line to it. The store is on loopback."""

import time

import pytest

from remote.fake_s3 import URL, Answer, FakeS3, Request, Serve
from remote.flows import Flow
from remote.remotes import LOCAL_START, TIERED, answer_at, configure, refusal, troubles, wait_edge
from support.admin import create_topic
from support.commands import command
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

# Longer than a node waits for a silent store.
SLOW_S = 70


def storage(keys: dict[str, str]) -> dict[str, str]:
    return {f"rsm.config.storage.{key}": value for key, value in keys.items()}


def upload(broker: Broker, store: FakeS3, topic: str, size: int = 10_000) -> Request:
    """The request that has brought the one record of a new topic to the bucket."""
    create_topic(broker.bootstrap, topic, 1, TIERED)
    Flow(broker.bootstrap, topic, record_bytes=size).write(size)
    wait_edge(broker, topic, LOCAL_START, 1)
    return [it for it in store.requests if it.operation == "PUT" and it.is_of_records][-1]


def test_the_keys_of_the_plugin_are_followed_or_named(started, store: FakeS3):
    keys = {"aws.access.key.id": "id", "aws.secret.access.key": "secret", "aws.session.token": "token"}
    keys |= {"s3.storage.class": "STANDARD_IA", "aws.checksum.check.enabled": "false", "s3.regoin": "hunter2"}
    broker = started(URL, storage(keys) | {"rsm.config.chunk.size": "1"})
    headers = upload(broker, store, "orders").headers
    sent = [headers[f"x-amz-{name}"] for name in ("security-token", "storage-class", "checksum-sha256")]
    assert sent == ["token", "STANDARD_IA", None]
    assert "no effect: rsm.config.chunk.size, rsm.config.storage.s3.regoin. " in broker.stderr()
    assert "hunter2" not in broker.stderr()


def test_new_keys_in_a_file_need_no_restart(started, store: FakeS3, tmp_path):
    file = tmp_path / "keys.properties"
    file.write_text("aws.access.key.id=first\naws.secret.access.key=secret\n")
    broker = started(URL, storage({"aws.credentials.file": str(file)}))
    request = upload(broker, store, "before")
    assert request.user == "first" and request.headers["x-amz-checksum-sha256"]
    keys = storage({"aws.access.key.id": "second", "aws.secret.access.key": "secret", "aws.session.token": "token"})
    file.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
    request = upload(broker, store, "after")
    assert (request.user, request.headers["x-amz-security-token"]) == ("second", "token")


def test_a_directory_bucket_is_refused_by_its_name(store: FakeS3):
    assert "is a directory bucket" in refusal(2, "verify", "s3://records--use1-az4--x-s3/cluster")
    assert store.requests == []


def test_doctor_notes_a_bucket_that_keeps_versions(started, store: FakeS3):
    def versioned(request: Request, serve: Serve) -> Answer:
        answer = serve(request)
        return answer._replace(headers=(*answer.headers, ("x-amz-version-id", "1")))

    broker = started(URL)
    doctor = lambda: command(broker.bootstrap, "doctor").stdout
    upload(broker, store, "before")
    assert "keeps versions" not in doctor()
    store.fault = versioned
    upload(broker, store, "after")
    watch("the note", doctor, lambda said: "keeps versions" in said)
    assert troubles(broker.bootstrap) == []


def test_an_upload_goes_on_while_its_bytes_move(started, store: FakeS3):
    broker = started(URL)
    create_topic(broker.bootstrap, "orders")
    flow = Flow(broker.bootstrap, "orders")
    flow.write(16_000_000)
    store.bytes_per_second = flow.acked_bytes // SLOW_S
    configure(broker.bootstrap, "--topic", "orders", "remote.storage.enable=true", "local.retention.ms=1")
    wait_until("the upload", SLOW_S + PATIENCE_S, lambda: store.count("PUT", "/log/") or time.sleep(0.5))
    store.bytes_per_second = None
    wait_edge(broker, "orders", LOCAL_START, flow.acked[0])
    assert store.count("PUT", "/log/") == 1


def test_a_read_goes_on_while_its_bytes_move(started, store: FakeS3):
    broker, size = started(URL), 700_000
    upload(broker, store, "orders", size)
    store.bytes_per_second = size // SLOW_S
    error, batches = answer_at(broker, "orders", 0)
    assert (error, len(batches)) == (0, 1)
