"""Authorities, certificates and stores as people make them, with `openssl`.

ca = Authority(folder)
server, alice = ca.server(), ca.issue("/CN=alice")
broker settings:  ca.broker_properties(server) | {"listeners": "SSL://127.0.0.1:0"}
clients:          ca.librdkafka(alice), ca.kafka_python(alice), ca.java(alice), ca.context(alice)
"""

import itertools
import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path

PASSWORD = "changeit"
LOCAL_NAMES = "DNS:localhost,IP:127.0.0.1,IP:::1"
AUTHORITY = ("basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign")
EC = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
RSA = ("rsa:2048",)
DEADLINE_S = 120

_numbers = itertools.count(1)


def run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, stdin=subprocess.DEVNULL)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@dataclass(frozen=True)
class Certificate:
    """PEM files: the certificate with its intermediates, the key, and both in one as Kafka wants it."""

    certificate: Path
    key: Path
    pem: Path

    def pkcs12(self, *options: str) -> Path:
        """A key store with PASSWORD; the options are those of `openssl pkcs12 -export`."""
        path = self._beside("p12")
        files = ["-in", self.certificate, "-inkey", self.key, "-out", path]
        run("openssl", "pkcs12", "-export", *files, "-name", "own", "-passout", f"pass:{PASSWORD}", *options)
        return path

    def encrypted_key(self, *options: str) -> str:
        """The key as PKCS#8 under PASSWORD; the options are those of `openssl pkcs8`."""
        path = self._beside("key")
        run("openssl", "pkcs8", "-topk8", "-in", self.key, "-out", path, "-passout", f"pass:{PASSWORD}", *options)
        return path.read_text()

    def _beside(self, extension: str) -> Path:
        return self.pem.with_name(f"{next(_numbers)}.{extension}")


def make(
    folder: Path,
    subject: str,
    *extensions: str,
    issuer: Certificate | None = None,
    days: int = 30,
    key: tuple[str, ...] = EC,
    signing: tuple[str, ...] = (),
) -> Certificate:
    """Self-signed without an issuer, of version 1 without extensions, and expired with negative days.

    `signing` are options of `openssl x509`.
    """
    folder.mkdir(parents=True, exist_ok=True)
    number = next(_numbers)
    made = Certificate(*(folder / f"{number}.{extension}" for extension in ("crt", "key", "pem")))
    request, listed = folder / f"{number}.csr", folder / f"{number}.ext"
    run(
        "openssl",
        "req",
        "-new",
        "-newkey",
        *key,
        "-noenc",
        "-keyout",
        made.key,
        "-utf8",
        "-subj",
        subject,
        "-out",
        request,
    )
    signer = ["-CA", issuer.certificate, "-CAkey", issuer.key] if issuer else ["-key", made.key]
    if extensions:
        listed.write_text("\n".join(extensions))
        signer += ["-extfile", listed]
    run("openssl", "x509", "-req", "-in", request, *signer, *signing, "-days", str(days), "-out", made.certificate)
    if issuer:
        made.certificate.write_text(made.certificate.read_text() + issuer.certificate.read_text())
    made.pem.write_text(made.key.read_text() + made.certificate.read_text())
    return made


class Authority:
    """A root that issues certificates, and the settings of those who trust it."""

    def __init__(self, folder: Path, subject: str = "/CN=Test CA"):
        self.folder = folder
        self.root = make(folder, subject, *AUTHORITY)
        self.path = str(self.root.certificate)

    def issue(self, subject: str, *extensions: str, **options) -> Certificate:
        """A certificate of version 3; the options are those of `make`."""
        return make(self.folder, subject, "basicConstraints=CA:FALSE", *extensions, issuer=self.root, **options)

    def server(self, subject: str = "/CN=broker", names: str = LOCAL_NAMES, **options) -> Certificate:
        return self.issue(subject, f"subjectAltName={names}", **options)

    def broker_properties(self, own: Certificate) -> dict[str, str]:
        """The stores of a broker, of Kafka too."""
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.path}
        return trust | {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(own.pem)}

    def java(self, own: Certificate | None = None) -> dict[str, str]:
        """Client properties, for Kafka's tools and for ours."""
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.path}
        return {"security.protocol": "SSL"} | (self.broker_properties(own) if own else trust)

    def librdkafka(self, own: Certificate | None = None) -> dict[str, str]:
        keys = {"ssl.certificate.location": str(own.certificate), "ssl.key.location": str(own.key)} if own else {}
        return {"security.protocol": "SSL", "ssl.ca.location": self.path} | keys

    def kafka_python(self, own: Certificate | None = None) -> dict[str, object]:
        return {"security_protocol": "SSL", "ssl_context": self.context(own)}

    def context(self, own: Certificate | None = None) -> ssl.SSLContext:
        """For Python's own sockets."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.path)
        if own:
            context.load_cert_chain(own.certificate, own.key)
        return context
