"""Which identity is taken from the platform. Every endpoint that a program could ask is a server of the test."""

import http.server
import json
from collections.abc import Iterator

import pytest

from remote.fake_s3 import URL, FakeS3
from remote.remotes import attempt, refusal
from support.harness import HOST
from support.web import QuietHandler, serving_http

pytestmark = pytest.mark.chronik_only


class Platform(http.server.ThreadingHTTPServer):
    """The id of a key is the first part of the path at which it was asked for."""

    def __init__(self) -> None:
        super().__init__((HOST, 0), Handler)
        self.url = f"http://{HOST}:{self.server_port}"
        # That part, and the Authorization.
        self.asked: list[tuple[str, str | None]] = []


class Handler(QuietHandler):
    server: Platform

    def serve(self) -> None:
        role = self.path.split("/")[1]
        self.server.asked.append((role, self.headers["Authorization"]))
        keys = {"AccessKeyId": role, "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}
        self.reply(200, (json.dumps(keys) if self.path.endswith("/role") else "role").encode())

    do_GET = do_PUT = do_POST = serve


@pytest.fixture
def platform(store: FakeS3, monkeypatch) -> Iterator[Platform]:
    with serving_http(Platform()) as made:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"{made.url}/instance")
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", f"{made.url}/sts")
        monkeypatch.setenv("IDENTITY_ENDPOINT", f"{made.url}/managed")
        monkeypatch.setenv("AZURE_AUTHORITY_HOST", f"{made.url}/authority")
        monkeypatch.setenv("CHRONIK_REMOTE_CREDENTIALS", "platform")
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
            monkeypatch.delenv(name)
        yield made


@pytest.mark.parametrize("token", [None, "variable", "file"])
def test_the_endpoint_of_a_container_needs_no_file(platform: Platform, store: FakeS3, monkeypatch, tmp_path, token):
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{platform.url}/container/role")
    if token:
        monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN", "variable")
    if token == "file":
        (tmp_path / "token").write_text("file")
        monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(tmp_path / "token"))
    attempt("verify", URL)
    assert (platform.asked, {it.user for it in store.requests}) == ([("container", token)], {"container"})


def test_without_another_role_the_instance_is_asked(platform: Platform, store: FakeS3):
    attempt("verify", URL)
    assert {it.user for it in store.requests} == {"instance"}


@pytest.mark.parametrize(
    "name",
    [
        "AWS_ACCESS_KEY_ID",
        "AWS_SESSION_TOKEN",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_ROLE_ARN",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN",
        "AWS_PROFILE",
        "AWS_EC2_METADATA_DISABLED",
    ],
)
def test_a_part_of_an_identity_does_not_lead_to_that_of_the_instance(platform: Platform, monkeypatch, name: str):
    monkeypatch.setenv(name, "true")
    assert name in refusal(2, "verify", URL)
    assert platform.asked == []


def test_a_part_of_a_service_principal_does_not_lead_to_the_managed_identity(platform: Platform, monkeypatch):
    for name in ("AZURE_STORAGE_CONNECTION_STRING", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT", "tests")
    monkeypatch.setenv("AZURE_STORAGE_SERVICE_ENDPOINT", f"{platform.url}/blobs")
    monkeypatch.setenv("AZURE_CLIENT_SECRET", "secret")
    assert "AZURE_CLIENT_SECRET needs" in refusal(2, "verify", "az://container/cluster")
    assert platform.asked == []
