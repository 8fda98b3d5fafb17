"""Certificates that `openssl` does not write. Commit 920597c accepts the rare ones too: name it in CHRONIK_SERVER."""

import json
import ssl
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from security.certificates import Authority, Certificate, run
from security.encrypted import add_listeners, logged, shown
from support.admin import create_topic
from support.harness import Broker, server_binary

pytestmark = pytest.mark.chronik_only


def value(tag: int, *parts: bytes) -> bytes:
    size = len(content := b"".join(parts))
    digits = size.to_bytes(2).lstrip(b"\0")
    return bytes([tag, size] if size < 0x80 else [tag, 0x80 + len(digits), *digits]) + content


def attribute(tag: int, text: bytes, oid: bytes = b"\x55\x04\x03") -> bytes:
    return value(0x30, value(6, oid), value(tag, text))


def extension(oid: bytes, content: bytes, critical: bytes = b"") -> bytes:
    return value(0x30, value(6, oid), critical, value(4, content))


CONSTRAINTS, UUID = b"\x55\x1d\x13", b"\x69" + b"\x83" * 18 + b"\x01"
ECDSA_SHA_256 = bytes.fromhex("300a06082a8648ce3d040302")
CA_TRUE, CA_FALSE = (extension(CONSTRAINTS, it) for it in (b"\x30\x03\x01\x01\xff", b"\x30\0"))


@dataclass(frozen=True)
class Form:
    """The fields of a certificate as bytes, and the principal that it gets."""

    name: bytes = attribute(0x0C, b"a")
    principal: str = "CN=a"
    serial: bytes = value(2, b"\1")
    not_before: bytes = value(0x17, b"200101000000Z")
    unique_id: bytes = b""
    # Of version 1 without any.
    extensions: bytes = CA_TRUE


# webpki checks the chain of a usual leaf, and the server's own code that of the other two.
LEAVES = {"usual": CA_FALSE, "authority": CA_TRUE, "version-1": b""}
OF_ANY_LEAF = {
    "serial-zero": Form(serial=value(2, b"\0")),
    "serial-negative": Form(serial=value(2, b"\x80\1")),
    "serial-padded": Form(serial=value(2, b"\0\0\1")),
    "serial-of-32-bytes": Form(serial=value(2, b"\x11" * 32)),
    "utf-8": Form(attribute(0x0C, "ä€".encode()), "CN=ä€"),
    "printable-beyond-its-letters": Form(attribute(0x13, b"a_b@c"), "CN=a_b@c"),
    "teletex": Form(attribute(0x14, b"\xe4"), "CN=ä"),
    "ia5": Form(attribute(0x16, b"a")),
    "general": Form(attribute(0x1B, b"a")),
    "bmp": Form(attribute(0x1E, "ä€".encode("utf-16-be")), "CN=ä€"),
    "universal": Form(attribute(0x1C, b"\0\0\0a"), "CN=#1c0400000061"),
    "numeric": Form(attribute(0x12, b"1"), "CN=#120131"),
    "visible": Form(attribute(0x1A, b"a"), "CN=#1a0161"),
    "unsorted": Form(attribute(0x0C, b"x", b"\x55\x04\x0b") + attribute(0x0C, b"a"), "OU=x+CN=a"),
}
RARE = {
    f"{name}-{leaf}": replace(form, extensions=extensions)
    for name, form in OF_ANY_LEAF.items()
    for leaf, extensions in LEAVES.items()
} | {
    "extension-named-by-uuid": Form(extensions=CA_FALSE + extension(UUID, b"\5\0")),
    "longest-path": Form(extensions=extension(CONSTRAINTS, bytes.fromhex("30090101ff02047fffffff"))),
    "true-as-one": Form(extensions=extension(CONSTRAINTS, b"\x30\3\1\1\1", critical=b"\1\1\1")),
    "year-1": Form(not_before=value(0x18, b"00010101000000Z")),
    "year-1950": Form(not_before=value(0x17, b"500101000000Z")),
    "unique-id": Form(unique_id=value(0x82, b"\0\1")),
}
# With words of the server's log.
MALFORMED = {
    "day-99": (Form(not_before=value(0x17, b"200199000000Z")), "damaged"),
    "repeated-extension": (Form(extensions=CA_TRUE + extension(b"\x2a\3", b"\5\0") * 2), "extension 1.2.3 twice"),
    "long-length": (Form(serial=b"\2\x81\1\1", extensions=b""), "not in DER"),
    "open-length": (Form(b"\x30\x80" + attribute(0x0C, b"a")[2:] + b"\0\0"), "not in DER"),
}


def issue(ca: Authority, form: Form) -> Certificate:
    own = ca.issue("/CN=replaced")
    public, signed, signature = (own.pem.with_suffix(it) for it in (".public", ".signed", ".signature"))
    run("openssl", "pkey", "-in", own.key, "-pubout", "-outform", "DER", "-out", public)
    issuer, subject = (value(0x30, value(0x31, it)) for it in (attribute(0x0C, b"Test CA"), form.name))
    dates = value(0x30, form.not_before, value(0x18, b"99991231235959Z"))
    fields = [form.serial, ECDSA_SHA_256, issuer, dates, subject, public.read_bytes(), form.unique_id]
    if form.extensions:
        fields = [b"\xa0\3\2\1\2", *fields, value(0xA3, value(0x30, form.extensions))]
    signed.write_bytes(value(0x30, *fields))
    run("openssl", "dgst", "-sha256", "-sign", ca.root.key, "-out", signature, signed)
    whole = value(0x30, signed.read_bytes(), ECDSA_SHA_256, value(3, b"\0", signature.read_bytes()))
    own.certificate.write_text(ssl.DER_cert_to_PEM_cert(whole))
    own.pem.write_text(own.key.read_text() + own.certificate.read_text())
    return own


def start(new_broker, ca: Authority) -> tuple[Broker, int]:
    server = new_broker(properties=ca.broker_properties(ca.server()))
    port = add_listeners(server, {"MUTUAL": {"ssl.client.auth": "required"}})["MUTUAL"]
    server.start()
    return server, port


def test_rare_forms_get_in_and_keep_their_principal(new_broker, tmp_path: Path):
    ca, seen = Authority(tmp_path), {}
    server, port = start(new_broker, ca)
    create_topic(server.bootstrap, "t")
    properties = tmp_path / "client.properties"
    for number, (name, form) in enumerate(RARE.items()):
        properties.write_text("".join(f"{key}={it}\n" for key, it in ca.java(issue(ca, form)).items()))
        config = [server_binary(), "config", "-X", f"127.0.0.1:{port}", "--command-config", properties]
        run(*config, "set", "--topic", "t", f"retention.ms={10**9 + number}")
        seen[name] = json.loads(run(*config, "history", "--topic", "t", "-o", "json"))[-1]["user"]
    assert seen == {name: f"User:{form.principal}" for name, form in RARE.items()}


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_certificate_is_refused_though_it_is_signed(new_broker, tmp_path: Path, name: str):
    ca, (form, cause) = Authority(tmp_path), MALFORMED[name]
    server, port = start(new_broker, ca)
    context = ca.context(issue(ca, form))
    with pytest.raises((ssl.SSLError, ConnectionError)):
        shown(port, context)
    assert cause in logged(server, "TLS handshake failed")[0]
