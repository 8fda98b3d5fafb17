"""New certificates without a restart: by a file, by a live setting and by SIGHUP."""

import os
import signal
import ssl
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from security.certificates import PASSWORD, Authority, Certificate
from security.encrypted import PATIENCE_S, add_listeners, ask, connect, der, logged, replace, shown
from support.admin import admin
from support.deadline import wait_until
from support.harness import ChronikBroker, server_binary
from support.metrics import scrape
from support.serving import scratch, serve

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

LISTENERS = ["FILE", "VOLUME", "SIGNAL", "CHECKED", "TRUST", "LIVE"]


class Site(NamedTuple):
    broker: ChronikBroker
    ports: dict[str, int]
    ca: Authority
    first: Certificate
    # The key store of each listener.
    stores: dict[str, Path]

    def wait_for(self, listener: str, certificate: Certificate, own: Certificate | None = None) -> None:
        is_shown = lambda: shown(self.ports[listener], self.ca.context(own)) == der(certificate)
        wait_until(f"{listener} to show {certificate.certificate}", PATIENCE_S, is_shown)

    def metric(self, name: str, listener: str) -> float:
        return scrape(self.broker)[f'chronik_tls_{name}{{listener="{listener}"}}']

    def set(self, keys: dict[str, str | None]) -> None:
        """Changes live settings of the listener LIVE."""
        operation = lambda value: AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
        entries = [
            ConfigEntry(f"listener.name.live.{key}", value, incremental_operation=operation(value))
            for key, value in keys.items()
        ]
        client = admin(self.broker.bootstrap)
        (done,) = client.incremental_alter_configs(
            [ConfigResource("broker", "1", incremental_configs=entries)]
        ).values()
        done.result(PATIENCE_S)


def mount(volume: Path, version: str, certificate: Certificate) -> None:
    """What Kubernetes does with a secret: a new folder, and a new link `..data` in place of the old one."""
    (volume / version).mkdir()
    (volume / version / "own.pem").write_bytes(certificate.pem.read_bytes())
    (volume / "..new").symlink_to(version)
    (volume / "..new").replace(volume / "..data")


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest) -> Site:
    root = scratch(request)
    ca = Authority(root / "certificates")
    first, stores = ca.server(), {name: root / name / "own.pem" for name in LISTENERS}
    for name, store in stores.items():
        store.parent.mkdir()
        if name == "VOLUME":
            mount(store.parent, "..1", first)
            store.symlink_to("..data/own.pem")
        else:
            store.write_bytes(first.pem.read_bytes())
    trust = stores["TRUST"].with_name("trust.pem")
    trust.write_bytes(ca.root.certificate.read_bytes())
    listeners = {name: {"ssl.keystore.location": str(store)} for name, store in stores.items()}
    listeners["TRUST"] |= {"ssl.client.auth": "required", "ssl.truststore.location": str(trust)}
    broker = ChronikBroker(root / "broker")
    ports = add_listeners(broker, listeners)
    serve(request, broker)
    return Site(broker, ports, ca, first, stores)


def test_a_replaced_or_rewritten_file_is_served_and_old_connections_go_on(site: Site):
    expiry = 'chronik_tls_certificate_expiry_time_seconds{listener="FILE",store="key",subject="CN=broker"}'
    context = site.ca.context()
    with connect(site.ports["FILE"], context) as old:
        ask(old)
        with connect(site.ports["FILE"], context, session=old.sock.session) as resumed:
            assert resumed.sock.session_reused
        for days, write in ((40, replace), (50, Path.write_bytes)):
            new = site.ca.server(days=days)
            write(site.stores["FILE"], new.pem.read_bytes())
            site.wait_for("FILE", new)
            ask(old)
        with connect(site.ports["FILE"], context, session=old.sock.session) as fresh:
            assert not fresh.sock.session_reused
            assert scrape(site.broker)[expiry] == ssl.cert_time_to_seconds(fresh.sock.getpeercert()["notAfter"])
    assert site.metric("renewals_total", "FILE") == 2


def test_a_volume_of_kubernetes_is_followed(site: Site):
    for version in ("..2", "..3"):
        new = site.ca.server()
        mount(site.stores["VOLUME"].parent, version, new)
        site.wait_for("VOLUME", new)


def test_sighup_finds_a_change_that_no_watched_folder_tells_of(site: Site):
    other_name, new = site.broker.root / "hard-link", site.ca.server()
    os.link(site.stores["SIGNAL"], other_name)
    other_name.write_bytes(new.pem.read_bytes())
    site.broker.process.send_signal(signal.SIGHUP)
    site.wait_for("SIGNAL", new)


REFUSED: dict[str, Callable[[Authority], bytes]] = {
    "ssl.allow.dn.changes": lambda ca: ca.server("/CN=other").pem.read_bytes(),
    "lacks the name IP:127.0.0.1": lambda ca: ca.server(names="DNS:localhost").pem.read_bytes(),
    "has expired on": lambda ca: ca.server(days=-1).pem.read_bytes(),
    "cut off": lambda ca: ca.server().pem.read_bytes()[:-40],
    "belongs to its private key": lambda ca: ca.server().key.read_bytes() + ca.server().certificate.read_bytes(),
}


def test_a_bad_store_leaves_the_old_one_in_use_until_a_good_one_comes(site: Site):
    for said, content in REFUSED.items():
        replace(site.stores["CHECKED"], content(site.ca))
        logged(site.broker, "CHECKED keeps its old certificates", said)
        assert shown(site.ports["CHECKED"], site.ca.context()) == der(site.first)
    assert site.metric("failed_renewals_total", "CHECKED") == len(REFUSED)
    assert site.metric("stale_stores", "CHECKED") == 1
    doctor = [server_binary(), "doctor", "--brokers", site.broker.bootstrap]
    findings = lambda: subprocess.run(doctor, capture_output=True, text=True, timeout=PATIENCE_S).stdout
    wait_until("doctor to say so", PATIENCE_S, lambda: "a new keystore or truststore is refused" in findings())
    wider = site.ca.server(names="DNS:localhost,DNS:more,IP:127.0.0.1,IP:::1")
    replace(site.stores["CHECKED"], wider.pem.read_bytes())
    site.wait_for("CHECKED", wider)
    wait_until("the alarm to end", PATIENCE_S, lambda: site.metric("stale_stores", "CHECKED") == 0)


def test_a_new_trust_store_shuts_out_the_old_authority_and_its_sessions(site: Site):
    other, old_context = Authority(site.ca.folder, "/CN=New CA"), site.ca.context(site.ca.issue("/CN=old"))
    with connect(site.ports["TRUST"], old_context) as old:
        ask(old)
        replace(site.stores["TRUST"].with_name("trust.pem"), other.root.certificate.read_bytes())
        logged(site.broker, "TRUST has renewed")
        shown(site.ports["TRUST"], site.ca.context(other.issue("/CN=new")))
        with pytest.raises(ssl.SSLError), connect(site.ports["TRUST"], old_context, session=old.sock.session) as again:
            ask(again)


def test_live_settings_name_other_stores_and_outlast_a_restart(site: Site):
    as_file, as_text, alice = site.ca.server(), site.ca.server(), site.ca.issue("/CN=alice")
    site.set({"ssl.keystore.location": str(as_file.pkcs12()), "ssl.keystore.password": PASSWORD})
    site.wait_for("LIVE", as_file)
    keys = {"ssl.keystore.location": "", "ssl.keystore.type": "PEM", "ssl.keystore.password": None}
    keys |= {"ssl.keystore.key": as_text.encrypted_key(), "ssl.key.password": PASSWORD}
    keys |= {"ssl.keystore.certificate.chain": as_text.certificate.read_text()}
    keys |= {"ssl.truststore.certificates": site.ca.root.certificate.read_text(), "ssl.client.auth": "required"}
    site.set(
        keys | {"ssl.enabled.protocols": "TLSv1.2", "ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"}
    )
    site.wait_for("LIVE", as_text, alice)
    site.broker.restart()
    with connect(site.ports["LIVE"], site.ca.context(alice)) as connection:
        assert connection.sock.cipher()[0] == "ECDHE-ECDSA-AES256-GCM-SHA384"
        assert connection.sock.getpeercert(binary_form=True) == der(as_text)
    with pytest.raises(ssl.SSLError):
        shown(site.ports["LIVE"], site.ca.context())
    assert PASSWORD not in site.broker.stderr() and "PRIVATE KEY" not in site.broker.stderr()
