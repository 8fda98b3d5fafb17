"""The life of a release in a real API server, with its pods as processes, under load."""

import json
import re
import socket
import ssl

import pytest

from chaos.client import Client
from chaos.load import TOPIC
from kubernetes.control_plane import MACHINE_ADDRESS, Api, ControlPlane, Refused
from kubernetes.helm import CHART, EXAMPLES, IMAGE, Helm
from kubernetes.release import NAME, WAIT, Release
from security.certificates import Authority, Certificate
from support.web import Endpoint

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

CUSTOM_KINDS = {
    "Certificate": "cert-manager.io",
    "Issuer": "cert-manager.io",
    "ServiceMonitor": "monitoring.coreos.com",
    "PrometheusRule": "monitoring.coreos.com",
}


def test_upgrade_rollback_and_a_lost_volume(release: Release, record_property):
    assert f"bootstrap.servers={release.bootstrap}" in release.install(*WAIT, "--set=resources.requests.cpu=1500m")
    release.wait_healed()
    assert re.search(r"chronik.cores +2 ", release.chronik("config get --broker 0 chronik.cores"))
    partitions = lambda: re.search(r"num.partitions +(\d+)", release.chronik("config get --broker 0 num.partitions"))[1]
    with release.load() as load:
        with release.restarting(0, 1, 2):
            release.upgrade(*WAIT, "--set=image.tag=2,config.num.partitions=7")
        assert partitions() == "7"
        with release.restarting(0, 1, 2):
            release.helm.run("rollback", NAME, *WAIT)
        assert partitions() == "1"
        load.wait_for_progress()
        record_property("longest pause in a rollout, s", round(load.take_stall(), 1))
        for node in (1, 0):
            with release.restarting(node):
                release.delete(node, with_volume=True)
    assert len(list(release.kubelet.folder.glob("volumes/*/node/meta.properties"))) == 5
    assert len({pod.sandbox.address for pod in release.kubelet.pods}) == len(release.kubelet.pods)
    record_property("records through upgrade, rollback and two lost volumes", len(load.ledger.acked))


def test_three_to_five_to_three_and_by_rollback_again(release: Release, record_property):
    release.install(*WAIT)
    with release.load() as load:
        with release.restarting(count=5):
            release.upgrade("--set=replicas=5,scaling.throttle=10M")
        assert_even(release.wait_healed(5))
        with release.restarting(3, 4):
            release.upgrade("--set=replicas=3")
        # The volumes of nodes 3 and 4 are those from which they were removed.
        with release.restarting(count=5):
            release.helm.run("rollback", NAME, "2")
        assert_even(release.wait_healed(5))
        assert "joins again with an empty directory" in release.kubelet.pod("chronik-4").log()
        # Records that only the nodes have which go. The hook of the first release has never seen those.
        release.chronik("topic create single --partitions 5 --replicas 1 --config min.insync.replicas=1")
        for partition in range(5):
            release.chronik(f"produce single --partition {partition} record-{partition}")
        with release.restarting(3, 4):
            release.helm.run("rollback", NAME, "1")
        kept = release.chronik("consume single --from-beginning --count 5 --format value --timeout 30s")
        assert sorted(kept.split()) == [f"record-{partition}" for partition in range(5)]
    record_property("records through 3, 5, 3, 5, 3 nodes", len(load.ledger.acked))


def test_tls_and_users_from_secrets_with_a_client_outside(release: Release, tmp_path):
    authority = Authority(tmp_path / "certificates")
    domain = f"{release.api.namespace}.svc.cluster.local"
    names = f"DNS:*.chronik-nodes.{domain},DNS:chronik.{domain},DNS:*.example.com"

    def issue(names: str) -> bytes:
        own = authority.server("/CN=chronik", names)
        files = {"tls.crt": own.certificate, "tls.key": own.key, "ca.crt": authority.root.certificate}
        release.put_secret("chronik-tls", {key: path.read_text() for key, path in files.items()})
        return ssl.PEM_cert_to_DER_cert(re.match(r"(?s).*?END CERTIFICATE-----", own.certificate.read_text())[0])

    def shown(node: int) -> bytes:
        plain = socket.create_connection((release.kubelet.pod(f"chronik-{node}").sandbox.address, 9094), 10)
        with authority.context().wrap_socket(plain, server_hostname=f"kafka-{node}.example.com") as connection:
            return connection.getpeercert(binary_form=True)

    def client(user: str, password: str, is_outside: bool = True) -> Client:
        login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": password}
        settings = authority.librdkafka() | {"security.protocol": "SASL_SSL"} | login
        if is_outside:
            return Client(release.kubelet.outside, "kafka-0.example.com:9094,kafka-1.example.com:9094", settings)
        return Client(release.kubelet.inside, release.bootstrap, settings)

    issue(f"{names},DNS:gone.example.org")
    release.put_secret("chronik-users", {"admin": "first", "shop": 'a "b" $c\\d\n'})
    assert "kafka-2.example.com:9094" in release.install(*WAIT, "--values", CHART / "examples/secure.yaml")
    shop = client("shop", 'a "b" $c\\d')
    release.chronik(f"acl create --allow User:shop --producer --consumer --topic {TOPIC} --group librdkafka")
    with release.load(shop):
        assert "uthorization failed" in shop.kcat("-L", "-t", "other").stdout
        assert TOPIC in client("admin", "first", is_outside=False).kcat("-L").stdout
        with release.restarting():
            renewed = issue(names)
            release.wait("the new certificate", lambda: all(shown(node) == renewed for node in range(3)))
        release.put_secret("chronik-users", {"admin": "second", "shop": 'a "b" $c\\d'})
        with release.restarting(count=4):
            release.upgrade("--set=replicas=4")
        assert "broker 3 at kafka-3.example.com:9094" in client("admin", "second").kcat("-L").stdout
        assert client("admin", "first").kcat("-L", "-m", "15").returncode == 1
        assert any("the password is wrong" in pod.log() for pod in release.kubelet.pods)
        with release.restarting(0, 1, 2, 3):
            release.upgrade(*WAIT, "--set=replicas=3,image.tag=2")
    off = release.upgrading("--set=tls.secretName=,auth.secretName=,auth.superUsers=null,external.allowAnonymous=true")
    assert "run helm uninstall, which keeps the volumes" in release.helm.refusal(*off)


def test_a_running_release_gives_its_nodes_their_own_ca(release: Release, plane: ControlPlane, tmp_path):
    """The test writes the Secrets in place of cert-manager."""
    define_custom_kinds(plane)
    shared, own = Authority(tmp_path / "shared"), Authority(tmp_path / "own", "/CN=chronik-nodes-ca")
    domain = f"{release.api.namespace}.svc.cluster.local"
    subject, names = f"/OU={release.api.namespace}/CN=chronik", f"DNS:*.chronik-nodes.{domain}"

    def issue(secret: str, authority: Authority, subject: str, names: str) -> None:
        made = authority.server(subject, names)
        files = {"tls.crt": made.certificate, "tls.key": made.key, "ca.crt": authority.root.certificate}
        release.put_secret(secret, {key: path.read_text() for key, path in files.items()})

    def acts_as_node(authority: Authority, subject: str) -> bool:
        settings = own.librdkafka(authority.issue(subject))
        client = Client(release.kubelet.inside, f"chronik-0.chronik-nodes.{domain}:9291", settings)
        return TOPIC in client.kcat("-L", "-m", "10").stdout

    issue("tls", shared, "/CN=chronik", f"{names},DNS:chronik.{domain}")
    release.put_secret("users", {"admin": "secret"})
    tls = "--set=tls.secretName=tls,tls.issuerRef.name=ca,tls.issuerRef.kind=ClusterIssuer,tls.nodeCaStep=0"
    notes = release.install(*WAIT, tls, "--set=auth.secretName=users,auth.superUsers={admin}")
    assert "may ask a ClusterIssuer" in notes and "step 0 of 3" in notes
    assert "tls.nodeCaStep=1 first" in release.helm.refusal(*release.upgrading("--set=tls.nodeCaStep=2"))
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": "secret"}
    settings = shared.librdkafka() | {"security.protocol": "SASL_SSL"} | login
    with release.load(Client(release.kubelet.inside, release.bootstrap, settings)):
        with release.restarting(0, 1, 2):
            # The rollout waits for the Secret, and an upgrade meanwhile takes no further step.
            for _ in range(2):
                assert "step 1 of 3" in release.helm.run(*release.upgrading("--set=tls.nodeCaStep=auto"))
            issue("chronik-nodes-tls", own, subject, names)
        for is_last in (False, True):
            with release.restarting(0, 1, 2):
                release.upgrade(*WAIT)
            assert acts_as_node(shared, "/CN=chronik") != is_last
    assert acts_as_node(own, subject) and not acts_as_node(shared, subject)


def test_zones_client_certificates_and_a_public_certificate(release: Release, plane: ControlPlane, tmp_path):
    define_custom_kinds(plane)
    inner, public, clients = (Authority(tmp_path / name, f"/CN={name}") for name in ("inner", "public", "clients"))
    domain = f"{release.api.namespace}.svc.cluster.local"

    def put(secret: str, own: Certificate, more: dict[str, str]) -> None:
        release.put_secret(secret, {"tls.crt": own.certificate.read_text(), "tls.key": own.key.read_text()} | more)

    def listing(own: Certificate | None, is_outside: bool = True) -> str:
        outside = (release.kubelet.outside, "kafka-0.example.com:9094", public.librdkafka(own))
        inside = (release.kubelet.inside, release.bootstrap, inner.librdkafka(own))
        return Client(*(outside if is_outside else inside)).kcat("-L", "-m", "8").stdout

    own = inner.server("/CN=chronik", f"DNS:*.chronik-nodes.{domain},DNS:chronik.{domain}")
    put("chronik-tls", own, {"ca.crt": inner.root.certificate.read_text()})
    put("chronik-public", public.server("/CN=first", "DNS:*.example.com"), {})
    release.put_secret("chronik-client-ca", {"ca.crt": clients.root.certificate.read_text()})
    release.kubelet.zones = {"chronik-0": "zone-0", "chronik-1": "zone-1"}
    rules = r"--set=config.ssl.principal.mapping.rules=RULE:^CN=([a-z]+)$/$1/\,DEFAULT"
    release.install("--values", CHART / "examples/zones.yaml", rules, "--set=storage.labels.backup=daily")
    release.wait_for_log("chronik-2", "this pod lacks the label of rack.label")
    release.kubelet.zones["chronik-2"] = "zone-2"
    release.delete(2)
    release.wait_healed()
    for node in range(3):
        assert f"zone-{node}" in release.chronik(f"config get --broker {node} broker.rack")

    release.chronik("topic create open shut")
    release.chronik("acl create --allow User:shop --producer --topic open")
    ops, shop, namesake = map(clients.issue, ("/O=shop/CN=ops", "/CN=shop", "/CN=chronik"))
    for is_outside in (True, False):
        assert '"shut"' in listing(ops, is_outside)
        assert " 0 topics" in listing(namesake, is_outside)
        assert listing(None, is_outside) == ""
    assert re.findall(r'topic "(.*)"', listing(shop)) == ["open"]
    address = release.kubelet.pod("chronik-0").sandbox.address
    context = inner.context(shop)
    context.check_hostname = False
    page = Endpoint(f"https://{address}:9990", 60, context).request("GET /v1/topics")
    assert [it["topic"] for it in json.loads(page.body)["items"]] == ["open"]

    def subject() -> str:
        plain = socket.create_connection((address, 9094), 10)
        with public.context(shop).wrap_socket(plain, server_hostname="kafka-0.example.com") as connection:
            return str(connection.getpeercert()["subject"])

    put("chronik-public", public.server("/CN=second", "DNS:*.example.com"), {})
    release.wait("the renewed certificate", lambda: "second" in subject())
    assert "can not change storage.labels" in release.helm.refusal(*release.upgrading("--set=storage.labels.a=b"))
    # The tag came from --set, and is a float when it is reused.
    release.upgrade("--dry-run=server")


def test_node_ports_evictions_and_a_larger_volume(release: Release):
    release.install(*WAIT, "--values", CHART / "examples/laptop.yaml")
    release.wait_healed()
    listing = Client(release.kubelet.outside, f"{release.kubelet.pod('chronik-0').sandbox.address}:9094").kcat("-LJ")
    told = [broker["name"] for broker in sorted(json.loads(listing.stdout)["brokers"], key=lambda it: it["id"])]
    ports = [release.api.get("services", f"chronik-external-{node}")["spec"]["ports"][0] for node in range(3)]
    assert told == [f"{MACHINE_ADDRESS}:{port['nodePort']}" for port in ports]

    def evict(pod: str) -> None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        release.api.call("POST", f"pods/{pod}/eviction", eviction)

    release.wait("the budget", lambda: release.api.get("poddisruptionbudgets", NAME)["status"]["disruptionsAllowed"])
    with release.restarting(0):
        evict("chronik-0")
        with pytest.raises(Refused, match="disruption budget"):
            evict("chronik-1")

    assert "set fullnameOverride=chronik" in release.helm.refusal(*release.upgrading("--set=fullnameOverride=other"))
    larger = release.upgrading("--set=storage.size=4Gi")
    assert "--cascade=orphan, and upgrade again" in release.helm.refusal(*larger)
    with release.restarting():
        release.api.call("DELETE", f"statefulsets/{NAME}", {"propagationPolicy": "Orphan"})
        release.wait("the end of the StatefulSet", lambda: not release.api.get("statefulsets", NAME))
        release.helm.run(*larger, *WAIT)
    release.helm.run("uninstall", NAME)


@pytest.mark.parametrize("values", EXAMPLES, ids=lambda path: path.stem)
def test_the_api_server_takes_each_example(plane: ControlPlane, api: Api, tmp_path, values):
    define_custom_kinds(plane)
    helm = Helm(tmp_path, plane.kubeconfig, api.namespace)
    helm.run("install", NAME, CHART, IMAGE, "--values", values, "--no-hooks")
    helm.run("uninstall", NAME)


def assert_even(replicas: list[int]) -> None:
    assert min(replicas) > 0 and max(replicas) - min(replicas) <= 1, replicas


def define_custom_kinds(plane: ControlPlane) -> None:
    """Only their names: any content passes."""
    known = {one["spec"]["names"]["kind"] for one in Api(plane).call("GET", "customresourcedefinitions")["items"]}
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in CUSTOM_KINDS.keys() - known:
        names, group = {"kind": kind, "plural": f"{kind.lower()}s"}, CUSTOM_KINDS[kind]
        versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        spec = {"group": group, "names": names, "scope": "Namespaced", "versions": versions}
        definition = {"metadata": {"name": f"{names['plural']}.{group}"}, "spec": spec}
        Api(plane).call("POST", "customresourcedefinitions", definition)
