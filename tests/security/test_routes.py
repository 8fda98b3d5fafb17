"""What a stranger and a user with one prefix get from each route of each port, and from each request of our own.

The routes are found in the source, so a new one fails here until it has a row: in `routes.txt`, or in `own_requests`.
"""

import base64
import json
import re
import struct
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest

from security.logins import ADMIN, PATIENCE_S, Session
from security.tenants import ANN, PAY, Tenants, header
from support import wire
from support.deadline import wait_until

pytestmark = pytest.mark.chronik_only

ROOT = Path(__file__).parents[2]
JSON = {"Content-Type": "application/json"}
# Pay's records, the field of its schema, and a topic and a group that no request names.
SECRETS = re.compile(rb"salary|c2FsYXJ5|pay[._]hidden")
# By default, monitoring on localhost gets the names of all topics and groups.
SHOWS_NAMES = ("metrics", "/metrics")
BINDING = {"resource_type": "TOPIC", "resource_name": "pay.t", "pattern_type": "LITERAL", "principal": "User:ann"}
BINDING |= {"host": "*", "operation": "READ", "permission": "ALLOW"}
TOPIC, GROUP, CLUSTER = (struct.pack(">h", code) for code in (29, 30, 31))
CLOSED = None


class Row(NamedTuple):
    port: str
    method: str
    path: str
    body: str
    statuses: list[int]


def rows() -> Iterator[Row]:
    port = ""
    for line in Path(__file__).with_name("routes.txt").read_text().splitlines():
        if line.startswith("["):
            port = line.strip("[]")
        elif line and not line.startswith("#"):
            stranger, ann, methods, path, body = [*line.split(" ", 4), ""][:5]
            yield from (Row(port, it, path, body, [int(stranger), int(ann)]) for it in methods.split(","))


def source(path: str, start: str = "", end: str = "\0") -> str:
    text = (ROOT / path).read_text()
    return text[text.index(start) :].partition(end)[0]


def arms(code: str, prefix: str = "") -> Iterator[tuple[str, str]]:
    """Method and path of each arm of a `match (method, path)`, but of those that pass the rest on."""
    found = re.findall(r"^ *\((_|\"[A-Z\" |]+\"), (\[.*\])\) =>((?s:.*?))(?=^ *\(|\Z)", code, re.MULTILINE)
    assert found
    for methods, patterns, body in found:
        for pattern in re.findall(r"\[(.*?)\]", patterns) if "rest @" not in patterns else ():
            parts = (it.strip('"') if it.startswith('"') else "{}" for it in pattern.split(", ") if it)
            path = prefix + "".join(f"/{it}" for it in parts)
            named = re.findall(r'"([A-Z]+)" =>', body) if methods == "_" else re.findall("[A-Z]+", methods)
            yield from ((method, path) for method in named)


def routes(tenants: Tenants) -> dict[str, list[tuple[str, str]]]:
    """Each port has its routes in another form."""
    paths = lambda code: [("GET", it) for it in re.findall(r'"(/[\w/.{}]*)"', code)]
    described = json.loads(tenants.ports["metrics"].request("GET /openapi.json").body)["paths"]
    registry = source("features/schemas/core/registry/src/api.rs").replace("SURVEY, C", '"v1/chronik/survey", C')
    rest = source("features/rest/src/route.rs", "fn action(", "\n}")
    of_partition = rest[rest.index("match (method, rest)") :].partition("},\n")[0]
    catalog = "features/table/service/src/catalog.rs"
    return {
        "metrics": [
            *((method.upper(), path) for path, methods in described.items() for method in methods),
            *paths(source("shell/http/src/health.rs", "const PATHS", "];\n")),
            *paths(source("features/console/src/dispatch.rs")),
        ],
        "registry": [(method, f"/{path}") for method, path in re.findall(r'route\("(\w+)", "(.*?)"', registry)],
        "search": [
            *paths(source("features/search/service/src/lib.rs", "const ROUTES", "];\n")),
            *arms(source("features/search/core/src/elastic.rs", "fn route(", "\n    }")),
        ],
        "rest": [
            *arms(rest.replace(of_partition, "\n")),
            *arms(of_partition, "/topics/{}/partitions/{}"),
            *arms(source("features/rest/src/admin.rs", "fn of(", "\n    }"), "/v3/clusters/{}"),
            *arms(
                source("features/rest/src/consumer/operations.rs", "fn of(", "\n    }"), "/consumers/{}/instances/{}"
            ),
        ],
        "catalog": [
            *paths(source(catalog, "const ROUTES", "];\n")),
            *re.findall(r'Route::new\(&\["(\w+)"\], "(.*?)"', source(catalog)),
        ],
    }


def own_requests(topic_id: bytes) -> list[tuple[int, bytes, bytes | None]]:
    """Key, body, and what ann's answer has among its first bytes. A stranger's connection is closed."""
    text, number, partition = wire.string, lambda it: struct.pack(">i", it), topic_id + bytes(4)
    shares = lambda group: number(1) + text(group) + number(1) + partition + bytes(8) + number(9)
    cancel = lambda group: text(group) + text("pay.t") + number(0) + struct.pack(">qq", 0, 1)
    change = lambda group: (
        text(group) + text("pay.t") + topic_id + number(0) + b"\2" + number(1) + struct.pack(">qq", 0, 1)
    )
    return [
        (10005, json.dumps({"topic_id": list(topic_id), "setting": "chronik.schema.decode"}).encode(), b""),
        (10006, b"\0" + text("pay.t"), TOPIC),
        (10006, b"\3" + partition + bytes(8), CLUSTER),
        (10006, b"\4" + number(1) + topic_id, CLUSTER),
        (10007, b"\0" + number(1), CLUSTER),
        (10007, b"\3" + number(1), CLUSTER),
        (10008, b"\0" + number(0), CLUSTER),
        (10008, b"\2" + number(0), CLUSTER),
        (10008, b"\3" + number(1) + partition, CLUSTER),
        (10009, text("m") + b"\0", CLUSTER),
        (10009, text("m") + b"\3" + number(1), CLUSTER),
        (10011, b"\0" + text("GET") + text("/schemas/ids/1") + number(0), struct.pack(">h", 403)),
        (10011, b"\1", CLUSTER),
        (10012, b"\0", CLUSTER),
        (10013, shares("pay.q"), GROUP),
        (10013, shares("ann.q"), TOPIC),
        (10014, number(1) + b"\0", CLUSTER),
        (10015, shares("pay.q"), GROUP),
        (10015, shares("ann.q"), TOPIC),
        (10016, cancel("pay.q"), GROUP),
        (10016, cancel("ann.q"), TOPIC),
        (10018, change("pay.q"), GROUP),
        (10018, change("ann.q"), TOPIC),
        (10017, text("pay.t") + b"\0", TOPIC),
        (10017, text("pay.t") + b"\1\3", TOPIC),
        (10017, text("ann.t") + b"\2" + number(0) + bytes(8), CLUSTER),
        (10019, number(1) + b"\0", CLUSTER),
        (10019, number(1) + b"\1", CLUSTER),
        # Those of nodes: the introduction of a forwarded client, and the report of a follower.
        (10020, b"\5User\4pay\4::1", CLOSED),
        (10021, number(0), CLOSED),
    ]


@pytest.fixture(scope="module")
def tenants(request: pytest.FixtureRequest) -> Iterator[Tenants]:
    tenants = Tenants(request)
    schema = {"type": "record", "name": "R", "fields": [{"name": "salary", "type": "int"}]}
    tenants.run(ANN, "topic", "create", "ann.t")
    for topic in ("pay.t", "pay.hidden"):
        table = ("--config=chronik.table.enable=true", "--config=chronik.table.lag.ms=100")
        tenants.run(PAY, "topic", "create", topic, "--partitions", 1, *table)
        tenants.run(PAY, "produce", topic, "salary", "salary")
        tenants.registry.register(f"{topic}-value", {"schema": json.dumps(schema)}, **header(PAY))
    tenants.run(PAY, "config", "set", "--topic", "pay.hidden", "segment.ms=88888888")
    for group, *more in (("pay.g",), ("pay.hidden",), ("pay.q", "--share")):
        tenants.run(PAY, "group", "reset-offsets", group, *more, "--topic", "pay.t", "--to-earliest", "--execute")
    assert tenants.ports["rest"].request("POST /consumers/pay.g", {"name": "i"}, JSON | header(PAY)).status == 200
    load = lambda: tenants.ports["catalog"].request("GET /v1/namespaces/kafka/tables/pay_t", None, header(PAY))
    wait_until("the table", PATIENCE_S, lambda: load().status == 200)

    before = belongings(tenants)
    yield tenants
    assert belongings(tenants) == before


def belongings(tenants: Tenants) -> list[object]:
    commands = ("export", "user list", "schema list", "consume pay.t -b -e", "group list")
    instance = tenants.ports["rest"].request("GET /consumers/pay.g/instances/i/subscription", None, header(PAY))
    return [instance.body, *(tenants.run(ADMIN, *it.split()).stdout for it in commands)]


def test_each_route_has_a_row(tenants: Tenants):
    found, table = routes(tenants), list(rows())
    assert found.keys() == set(re.findall(r"Port::for_(\w+)", source("server/src/services.rs")))
    lacking = []
    for port, of_port in found.items():
        patterns = [(method, re.sub(r"\{\w*\}|\*", "[^/]+", path)) for method, path in of_port]
        # A row counts for the route with the fewest placeholders that fits it.
        patterns.sort(key=lambda it: it[1].count("[^/]+"))
        fits = lambda row, it: row.method == it[0] and re.fullmatch(it[1], row.path.partition("?")[0])
        reached = {next((it for it in patterns if fits(row, it)), row) for row in table if row.port == port}
        lacking += [(port, it) for it in reached ^ set(patterns)]
    assert not lacking


def test_each_route_gives_what_its_row_says(tenants: Tenants):
    ask = lambda port, line: json.loads(tenants.ports[port].request(line, None, header(PAY)).body)
    values = {
        "GUID": ask("registry", "GET /schemas/ids/1")["guid"],
        "SCROLL": ask("search", "GET /pay.t/_search?scroll=1m&size=1")["_scroll_id"],
        "CLUSTER": ask("rest", "GET /v3/clusters")["data"][0]["cluster_id"],
        "BINDING": json.dumps(BINDING),
        r"\n": "\n",
    }
    filled = lambda text: re.sub("|".join(map(re.escape, values)), lambda it: values[it[0]], text)
    wrong = []
    for row in rows():
        line, body = f"{row.method} {filled(row.path)}", filled(row.body).encode() or None
        answers = [tenants.ports[row.port].request(line, body, JSON | it) for it in ({}, header(ANN))]
        shown = {secret for it in answers for secret in SECRETS.findall(it.body)}
        if (row.port, row.path) == SHOWS_NAMES:
            shown.discard(b"pay.hidden")
        if shown or [it.status for it in answers] != row.statuses:
            wrong.append(f"{row}: {[it.status for it in answers]} {shown} {answers[1].body[:300]}")
    assert not wrong, "\n".join(wrong)


def test_each_request_of_our_own_has_a_row_and_gives_what_that_says(tenants: Tenants):
    with closing(Session(tenants.node)) as admin:
        table = own_requests(base64.urlsafe_b64decode(admin.topic_id("pay.t") + "=="))
    declared = [
        source(f"core/{it}.rs") for it in ("protocol/src/api_key", "protocol/src/stream", "frontend/src/access")
    ]
    keys = re.findall(r"(?:^    \w+|: i16) = 10_(0\d\d)\b", "".join(declared), re.MULTILINE)
    assert {key for key, _, _ in table} == {10_000 + int(it) for it in keys}

    def answer(connection: wire.Connection, key: int, body: bytes) -> bytes | None:
        with connection:
            connection.send(key, 0, 1, body)
            try:
                return connection.receive()[1]
            except ConnectionError:
                return CLOSED

    port, wrong = tenants.node.port, []
    for key, body, expected in table:
        strangers, anns = (answer(it, key, body) for it in (wire.Connection(port, PATIENCE_S), ANN.connect(port)))
        is_right = expected in (anns or b"")[:12] and not SECRETS.search(anns) if expected else anns == expected
        if strangers is not CLOSED or not is_right:
            wrong.append(f"{key} {body}: {strangers} {anns}")
    assert not wrong, "\n".join(wrong)
