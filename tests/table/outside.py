"""An Iceberg REST catalog in memory. pyiceberg parses its requests, checks them and applies them."""

import hashlib
import hmac
import json
import re
import threading
from collections.abc import Callable
from email.message import Message
from functools import reduce
from http.server import ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl

from pyiceberg.catalog.rest import CreateTableRequest
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.table import CommitTableRequest
from pyiceberg.table.metadata import TableMetadata, new_table_metadata
from pyiceberg.table.sorting import UNSORTED_SORT_ORDER
from pyiceberg.table.update import update_table_metadata

from support.harness import HOST
from support.web import QuietHandler

CLIENT = {"grant_type": "client_credentials", "client_id": "id", "client_secret": "se:c&ret", "scope": "catalog"}
NAMESPACES = "/api/v1/catalogs/main/namespaces"


class OutsideCatalog(ThreadingHTTPServer):
    """It has room for the table `kafka.t`, and takes its token or a signature for its service."""

    def __init__(self) -> None:
        super().__init__((HOST, 0), Handler)
        self.url, self.token = f"http://{HOST}:{self.server_port}/api", "first"
        self.has_namespace, self.lock = False, threading.Lock()
        self.table: TableMetadata | None = None
        # The next commits get status 504. A "lost" one is made, and a "late" one just before its successor.
        self.faults: list[str] = []
        self.late: list[dict[str, Any]] = []
        self.conflicts = 0
        # The status that all commits get.
        self.refusal: int | None = None
        self.service, self.refuses_nested_fields = "glue", False
        self.takes: Callable[[str], bool] = lambda token: token == self.token
        # Of new tables, whatever was asked for.
        self.location: str | None = None
        # What it adds to a table for those who ask for credentials.
        self.access: dict[str, Any] = {}
        # A gateway answers the requests for the table with a 404 page of its own.
        self.is_cut_off = False
        # Of the last request.
        self.headers = Message()

    def settings(self, login: dict[str, str] | None = None) -> dict[str, str]:
        """Of a node that commits here."""
        settings = {"url": self.url, "warehouse": "main"} | (login or {"token": self.token})
        return {f"chronik.table.catalog.{name}": it for name, it in settings.items()}

    def refuses(self, table: TableMetadata) -> bool:
        sources = [table.schema().find_column_name(it.source_id) for it in table.spec().fields]
        return self.refuses_nested_fields and any("." in it for it in sources)

    def commit(self, body: dict[str, Any]) -> bool:
        request = CommitTableRequest.model_validate({"identifier": {"namespace": ["kafka"], "name": "t"}} | body)
        try:
            for requirement in request.requirements:
                requirement.validate(self.table)
        except CommitFailedException:
            self.conflicts += 1
            return False
        self.table = update_table_metadata(self.table, request.updates)
        return True


class Handler(QuietHandler):
    server: OutsideCatalog

    def answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.server.is_cut_off and "/tables/t" in self.path:
            return self.reply(404, b"<html>No route</html>")
        with self.server.lock:
            self.server.headers = self.headers
            if self.path == "/api/v1/oauth/tokens":
                result = {"access_token": self.server.token} if dict(parse_qsl(body.decode())) == CLIENT else 401
            elif self.server.takes(self.headers.get("Authorization", "").removeprefix("Bearer ")) or self.is_signed(
                body
            ):
                result = self.serve(json.loads(body or "{}"))
            else:
                result = 401
        status, result = (result, {"error": {"message": "It failed."}}) if isinstance(result, int) else (200, result)
        self.reply(status, json.dumps(result).encode())

    do_GET = do_POST = do_DELETE = answer

    def serve(self, body: dict[str, Any]) -> dict[str, Any] | int:
        catalog = self.server
        match self.command, self.path.removeprefix(NAMESPACES):
            case "GET", "/api/v1/config?warehouse=main":
                return {"defaults": {}, "overrides": {"prefix": "catalogs/main"}}
            case "POST", "":
                catalog.has_namespace = body["namespace"] == ["kafka"]
            case "POST", "/kafka/tables" if catalog.has_namespace and not catalog.table:
                chosen = {"location": catalog.location} if catalog.location else {}
                new = CreateTableRequest.model_validate({"write-order": None} | body | chosen)
                table = new_table_metadata(
                    new.table_schema, new.partition_spec, UNSORTED_SORT_ORDER, new.location, new.properties
                )
                if catalog.refuses(table):
                    return 500
                catalog.table = table
            case "POST", "/kafka/tables/t" if catalog.refusal:
                return catalog.refusal
            case "POST", "/kafka/tables/t" if catalog.table:
                while catalog.late:
                    catalog.commit(catalog.late.pop())
                fault = catalog.faults.pop() if catalog.faults else None
                if fault == "late":
                    catalog.late.append(body)
                elif not catalog.commit(body):
                    return 409
                if fault:
                    return 504
            case "DELETE", "/kafka/tables/t" | "/kafka/tables/t?purgeRequested=true":
                if ("purge" in self.path) != (catalog.service == "s3tables"):
                    return 400
                catalog.table = None
            case "GET", "/kafka/tables/t" if catalog.table:
                pass
            case _:
                return 404
        return {
            "metadata-location": "memory",
            "metadata": catalog.table and json.loads(catalog.table.model_dump_json()),
        } | (catalog.access if self.headers["X-Iceberg-Access-Delegation"] == "vended-credentials" else {})

    def is_signed(self, body: bytes) -> bool:
        scope = rf"\d+/us-east-1/{self.server.service}/aws4_request"
        form = rf"AWS4-HMAC-SHA256 Credential=tests/({scope}), SignedHeaders=(.*), Signature=(.*)"
        if not (found := re.fullmatch(form, self.headers.get("Authorization", ""))):
            return False
        scope, names, proof = found.groups()
        headers = {name: self.headers[name] for name in names.split(";")}
        return proof == signature(f"{self.command} {self.path}", headers, body, scope, "secret")


def signature(line: str, headers: dict[str, str], body: bytes, scope: str, secret: str) -> str:
    """SigV4. `line` is the method and the path, and `headers` are the signed ones, sorted."""
    method, path = line.split(" ")
    listed = "".join(f"{name}:{value}\n" for name, value in headers.items())
    path, _, query = path.partition("?")
    request = "\n".join((method, path, query, listed, ";".join(headers), hashlib.sha256(body).hexdigest()))
    text = "\n".join(("AWS4-HMAC-SHA256", headers["x-amz-date"], scope, hashlib.sha256(request.encode()).hexdigest()))
    sign = lambda key, it: hmac.digest(key, it.encode(), "sha256")
    return reduce(sign, (*scope.split("/"), text), f"AWS4{secret}".encode()).hex()
