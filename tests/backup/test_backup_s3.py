"""A backup in a bucket of a real S3 server."""

import os
import signal

import pytest

from backup.backups import backup, begin, orders, produce, refusal, wait_for_threads
from backup.seaweed import Seaweed, serve_s3
from support import raw, wire
from support.admin import create_topic
from support.deadline import PATIENCE_S
from support.harness import HOST, free_port
from support.logs import assert_equal, logs_of

pytestmark = pytest.mark.chronik_only

BUCKET = "backups"


@pytest.fixture(scope="module")
def server(request) -> Seaweed:
    return serve_s3(request, BUCKET)


@pytest.fixture(autouse=True)
def _only_this_server(server, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "SSL_CERT_"))]:
        monkeypatch.delenv(name)
    for name, value in server.environment().items():
        monkeypatch.setenv(name, value)


def test_all_commands_work_on_a_bucket(server, started, monkeypatch):
    source, target, place = started(), started(), f"s3://{BUCKET}/a b+c&d/\N{LATIN SMALL LETTER U WITH DIAERESIS}/"
    create_topic(source.bootstrap, "orders", 2)
    produce(source.bootstrap, "orders", orders(0, 2_000, 10_000))
    first = backup("create", place, brokers=source.bootstrap)
    produce(source.bootstrap, "orders", orders(2_000, 100))
    assert 0 < backup("create", place, brokers=source.bootstrap)["new_bytes"] < first["bytes"] / 100
    assert backup("verify", place)["files"] == 6
    backup("create", place, "--full", brokers=source.bootstrap)
    assert backup("prune", place, "--keep", "0s")["files"] == 6
    assert [it["snapshot"] for it in backup("list", place)] == [3]

    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"https://{HOST}:{server.tls_port}")
    assert "certificate" in refusal(1, "list", place)
    monkeypatch.setenv("SSL_CERT_FILE", str(server.certificate))
    backup("restore", place, brokers=target.bootstrap)
    assert_equal(logs_of([target], "orders"), logs_of([source], "orders"))
    assert backup("drill", place)["records"] == 2_100


def test_more_files_than_one_page_of_a_listing_are_all_known(started):
    source, place = started(), f"s3://{BUCKET}/many"
    create_topic(source.bootstrap, "wide", 1_010)
    with wire.Connection(source.port, PATIENCE_S) as connection:
        connection.sock.sendall(raw.produce_requests("wide", dict.fromkeys(range(1_010), raw.record_batch(b"x"))))
        assert raw.produce_error(connection.receive()[1]) == 0
    backup("create", place, brokers=source.bootstrap)
    again = backup("create", place, brokers=source.bootstrap)
    assert (again["new_bytes"], again["notes"]) == (0, [])


def test_of_two_runs_at_once_one_writes(started):
    source, place = started(), f"s3://{BUCKET}/twice"
    create_topic(source.bootstrap, "orders")
    produce(source.bootstrap, "orders", orders(0, 100, 10_000))
    slow = begin("create", place, "--rate", "200K", "--timeout", "60s", brokers=source.bootstrap)
    wait_for_threads(slow)
    slow.send_signal(signal.SIGSTOP)
    assert backup("create", place, brokers=source.bootstrap)["snapshot"] == 1
    slow.send_signal(signal.SIGCONT)
    assert "another run has written snapshot 1" in slow.communicate(timeout=PATIENCE_S)[1]
    assert backup("verify", place)["snapshots"] == 1


def test_what_is_wrong_with_bucket_keys_or_server_is_said(server, started, monkeypatch):
    source, place = started(), f"s3://{BUCKET}/wrong"
    backup("create", place, brokers=source.bootstrap)
    assert server.put(f"{BUCKET}/wrong/snapshots/0000000001.json", "{}") == "200"
    assert "0000000001.json is damaged" in refusal(3, "verify", place)
    assert "Create the bucket first" in refusal(1, "create", "s3://nobody/x", brokers=source.bootstrap)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "guessed")
    said = refusal(1, "list", place)
    assert "Check AWS_ACCESS_KEY_ID" in said and "guessed" not in said
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://{HOST}:{free_port()}")
    assert "refused" in refusal(1, "list", place, "--timeout", "100ms")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    assert "S3 needs AWS_ACCESS_KEY_ID" in refusal(2, "list", place)


def test_prune_says_that_a_bucket_with_versions_frees_nothing(server, started):
    source = started()
    assert server.put("versions", "") == "200"
    enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert server.put("versions?versioning=", enabled) == "200"
    for place, has_versions in (("s3://versions/p", True), (f"s3://{BUCKET}/plain", False)):
        for _ in range(2):
            backup("create", place, brokers=source.bootstrap)
        for flags in (["--dry-run"], []):
            report = backup("prune", place, "--keep", "0s", *flags)
            assert any("frees no space" in note for note in report["notes"]) == has_versions
            assert (report["snapshots"], report["versioned"]) == (1, has_versions)


def test_a_system_without_root_certificates_is_told_so(server, monkeypatch, tmp_path):
    place = f"s3://{BUCKET}/roots"
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"https://{HOST}:{server.tls_port}")
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    assert "No root certificates were found: install the package ca-certificates" in refusal(1, "list", place)
    monkeypatch.setenv("AWS_CA_BUNDLE", str(server.certificate))
    assert "has no snapshot" in refusal(2, "list", place)
