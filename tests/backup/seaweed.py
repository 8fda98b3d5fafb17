"""SeaweedFS as an S3 server on loopback, with TLS on a second port. It checks signatures and `If-None-Match`."""

import json
import subprocess
from pathlib import Path

import pytest

from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, REPOSITORY, die_with_parent, free_port
from support.serving import scratch
from support.tools import require_tool

PROGRAM = REPOSITORY / "target/s3/bin/weed"
KEY_ID, SECRET = "chronik", "a secret/of+the tests"
ROOM_BYTES = 3_200 << 20


class Seaweed:
    """Not started. It has room for about `room_bytes`."""

    def __init__(self, root: Path, room_bytes: int = ROOM_BYTES, has_catalog: bool = False):
        self.root, self.room_bytes = root, room_bytes
        # Of the Iceberg REST catalog of its table buckets.
        self.catalog_port = free_port() if has_catalog else 0
        self.port, self.tls_port = free_port(), free_port()
        self.certificate = root / "certificate.pem"
        self.process: subprocess.Popen | None = None

    def environment(self) -> dict[str, str]:
        keys = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": "us-east-1"}
        return keys | {"AWS_ENDPOINT_URL_S3": f"http://{HOST}:{self.port}", "NO_PROXY": "*"}

    def start(self, bucket: str) -> None:
        """Returns once the new bucket takes an object."""
        identity = {"name": "tests", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
        (self.root / "s3.json").write_text(json.dumps({"identities": [identity]}))
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"]
        request += ["-subj", "/CN=tests", "-addext", f"subjectAltName=IP:{HOST}"]
        request += ["-addext", "basicConstraints=critical,CA:FALSE", "-keyout", "key.pem", "-out", self.certificate]
        subprocess.run(request, cwd=self.root, check=True, capture_output=True)
        flags = {
            f"{part}.{port}": free_port() for part in ("master", "volume", "filer") for port in ("port", "port.grpc")
        }
        flags |= {"s3.port": self.port, "s3.port.https": self.tls_port, "s3.port.grpc": free_port()}
        flags |= {"s3.port.iceberg": self.catalog_port, "s3.config": "s3.json", "s3.cert.file": self.certificate.name}
        flags |= {"s3.key.file": "key.pem", "s3.localSocket": "s3.sock", "filer.localSocket": "filer.sock"}
        flags |= {"ip": HOST, "dir": self.root, "master.volumeSizeLimitMB": self.room_bytes // 50 >> 20}
        flags |= {"volume.max": 50}
        flags |= {"volume.minFreeSpace": "100MiB", "master.telemetry": "false", "master.electionTimeout": "1s"}
        self._run([PROGRAM, "server", "-s3", *(f"-{name}={value}" for name, value in flags.items())], bucket)

    def start_again(self, bucket: str) -> None:
        """After a kill, with the same ports and objects."""
        self._run(self.process.args, bucket)

    def _run(self, command: list, bucket: str) -> None:
        with (self.root / "weed.log").open("ab") as log:
            self.process = subprocess.Popen(command, cwd=self.root, stdout=log, stderr=log, preexec_fn=die_with_parent)
        wait_until("a bucket", PATIENCE_S, lambda: self.put(bucket, "") in ("200", "409"))
        wait_until("an object", PATIENCE_S, lambda: self.put(f"{bucket}/ready", "x" * 10_000) == "200")

    def put(self, path: str, content: str, service: str = "s3") -> str:
        """The HTTP status. curl signs the request."""
        assert self.process.poll() is None, (self.root / "weed.log").read_text()[-4_000:]
        command = ["curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "--noproxy", "*", "-m", "30", "-X", "PUT"]
        command += [
            "--aws-sigv4",
            f"aws:amz:us-east-1:{service}",
            "--user",
            f"{KEY_ID}:{SECRET}",
            "--data-binary",
            content,
        ]
        command += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-H", "content-type: application/octet-stream"]
        return subprocess.run([*command, f"http://{HOST}:{self.port}/{path}"], capture_output=True, text=True).stdout

    def kill9(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait(PATIENCE_S)


def serve_s3(
    request: pytest.FixtureRequest,
    bucket: str,
    room_bytes: int = ROOM_BYTES,
    has_catalog: bool = False,
    root: Path | None = None,
) -> Seaweed:
    """A server with this bucket, which ends with the fixture."""
    for tool in (str(PROGRAM), "curl", "openssl"):
        require_tool(tool)
    server = Seaweed(root or scratch(request), room_bytes, has_catalog)
    request.addfinalizer(server.kill9)
    server.start(bucket)
    return server
