"""What Helm makes of the chart, without a cluster."""

import json
import subprocess

import pytest

from kubernetes.helm import CHART, EXAMPLES, IMAGE, Helm
from support.harness import REPOSITORY
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

STATEFUL_SET = "StatefulSet/chronik"
OPEN = "external.allowAnonymous=true,external.type=LoadBalancer"


@pytest.fixture
def helm(tmp_path) -> Helm:
    return Helm(tmp_path)


@pytest.mark.gate
def test_the_chart_has_the_alert_rules():
    """A chart can not read files outside of its folder."""
    original = REPOSITORY / "deploy/monitoring/alerts.yml"
    assert (CHART / "files/alerts.yml").read_text() == original.read_text(), f"copy {original} to {CHART}/files"


@pytest.mark.parametrize("values", [CHART / "values.yaml", *EXAMPLES], ids=lambda path: path.stem)
def test_each_file_of_values_passes_lint_and_a_scale_changes_no_pod(helm: Helm, values):
    helm.run("lint", "--strict", CHART, IMAGE, "--values", values)
    fewer, more = (helm.render("--values", values, f"--set=replicas={count}")[STATEFUL_SET]["spec"] for count in (3, 9))
    assert more == fewer | {"replicas": 9}


@pytest.mark.parametrize(
    ("values", "advice"),
    [
        ("image.repository=", "build deploy/image/Dockerfile"),
        ("image.repository=registry:5000/chronik:1", "move it to image.tag"),
        ("image.tag=", "image.tag is missing"),
        ("fullnameOverride=1.b", "set fullnameOverride"),
        (f"fullnameOverride={'a' * 52}", "set fullnameOverride"),
        ("replicas=0", "run helm uninstall, which keeps the volumes"),
        ("replicas=2", "from 3 to 64"),
        ("replicas=65", "from 3 to 64"),
        ("storage.size=20", "set it to 1Gi or more"),
        ("resources.limits.memory=100M", "at least to 128Mi"),
        ("resources.limits.memory=512m", "at least to 128Mi"),
        ("resources.limits.memory=0.5Gi", "above the limit of 0.5Gi: set both"),
        ("terminationGracePeriodSeconds=30", "set it to 90 or more"),
        (r"podLabels.app\.kubernetes\.io/name=other", "remove it"),
        ("metrics.prometheusRule.enabled=true", "set metrics.serviceMonitor.enabled=true"),
        ("config.listeners=PLAINTEXT://:1", "config has listeners, which the chart sets"),
        ("config.formation.timeout.ms=10000", "which the chart sets"),
        ("config.node.id=1", "which the chart sets"),
        ("config.super.users=User:a", "use auth.superUsers"),
        ("tls.secretName=a,auth.secretName=b,metrics.serviceMonitor.enabled=true", "Prometheus has to authenticate"),
        ("config.authorizer.class.name=a", "set auth.secretName"),
        ("config.rest.listener=localhost:8082", "write a colon and a port"),
        ("config.a b=1", "write a key of server.properties"),
        ("config.broker.rack=z\u00fcrich", "pass the value in extraEnv"),
        ("config.default.replication.factor=4", "lower it, or raise replicas"),
        ("config.min.insync.replicas=3", "no node can be spared"),
        ("tls.issuerRef.name=ca", "tls.secretName is missing"),
        ("tls.secretName=a,tls.issuerRef.kind=Issuer", "tls.issuerRef.name is missing"),
        ("tls.secretName=a,tls.issuerRef.name=ca,tls.subject=CN=a", "remove it, or tls.issuerRef"),
        ("tls.secretName=a,tls.nodeCaStep=1", "or set tls.issuerRef"),
        ("auth.secretName=users", "set tls.secretName"),
        ("auth.superUsers={admin}", "set auth.secretName"),
        ("auth.clientCaSecretName=ca", "set tls.secretName"),
        ("auth.clientCaSecretName=ca,auth.secretName=users", "choose passwords or client certificates"),
        ("tls.secretName=a,auth.secretName=b,auth.superUsers={CN=ops}", "set auth.clientCaSecretName"),
        ("tls.secretName=a,auth.secretName=b,auth.superUsers={User:ops}", "without User: or a semicolon"),
        ("external.tls.secretName=a", "set external.type and tls.secretName"),
        ("external.tls.issuerRef.name=a", "external.tls.secretName for cert-manager"),
        (f"{OPEN},external.hosts={{a,b,c}},external.tls.secretName=a,tls.secretName=a", "name another Secret"),
        ("rack.enabled=true,config.broker.rack=a", "which the chart sets"),
        (r"commonLabels.app\.kubernetes\.io/component=other", "which the chart sets"),
        ("external.host=a", "external.type is missing"),
        ("external.type=NodePort", "set auth.secretName, or external.allowAnonymous=true"),
        (f"{OPEN},external.type=NodePort,external.firstNodePort=65534", "leaves no port for the last node"),
        (OPEN, "external.host is missing"),
        (f"{OPEN},external.type=NodePort,tls.secretName=a", "external.host is missing"),
        (f"{OPEN},external.host=kafka.example.com", "put {id} into external.host"),
        (f"{OPEN},external.host=a,external.hosts={{a,b,c}}", "remove one"),
        (f"{OPEN},external.hosts={{a,b,c}},replicas=4", "has 3 entries for 4 nodes"),
        (f"{OPEN},external.hosts={{a,b,c:9094}}", "without a port"),
    ],
)
def test_values_that_can_not_work_are_refused_in_one_line(helm: Helm, values: str, advice: str):
    assert advice in helm.refusal("template", "chronik", CHART, IMAGE, f"--set={values}")


@pytest.mark.parametrize(
    ("values", "place"),
    [
        ("replicaCount=5", "'replicaCount' not allowed"),
        ("tls.enabled=true", "'enabled' not allowed"),
        ("tls=null", "missing property 'tls'"),
        ("replicas=five", "/replicas"),
        ("storage.size=20GB", "/storage/size"),
        ("external.type=Ingress", "/external/type"),
        ("scaling.throttle=fast", "/scaling/throttle"),
    ],
)
def test_the_schema_names_unknown_keys_and_wrong_types(helm: Helm, values: str, place: str):
    done = helm.attempt("template", "chronik", CHART, IMAGE, f"--set={values}")
    assert done.returncode == 1 and place in done.stderr, done.stderr


def test_settings_arrive_as_they_were_meant(helm: Helm, tmp_path):
    config = {
        "log.retention.ms": 604_800_000,
        "log.retention.bytes": str(2**63 - 1),
        "log.cleaner.min.cleanable.ratio": 0.25,
        "log.cleanup.policy": ["compact", "delete"],
        "console.localhost.trust.enable": True,
        "ssl.principal.mapping.rules": "RULE:^CN=(\\w+)$/$1/,\nDEFAULT",
        "chronik.cores": 6,
    }
    (tmp_path / "values.json").write_text(json.dumps({"config": config, "image": {"tag": 20261229}}))
    pod = helm.render("--values", tmp_path / "values.json", "--set=config.min.insync.replicas=1")[STATEFUL_SET]
    pod = pod["spec"]["template"]
    assert set(pod["metadata"]["annotations"]["chronik/server.properties"].splitlines()) >= {
        "log.retention.ms=604800000",
        "log.retention.bytes=9223372036854775807",
        "log.cleaner.min.cleanable.ratio=0.25",
        "log.cleanup.policy=compact,delete",
        "console.localhost.trust.enable=true",
        r"ssl.principal.mapping.rules=RULE:^CN=(\\w+)$/$1/,\nDEFAULT",
        "min.insync.replicas=1",
        "chronik.cores=6",
    }
    assert "CHRONIK_CORES" not in [variable["name"] for variable in pod["spec"]["containers"][0]["env"]]
    image = helm.run("template", CHART, "--values", tmp_path / "values.json", "--set=image.repository=a")
    assert 'image: "a:20261229"' in image


@pytest.mark.parametrize("tag", ["0123456", "12345e7", "1.0", "1.10", "0e12345"])
def test_a_tag_that_yaml_changes_needs_quotes(helm: Helm, tmp_path, tag: str):
    values = tmp_path / "values.yaml"
    values.write_text(f"image: {{repository: a, tag: {tag}}}")
    assert "put it in quotes" in helm.refusal("template", CHART, "--values", values)
    values.write_text(f'image: {{repository: a, tag: "{tag}"}}')
    assert f'image: "a:{tag}"' in helm.run("template", CHART, "--values", values)


def test_labels_and_annotations_reach_their_objects_and_no_selector(helm: Helm):
    values = "--set=commonLabels.team=a,service.annotations.b=c,storage.annotations.d=e,storage.labels.f=g"
    objects = helm.render("--values", CHART / "examples/production.yaml", values, "--set=apply.file.topics[0].name=t")
    pods = [it["spec"]["template"] for it in objects.values() if "template" in it.get("spec", {})]
    assert {it["metadata"]["labels"]["team"] for it in [*objects.values(), *pods]} == {"a"}
    assert "team" not in str([it.get("spec", {}).get("selector") for it in objects.values()])
    assert objects["Service/chronik"]["metadata"]["annotations"] == {"b": "c"}
    (claim,) = objects[STATEFUL_SET]["spec"]["volumeClaimTemplates"]
    assert claim["metadata"] == {"name": "data", "annotations": {"d": "e"}, "labels": {"f": "g"}}


def test_reused_values_may_lack_the_newer_keys(helm: Helm):
    keys = ("rack", "service", "commonLabels", "external.tls", "auth.clientCaSecretName", "storage.labels")
    values = ("--values", CHART / "examples/secure.yaml")
    assert helm.render(*values, *(f"--set={key}=null" for key in keys)) == helm.render(*values)


def test_a_public_certificate_has_only_the_outside_names(helm: Helm):
    spec = helm.render("--values", CHART / "examples/zones.yaml")["Certificate/chronik-external"]["spec"]
    assert spec["dnsNames"] == [f"kafka-{node}.example.com" for node in range(3)]
    assert "commonName" not in spec and "client auth" not in spec["usages"]


def test_the_ports_for_http_are_open_to_clients(helm: Helm):
    ports = "--set=config.registry.listener=:8081,config.rest.listener=0.0.0.0:8082,config.search.listener=:6080"
    for options, more in (((), []), ((ports,), [8081, 8082, 6080])):
        objects = helm.render("--set=networkPolicy.enabled=true", *options)
        assert [it["port"] for it in objects["Service/chronik"]["spec"]["ports"]] == [9092, 9990, *more]
        assert [it["port"] for it in objects["NetworkPolicy/chronik"]["spec"]["ingress"][1]["ports"]] == [9092, *more]


def test_the_certificate_names_every_host_that_a_client_dials(helm: Helm):
    outside = f"--set={OPEN},external.hosts={{kafka.example.com,192.0.2.1,2001:db8::1}}"
    objects = helm.render("--set=tls.secretName=tls,tls.issuerRef.name=ca", outside)
    spec = objects["Certificate/chronik"]["spec"]
    inside = {"*.chronik-nodes.shop.svc.cluster.local", "chronik.shop.svc.cluster.local", "chronik"}
    assert set(spec["dnsNames"]) >= {*inside, "kafka.example.com"}
    assert spec["ipAddresses"] == ["192.0.2.1", "2001:db8::1"]
    assert objects["ConfigMap/chronik-external"]["data"]["2"] == "[2001:db8::1]:9094"


@pytest.mark.parametrize(
    ("options", "users"),
    [
        (["--set=tls.issuerRef.name=ca"], "User:CN=chronik,OU=shop"),
        (["--set=tls.issuerRef.name=ca", "--is-upgrade"], "User:CN=chronik;User:CN=chronik,OU=shop"),
        (["--set=tls.otherSubjects={CN=next}"], "User:CN=chronik;User:CN=next"),
    ],
)
def test_the_subjects_that_act_as_a_node(helm: Helm, options: list[str], users: str):
    pod = helm.render("--set=tls.secretName=tls,auth.secretName=users", *options)[STATEFUL_SET]["spec"]["template"]
    assert f"super.users={users}" in pod["metadata"]["annotations"]["chronik/server.properties"].splitlines()


def test_the_nodes_certificate_has_the_namespace_and_a_ca_of_its_own(helm: Helm):
    objects = helm.render("--set=tls.secretName=tls,tls.issuerRef.name=ca,tls.issuerRef.kind=ClusterIssuer")
    issuer_of = lambda spec: objects["{kind}/{name}".format(**spec["issuerRef"])]["spec"]
    nodes, authority = (objects[f"Certificate/chronik-{name}"]["spec"] for name in ("nodes", "nodes-ca"))
    assert (nodes["secretName"], nodes["subject"]) == ("chronik-nodes-tls", {"organizationalUnits": ["shop"]})
    assert issuer_of(nodes) == {"ca": {"secretName": authority["secretName"]}}
    assert issuer_of(authority) == {"selfSigned": {}}


def test_a_release_alerts_on_its_own_cluster_only(helm: Helm, tmp_path):
    objects = helm.render("--values", CHART / "examples/production.yaml")
    monitor = objects["ServiceMonitor/chronik"]["spec"]
    services = [name for name, one in objects.items() if name.startswith("Service/")]
    is_chosen = lambda name: monitor["selector"]["matchLabels"].items() <= objects[name]["metadata"]["labels"].items()
    assert list(filter(is_chosen, services)) == ["Service/chronik-nodes"]

    assert monitor["endpoints"][0]["basicAuth"]["password"] == {"name": "chronik-prometheus", "key": "password"}
    job = monitor["endpoints"][0]["relabelings"][0]["replacement"]
    down = [{"series": f'up{{job="{name}",instance="chronik-1"}}', "values": "0x5"} for name in (job, "chronik/other")]
    alert = (
        f'ALERTS{{alertname="ChronikNodeDown",alertstate="firing",instance="chronik-1",job="{job}",severity="warning"}}'
    )
    expected = [{"expr": "ALERTS", "eval_time": "3m", "exp_samples": [{"labels": alert, "value": 1}]}]
    missing = f'ALERTS{{alertname="ChronikPodMissing",alertstate="pending",job="{job}",severity="warning"}}'
    expected[0]["exp_samples"].append({"labels": missing, "value": 1})
    test = {"rule_files": ["rules"], "tests": [{"interval": "1m", "input_series": down, "promql_expr_test": expected}]}
    (tmp_path / "rules").write_text(json.dumps(objects["PrometheusRule/chronik"]["spec"]))
    (tmp_path / "test").write_text(json.dumps(test))
    subprocess.run([require_tool("promtool"), "test", "rules", "test"], cwd=tmp_path, check=True, timeout=60)
