"""Tiered storage and backups on Azure and Google. Every address is on loopback, and no node may ask a platform."""

import http.server
import json
import os
import signal
from collections.abc import Callable, Iterator
from typing import ClassVar
from urllib.parse import parse_qs

import pytest

from backup import backups
from backup.backups import backup, orders, produce
from remote import clouds
from remote.clouds import AIVEN, BUCKET, Azure, Google
from remote.remotes import TIERED, refusal, remote, wait_uploaded, with_bucket
from support.admin import admin, create_topic
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, SMALL
from support.logs import assert_equal, logs_of
from support.reading import read_partitions
from support.tools import require_tool
from support.web import QuietHandler, serving_http

pytestmark = pytest.mark.chronik_only

Cloud = Azure | Google
Use = Callable[[dict[str, str]], None]


class Others(QuietHandler):
    """Stands for all other addresses. It plays a token service, and an account without blobs."""

    asked: ClassVar[list[tuple[str, str]]] = []

    def do_POST(self) -> None:
        (secret,) = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())["client_secret"]
        token = {"access_token": f"of {secret}".replace("odd", "\n"), "expires_in": 3_600}
        self.answer(*((401, "the secret is wrong") if secret == "wrong" else (200, json.dumps(token))))

    def do_GET(self) -> None:
        self.answer(200, "<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>")

    def answer(self, status: int, text: str) -> None:
        self.asked.append((self.path.partition("?")[0], self.headers.get("Authorization", "")))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())


def running(cloud: Cloud) -> Iterator[Cloud]:
    try:
        cloud.start()
        yield cloud
    finally:
        cloud.stop()


@pytest.fixture(scope="module")
def azure(tmp_path_factory) -> Iterator[Cloud]:
    require_tool("node")
    require_tool(str(clouds.AZURITE))
    yield from running(Azure(tmp_path_factory.mktemp("azure")))


@pytest.fixture(scope="module")
def google(tmp_path_factory) -> Iterator[Cloud]:
    require_tool("openssl")
    yield from running(Google(tmp_path_factory.mktemp("google")))


@pytest.fixture(params=["azure", "google"])
def cloud(request) -> Cloud:
    return request.getfixturevalue(request.param)


@pytest.fixture
def others() -> Iterator[str]:
    Others.asked = []
    with serving_http(http.server.ThreadingHTTPServer((HOST, 0), Others)) as server:
        yield f"{HOST}:{server.server_port}"


@pytest.fixture(autouse=True)
def use(others, monkeypatch, tmp_path) -> Use:
    """Makes these variables all that the environment says of a cloud. `others` has each address that they leave out."""
    fixed = {"HOME": str(tmp_path), "GCE_METADATA_HOST": others, "GCE_METADATA_IP": others}
    services = ("IDENTITY_ENDPOINT", "AZURE_AUTHORITY_HOST", "AZURE_STORAGE_SERVICE_ENDPOINT", "STORAGE_EMULATOR_HOST")
    fixed |= dict.fromkeys(services, f"http://{others}")

    def only(variables: dict[str, str]) -> None:
        for name in [name for name in os.environ if name.startswith(("AZURE_", "GOOGLE_", "GCE_"))]:
            monkeypatch.delenv(name)
        for name, value in (fixed | variables).items():
            monkeypatch.setenv(name, value)

    only({})
    return only


def test_a_file_for_aivens_plugin_tiers_a_topic_which_is_read_recovered_and_deleted(cloud, started, use):
    url, records = f"{cloud.scheme}://{BUCKET}/a b/cluster", orders(0, 1_000, 5_000)
    plugin = {f"rsm.config.storage.{key}": value for key, value in cloud.storage().items()}
    plugin |= {"remote.log.storage.system.enable": "true", "rsm.config.key.prefix": "a b/cluster/"}
    old = started("", plugin | {"remote.log.storage.manager.class.name": f"{AIVEN}.RemoteStorageManager"})
    create_topic(old.bootstrap, "orders", 2, TIERED)
    produce(old.bootstrap, "orders", records)
    status = wait_uploaded(old.bootstrap, "orders")
    read = [it.value.decode() for entries in read_partitions(old.bootstrap, "orders", 2) for it in entries]
    assert sorted(read) == sorted(value for _, value in records)

    use(cloud.environment())
    for name in ("stranger/1", "stranger/2", "zebra"):
        cloud.put(f"a b/cluster/{name}")
    verified = remote("verify", url)
    assert (verified["bytes"], verified["unclaimed"]) == (status["bucket_bytes"], ["stranger/", "zebra"])
    logs = logs_of([old], "orders")
    old.kill9()
    new = started(url)
    remote("recover", url, brokers=new.bootstrap)
    assert_equal(logs_of([new], "orders"), logs)

    def of_topic() -> int:
        own = sum(cloud.count(f"a b/cluster/{it}") for it in ("catalog/", "groups/", "stranger/", "zebra"))
        return cloud.count("a b/cluster/") - own

    assert of_topic() >= 4
    client = admin(new.bootstrap)
    client.delete_topics(["orders"])["orders"].result(PATIENCE_S)
    wait_until("the end of the topic's objects", PATIENCE_S, lambda: of_topic() == 0)
    assert Others.asked == []


def test_all_commands_of_a_backup_work(cloud, new_broker, use):
    use(cloud.environment())
    place = f"{cloud.scheme}://{BUCKET}/a b+c&d/\N{LATIN SMALL LETTER U WITH DIAERESIS}/"
    source, target = new_broker(properties=SMALL), new_broker(properties=SMALL)
    source.start()
    target.start()
    create_topic(source.bootstrap, "orders", 2)
    for first in (0, 500):
        produce(source.bootstrap, "orders", orders(first, 500, 1_000))
        backup("create", place, brokers=source.bootstrap)
    assert backup("verify", place)["files"] == 4
    backup("create", place, "--full", brokers=source.bootstrap)
    pruned = backup("prune", place, "--keep", "0s")
    assert (pruned["files"], pruned["versioned"], cloud.count("a b+c&d/")) == (4, False, 3)
    backup("restore", place, brokers=target.bootstrap)
    assert_equal(logs_of([target], "orders"), logs_of([source], "orders"))


def test_a_snapshot_of_another_run_is_not_replaced(cloud, new_broker, use):
    use(cloud.environment())
    place, source = f"{cloud.scheme}://{BUCKET}/twice", new_broker(properties=SMALL)
    source.start()
    create_topic(source.bootstrap, "orders")
    produce(source.bootstrap, "orders", orders(0, 2_000, 1_000))
    slow = backups.begin("create", place, "--rate", "500K", "--timeout", "60s", brokers=source.bootstrap)
    try:
        backups.wait_for_threads(slow)
        slow.send_signal(signal.SIGSTOP)
        produce(source.bootstrap, "orders", orders(2_000, 10))
        backup("create", place, brokers=source.bootstrap)
        slow.send_signal(signal.SIGCONT)
        said = slow.communicate(timeout=PATIENCE_S)[1]
    finally:
        slow.kill()
    assert (slow.returncode, "another run" in said) == (1, True), said
    assert backup("drill", place)["records"] == 2_010


def test_wrong_keys_and_a_missing_bucket_are_named(cloud, use):
    use(cloud.environment())
    for said in (
        refusal(1, "verify", f"{cloud.scheme}://nobody"),
        backups.refusal(1, "list", f"{cloud.scheme}://nobody"),
    ):
        assert ("Create the " in said, said.count("\n")) == (True, 1), said
    use(cloud.environment(is_right=False))
    name = next(iter(cloud.environment()))
    said = refusal(1, "verify", f"{cloud.scheme}://{BUCKET}")
    assert (". Check " in said, name in said, said.count("\n")) == (True, True, 1), said


@pytest.mark.parametrize("scheme", ["az", "gs"])
def test_without_keys_nothing_is_sent(scheme, new_broker, use):
    use({"AZURE_STORAGE_ACCOUNT": "tests", "AZURE_CLIENT_ID": "client"})
    url = f"{scheme}://{BUCKET}"
    assert " needs " in refusal(2, "verify", url)
    assert " needs " in backups.refusal(2, "list", url)
    refused = new_broker(properties=with_bucket(url) | {"rsm.config.storage.gcs.credentials.default": "true"})
    refused.spawn()
    status, refused.process = refused.process.wait(PATIENCE_S), None
    assert (status != 0, "chronik.remote.credentials=platform" in refused.stderr(), Others.asked) == (True, True, [])


def test_a_shared_access_signature_gives_its_rights_and_is_never_shown(azure, new_broker, use):
    place, source = f"az://{BUCKET}/signed", new_broker(properties=SMALL)
    source.start()
    create_topic(source.bootstrap, "orders")
    produce(source.bootstrap, "orders", orders(0, 100))
    endpoint = {"AZURE_STORAGE_SERVICE_ENDPOINT": azure.endpoint}
    use(endpoint | {"AZURE_STORAGE_SAS_TOKEN": f"?{azure.signature()}"})
    for _ in range(2):
        backup("create", place, "--full", brokers=source.bootstrap)
    assert backup("prune", place, "--keep", "0s")["files"] == 1
    use(endpoint | {"AZURE_STORAGE_SAS_TOKEN": azure.signature("rl")})
    assert backup("verify", place)["files"] == 1
    said = backups.refusal(1, "create", place, "--full", brokers=source.bootstrap)
    assert ("AuthorizationPermissionMismatch" in said, "sig=" in said) == (True, False), said


def test_a_service_principal_gets_its_token_with_its_secret(use):
    principal = {"AZURE_STORAGE_ACCOUNT": "tests", "AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client"}
    use(principal | {"AZURE_CLIENT_SECRET": "right"})
    assert "has no catalog" in refusal(2, "verify", f"az://{BUCKET}")
    assert Others.asked == [("/tenant/oauth2/v2.0/token", ""), (f"/{BUCKET}", "Bearer of right")]
    for secret, expected in (("wrong", "the secret is wrong"), ("odd", "has a control character")):
        use(principal | {"AZURE_CLIENT_SECRET": secret})
        said = refusal(1, "verify", f"az://{BUCKET}")
        assert ("the cloud gives no keys" in said, expected in said) == (True, True), said
