"""Tiered storage on a real S3 server, and where its keys come from. Every address here is on loopback."""

import http.server
import json
from collections.abc import Iterator
from typing import ClassVar

import pytest

from backup import seaweed
from backup.backups import orders, produce
from backup.seaweed import Seaweed, serve_s3
from remote.remotes import TIERED, refusal, remote, wait_uploaded, with_bucket
from support.admin import create_topic
from support.deadline import PATIENCE_S
from support.harness import HOST
from support.logs import assert_equal, logs_of
from support.reading import read_partitions
from support.web import QuietHandler, serving_http

pytestmark = pytest.mark.chronik_only

BUCKET = "tiers"
KEYS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")


class Platform(QuietHandler):
    """Plays the metadata service of a cloud, which has the keys of the test's own S3 server."""

    asked: ClassVar[list[str]] = []

    def serve(self) -> None:
        self.asked.append(self.path)
        keys = {"AccessKeyId": seaweed.KEY_ID, "SecretAccessKey": seaweed.SECRET, "Token": ""}
        answer = json.dumps(keys | {"Expiration": "2999-01-01T00:00:00Z"}) if self.path.endswith("/role") else "role"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(answer.encode())

    do_GET = do_PUT = serve


@pytest.fixture(scope="module")
def server(request) -> Seaweed:
    return serve_s3(request, BUCKET)


@pytest.fixture(autouse=True)
def asked(_no_settings_of_this_machine, server, monkeypatch) -> Iterator[list[str]]:
    """The paths that the platform was asked for. The environment names it and the S3 server."""
    Platform.asked = []
    with serving_http(http.server.ThreadingHTTPServer((HOST, 0), Platform)) as platform:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"http://{HOST}:{platform.server_port}")
        for name, value in server.environment().items():
            monkeypatch.setenv(name, value)
        yield Platform.asked


def test_a_topic_is_uploaded_evicted_read_and_recovered(started, asked, monkeypatch):
    url, records = f"s3://{BUCKET}/a b/cluster", orders(0, 2_000, 10_000)
    old = started(url)
    create_topic(old.bootstrap, "orders", 2, TIERED)
    produce(old.bootstrap, "orders", records)
    status = wait_uploaded(old.bootstrap, "orders")
    read = [it.value.decode() for entries in read_partitions(old.bootstrap, "orders", 2) for it in entries]
    assert sorted(read) == sorted(value for _, value in records)
    verified = remote("verify", url)
    assert (verified["bytes"], verified["unclaimed"]) == (status["bucket_bytes"], [])
    logs = logs_of([old], "orders")
    old.kill9()

    new = started(url)
    remote("recover", url, brokers=new.bootstrap)
    assert_equal(logs_of([new], "orders"), logs)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert "Check AWS_ACCESS_KEY_ID" in refusal(1, "verify", url)
    assert asked == []


def test_the_platform_is_asked_for_keys_only_where_the_settings_allow_it(new_broker, started, asked, monkeypatch):
    url = f"s3://{BUCKET}/platform"
    for name in KEYS:
        monkeypatch.delenv(name)
    assert "S3 needs AWS_ACCESS_KEY_ID" in refusal(2, "verify", url)
    refused = new_broker(properties=with_bucket(url))
    refused.spawn()
    status, refused.process = refused.process.wait(PATIENCE_S), None
    assert (status != 0, "chronik.remote.credentials=platform" in refused.stderr(), asked) == (True, True, [])

    broker = started(url, {"chronik.remote.credentials": "platform"})
    create_topic(broker.bootstrap, "orders", 1, TIERED)
    produce(broker.bootstrap, "orders", orders(0, 100))
    wait_uploaded(broker.bootstrap, "orders")
    assert [path.rsplit("/", 1)[1] for path in asked] == ["token", "", "role"]

    assert "CHRONIK_REMOTE_CREDENTIALS=platform" in refusal(2, "verify", url)
    monkeypatch.setenv("CHRONIK_REMOTE_CREDENTIALS", "platform")
    assert remote("verify", url)["faults"] == []
    broker.kill9()
    new = started(url, {"chronik.remote.credentials": "platform"})
    remote("recover", url, brokers=new.bootstrap)
    assert len(read_partitions(new.bootstrap, "orders", 1)[0]) == 100
