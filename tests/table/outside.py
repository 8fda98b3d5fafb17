"""An Iceberg REST catalog in memory. pyiceberg parses its requests, checks them and applies them."""

import hashlib
import hmac
import json
import re
import threading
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
    """It has room for the table `kafka.t`, and takes its token or a signature for `glue`."""

    def __init__(self) -> None:
        super().__init__((HOST, 0), Handler)
        self.url, self.token = f"http://{HOST}:{self.server_port}/api", "first"
        self.has_namespace, self.lock = False, threading.Lock()
        self.table: TableMetadata | None = None
        # The next commits get status 504. A "lost" one is made, and a "late" one just before its successor.
        self.faults: list[str] = []
        self.late: list[dict[str, Any]] = []
        self.conflicts = 0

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
        with self.server.lock:
            if self.path == "/api/v1/oauth/tokens":
                result = {"access_token": self.server.token} if dict(parse_qsl(body.decode())) == CLIENT else 401
            elif self.headers["Authorization"] == f"Bearer {self.server.token}" or self.is_signed(body):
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
                new = CreateTableRequest.model_validate({"write-order": None} | body)
                catalog.table = new_table_metadata(
                    new.table_schema, new.partition_spec, UNSORTED_SORT_ORDER, new.location, new.properties
                )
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
            case "DELETE", "/kafka/tables/t":
                catalog.table = None
            case "GET", "/kafka/tables/t" if catalog.table:
                pass
            case _:
                return 404
        return {
            "metadata-location": "memory",
            "metadata": catalog.table and json.loads(catalog.table.model_dump_json()),
        }

    def is_signed(self, body: bytes) -> bool:
        form = (
            r"AWS4-HMAC-SHA256 Credential=tests/(\d+/us-east-1/glue/aws4_request), SignedHeaders=(.*), Signature=(.*)"
        )
        if not (found := re.fullmatch(form, self.headers.get("Authorization", ""))):
            return False
        (scope, names, signature), (path, _, query) = found.groups(), self.path.partition("?")
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in names.split(";"))
        request = "\n".join((self.command, path, query, headers, names, hashlib.sha256(body).hexdigest()))
        text = "\n".join(
            ("AWS4-HMAC-SHA256", self.headers["x-amz-date"], scope, hashlib.sha256(request.encode()).hexdigest())
        )
        return (
            reduce(
                lambda key, it: hmac.digest(key, it.encode(), "sha256"), (*scope.split("/"), text), b"AWS4secret"
            ).hex()
            == signature
        )
