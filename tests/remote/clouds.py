"""Azure and Google on loopback: Microsoft's emulator Azurite, and a small server with Google's XML API.

fake-gcs-server 1.56 can not stand in: through that API it takes no plain PUT, no precondition and no `start-after`.
"""

import base64
import hmac
import http.client
import http.server
import json
import subprocess
import threading
import time
from pathlib import Path
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit
from xml.sax.saxutils import escape

from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, REPOSITORY, die_with_parent, free_port
from support.web import QuietHandler

BUCKET = "the-bucket"
AZURITE = REPOSITORY / "target/azurite/node_modules/.bin/azurite-blob"
AIVEN = "io.aiven.kafka.tieredstorage"
DATE = "Thu, 01 Jan 2026 00:00:00 GMT"


class Azure:
    """Azurite, which checks keys, signatures and conditions. Not started."""

    scheme = "az"
    account = "tests"
    key = base64.b64encode(b"a key of the tests").decode()

    def __init__(self, root: Path):
        self.root, self.port = root, free_port()
        self.endpoint = f"http://{HOST}:{self.port}/{self.account}"
        self.log = root / "azurite.log"
        self.process: subprocess.Popen | None = None

    def start(self) -> None:
        command = ["node", AZURITE, "--blobHost", HOST, "--blobPort", str(self.port)]
        command += ["--inMemoryPersistence", "--disableTelemetry"]
        accounts = {"AZURITE_ACCOUNTS": f"{self.account}:{self.key}"}
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                command, cwd=self.root, env=accounts, stdout=log, stderr=log, preexec_fn=die_with_parent
            )
        wait_until("Azurite", 2 * PATIENCE_S, lambda: "successfully listens" in self.log.read_text())
        self.send("PUT", "?restype=container&")

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait(PATIENCE_S)

    def signature(self, rights: str = "rwdlc") -> str:
        """A shared access signature for the account."""
        fields = {"sp": rights, "ss": "b", "srt": "sco", "st": "", "se": "2999-01-01T00:00:00Z"}
        fields |= {"sip": "", "spr": "", "sv": "2021-08-06", "ses": ""}
        text = "".join(f"{it}\n" for it in (self.account, *fields.values()))
        signed = base64.b64encode(hmac.digest(base64.b64decode(self.key), text.encode(), "sha256"))
        return urlencode({name: value for name, value in fields.items() if value} | {"sig": signed})

    def send(self, method: str, rest: str) -> str:
        connection = http.client.HTTPConnection(HOST, self.port, timeout=PATIENCE_S)
        path = f"/{self.account}/{BUCKET}{rest}{self.signature()}"
        connection.request(method, path, headers={"x-ms-blob-type": "BlockBlob"} if rest.startswith("/") else {})
        answer = connection.getresponse()
        text = answer.read().decode()
        connection.close()
        assert answer.status < 300, text
        return text

    def put(self, name: str) -> None:
        self.send("PUT", f"/{quote(name)}?")

    def count(self, prefix: str) -> int:
        return self.send("GET", f"?restype=container&comp=list&prefix={quote(prefix)}&").count("<Blob>")

    def environment(self, is_right: bool = True) -> dict[str, str]:
        fields = f"AccountName={self.account};AccountKey={self.key if is_right else 'AA=='}"
        return {
            "AZURE_STORAGE_CONNECTION_STRING": f"DefaultEndpointsProtocol=http;{fields};BlobEndpoint={self.endpoint};"
        }

    def storage(self) -> dict[str, str]:
        """The keys of Aiven's plug-in below `rsm.config.storage.`."""
        place = {"azure.container.name": BUCKET, "azure.endpoint.url": self.endpoint}
        keys = {"azure.account.name": self.account, "azure.account.key": self.key}
        return place | keys | {"backend.class": f"{AIVEN}.storage.azure.AzureBlobStorage"}


class Google(http.server.ThreadingHTTPServer):
    """One bucket in memory, for tokens that its service account has signed. A page has three names. Not started."""

    scheme = "gs"

    def __init__(self, root: Path):
        super().__init__((HOST, 0), GoogleHandler)
        self.root, self.endpoint = root, f"http://{HOST}:{self.server_port}"
        self.objects: dict[str, bytes] = {}
        self.tokens: dict[str, bool] = {}
        self.lock = threading.Lock()

    def start(self) -> None:
        for name in ("right", "wrong"):
            subprocess.run(["openssl", "genpkey", "-algorithm", "RSA", "-quiet", "-out", self.root / name], check=True)
            account = {"type": "service_account", "client_email": "tests@example.com", "private_key_id": name}
            account["private_key"] = (self.root / name).read_text()
            (self.root / f"{name}.json").write_text(json.dumps(account))
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    def takes(self, token: str) -> bool:
        if token not in self.tokens:
            text, _, signature = token.rpartition(".")
            sign = ["openssl", "dgst", "-sha256", "-sign", self.root / "right"]
            expected = subprocess.run(sign, input=text.encode(), capture_output=True, check=True).stdout
            is_signed = base64.urlsafe_b64encode(expected).decode().rstrip("=") == signature
            claims = json.loads(base64.urlsafe_b64decode(text.partition(".")[2] + "==")) if is_signed else {}
            self.tokens[token] = claims.get("iss") == "tests@example.com" and claims["exp"] > time.time()
        return self.tokens[token]

    def put(self, name: str) -> None:
        with self.lock:
            self.objects[name] = b""

    def count(self, prefix: str) -> int:
        with self.lock:
            return sum(name.startswith(prefix) for name in self.objects)

    def environment(self, is_right: bool = True) -> dict[str, str]:
        file = self.root / ("right.json" if is_right else "wrong.json")
        return {"GOOGLE_APPLICATION_CREDENTIALS": str(file), "STORAGE_EMULATOR_HOST": self.endpoint}

    def storage(self) -> dict[str, str]:
        """The keys of Aiven's plug-in below `rsm.config.storage.`, as a file of properties has them."""
        place = {"gcs.bucket.name": BUCKET, "gcs.endpoint.url": self.endpoint}
        keys = {"gcs.credentials.json": (self.root / "right.json").read_text().replace("\\", "\\\\")}
        return place | keys | {"backend.class": f"{AIVEN}.storage.gcs.GcsStorage"}


Answer = tuple[int, bytes, dict[str, str]]


def error(status: int, code: str) -> Answer:
    return status, f"<Error><Code>{code}</Code><Message>It failed.</Message></Error>".encode(), {}


class GoogleHandler(QuietHandler):
    server: Google

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            status, content, headers = self.carry_out(body)
        self.reply(status, content, headers)

    do_GET = do_PUT = do_DELETE = serve

    def carry_out(self, body: bytes) -> Answer:
        url = urlsplit(self.path)
        bucket, _, name = unquote(url.path[1:]).partition("/")
        if not self.server.takes(self.headers.get("Authorization", "").removeprefix("Bearer ")):
            return error(401, "AuthenticationRequired")
        if bucket != BUCKET:
            return error(404, "NoSuchBucket")
        return self.of_object(name, body) if name else self.listing(dict(parse_qsl(url.query)))

    def of_object(self, name: str, body: bytes) -> Answer:
        objects, about = self.server.objects, {"ETag": '"1"', "Last-Modified": DATE, "x-goog-generation": "1"}
        if self.command == "PUT":
            if name in objects and self.headers["x-goog-if-generation-match"] == "0":
                return error(412, "PreconditionFailed")
            objects[name] = body
            return 200, b"", about
        if name not in objects:
            return error(404, "NoSuchKey")
        if self.command == "DELETE":
            del objects[name]
            return 204, b"", {}
        if "Range" not in self.headers:
            return 200, objects[name], about
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        part = objects[name][first : last + 1]
        about["Content-Range"] = f"bytes {first}-{first + len(part) - 1}/{len(objects[name])}"
        return (206, part, about) if part else error(416, "InvalidRange")

    def listing(self, query: dict[str, str]) -> Answer:
        objects, after = self.server.objects, query.get("continuation-token") or query.get("start-after", "")
        names = sorted(name for name in objects if name.startswith(query.get("prefix", "")) and name > after)
        page = names[: min(3, int(query.get("max-keys", 3)))]
        entry = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>"
        text = "".join(entry.format(escape(name), len(objects[name])) for name in page)
        text += f"<IsTruncated>{str(page != names).lower()}</IsTruncated>"
        text += f"<NextContinuationToken>{escape(page[-1])}</NextContinuationToken>" if page != names else ""
        return 200, f"<ListBucketResult>{text}</ListBucketResult>".encode(), {}
