"""Stores whose settings stand in files of their own are renewed like any other, and SIGHUP ends no server."""

import os
import shutil
import signal
import ssl
from pathlib import Path

import pytest

from security.certificates import Authority, Certificate
from security.encrypted import PATIENCE_S, add_listeners, der, logged, replace, shown
from support.admin import create_topic
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.metrics import scrape

pytestmark = pytest.mark.chronik_only

# Less than the server waits before it looks again unasked.
PROMPT_S = 8.0
PROVIDERS = {
    "config.providers": "dir,file",
    "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
}


def mount(volume: Path, version: str, files: dict[str, str]) -> None:
    """What Kubernetes does with a secret: a new folder, a new link `..data`, and the old folder goes."""
    (volume / version).mkdir(parents=True)
    for name, text in files.items():
        (volume / version / name).write_text(text)
        if not (volume / name).is_symlink():
            (volume / name).symlink_to(f"..data/{name}")
    (volume / "..new").symlink_to(version)
    (volume / "..new").replace(volume / "..data")
    for old in volume.glob("..[0-9]*"):
        if old.name != version:
            shutil.rmtree(old)


def secret(own: Certificate) -> dict[str, str]:
    return {"tls.key": own.key.read_text(), "tls.crt": own.certificate.read_text()}


def wait_for(port: int, ca: Authority, own: Certificate) -> None:
    wait_until(f"{own.certificate} to be shown", PATIENCE_S, lambda: shown(port, ca.context()) == der(own))


@pytest.mark.gate
def test_a_secret_of_cert_manager_is_renewed_through_a_provider(new_broker, tmp_path: Path):
    ca, volume = Authority(tmp_path / "ca"), tmp_path / "secret"
    mount(volume, "..1", secret(ca.server()))
    keys = {"ssl.keystore.key": f"${{dir:{volume}:tls.key}}"}
    keys["ssl.keystore.certificate.chain"] = f"${{dir:{volume}:tls.crt}}"
    server = new_broker(properties=PROVIDERS | keys)
    own_store = dict.fromkeys(keys, "") | {"ssl.keystore.location": str(ca.server().pem)}
    port = add_listeners(server, {"SSL": {}, "OTHER": own_store})["SSL"]
    server.start()
    metric = lambda name, listener="SSL": scrape(server)[f'chronik_tls_{name}{{listener="{listener}"}}']
    second, third = ca.server(), ca.server()
    mount(volume, "..2", secret(second))
    wait_for(port, ca, second)

    mount(volume, "..3", {"tls.crt": third.certificate.read_text()})
    logged(server, "SSL keeps its old certificates", "can not read", "tls.key")
    assert (metric("stale_stores"), metric("stale_stores", "OTHER")) == (1, 0)
    assert shown(port, ca.context()) == der(second)

    mount(volume, "..4", secret(third))
    wait_for(port, ca, third)
    wait_until("the alarm to end", PATIENCE_S, lambda: (metric("stale_stores"), metric("renewals_total")) == (0, 2))
    assert "PRIVATE KEY" not in server.stderr()


@pytest.mark.parametrize("is_confined", [False, True])
def test_a_damaged_secret_keeps_the_old_stores_and_a_new_authority_is_trusted(new_broker, tmp_path: Path, is_confined):
    ca, volume = Authority(tmp_path / "ca"), tmp_path / "secret"
    first, second, client = ca.server(), ca.server(), ca.issue("/CN=client")
    good = secret(second) | {"ca.crt": ca.root.certificate.read_text()}
    mount(volume, "..0", good | secret(first))
    files = {"keystore.key": "tls.key", "keystore.certificate.chain": "tls.crt", "truststore.certificates": "ca.crt"}
    keys = {f"ssl.{key}": f"${{dir:{volume}:{name}}}" for key, name in files.items()}
    allowed = {"config.providers.dir.param.allowed.paths": str(volume)} if is_confined else {}
    server = new_broker(properties=PROVIDERS | allowed | keys | {"ssl.client.auth": "required"})
    port = add_listeners(server, {"SSL": {}})["SSL"]
    server.start()
    metric = lambda name: scrape(server)[f'chronik_tls_{name}{{listener="SSL"}}']
    damages = [{"tls.key": first.key.read_text()}, dict.fromkeys(good, "")]
    damages += [{name: part} for name, text in good.items() for part in (text[:-100], text[:5], "")]
    for number, damage in enumerate(damages):
        warnings = server.stderr().count("SSL keeps its old certificates")
        mount(volume, f"..{number}1", good | damage)
        wait_until(f"a warning of {damage}", PROMPT_S, lambda: metric("stale_stores") == 1)
        assert shown(port, ca.context(client)) == der(first)
        mount(volume, f"..{number}2", good | secret(first))
        wait_until("the alarm to end", PROMPT_S, lambda: metric("stale_stores") == 0)
        assert server.stderr().count("SSL keeps its old certificates") > warnings
    assert metric("renewals_total") == 0 and "PRIVATE KEY-" not in server.stderr()

    other = Authority(tmp_path / "other", "/CN=Other CA")
    newcomer = other.issue("/CN=newcomer")
    with pytest.raises((ssl.SSLError, ConnectionError)):
        shown(port, ca.context(newcomer))
    mount(volume, "..999", good | {"ca.crt": good["ca.crt"] + other.root.certificate.read_text()})
    wait_until("the renewal", PROMPT_S, lambda: shown(port, ca.context(client)) == der(second))
    assert shown(port, ca.context(newcomer)) == der(second)


def test_a_password_may_change_with_its_store_or_be_gone(new_broker, tmp_path: Path):
    ca, store, secrets = Authority(tmp_path / "ca"), tmp_path / "own.p12", tmp_path / "secrets" / "properties"
    secrets.parent.mkdir()

    def install(password: str) -> Certificate:
        own = ca.server()
        replace(store, own.pkcs12("-passout", f"pass:{password}").read_bytes())
        return own

    install("first")
    secrets.write_text("password=first")
    server = new_broker(properties=dict(PROVIDERS))
    keys = {"ssl.keystore.location": str(store), "ssl.keystore.password": f"${{file:{secrets}:password}}"}
    port = add_listeners(server, {"SSL": keys})["SSL"]
    server.start()
    secrets.unlink()
    wait_for(port, ca, install("first"))
    own = install("second")
    secrets.write_text("password=second")
    server.process.send_signal(signal.SIGHUP)
    wait_for(port, ca, own)


def test_the_file_of_a_variable_is_read_again(new_broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    ca, volume = Authority(tmp_path / "ca"), tmp_path / "secret"
    mount(volume, "..1", secret(ca.server()))
    server: ChronikBroker = new_broker()
    port = add_listeners(server, {"SSL": {}})["SSL"]
    variables = [f"KAFKA_SSL_KEYSTORE_KEY_FILE={volume}/tls.key"]
    variables += [f"KAFKA_SSL_KEYSTORE_CERTIFICATE_CHAIN_FILE={volume}/tls.crt"]
    command = ["env", *variables, *server.command()]
    monkeypatch.setattr(server, "command", lambda: command)
    server.start()
    new = ca.server()
    mount(volume, "..2", secret(new))
    wait_for(port, ca, new)


@pytest.mark.gate
def test_a_server_without_tls_outlives_sighup(start_broker):
    server = start_broker(dict(SMALL_JOURNAL))
    os.kill(server.pid, signal.SIGHUP)
    server.restart()
    os.kill(server.pid, signal.SIGHUP)
    create_topic(server.bootstrap, "t")
