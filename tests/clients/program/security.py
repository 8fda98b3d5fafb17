"""How a suite program connects and logs in, taken from the environment, in the words of each library."""

import base64
import hashlib
import hmac
import os
import secrets
import ssl
import struct

from support import wire

PROTOCOL = os.environ.get("SECURITY_PROTOCOL", "")
MECHANISM = os.environ.get("SECURITY_MECHANISM", "")
USER = os.environ.get("SECURITY_USER", "")
PASSWORD = os.environ.get("SECURITY_PASSWORD", "")
TOKEN = os.environ.get("SECURITY_TOKEN", "")
CA = os.environ.get("SECURITY_CA", "")
CERTIFICATE = os.environ.get("SECURITY_CERTIFICATE", "")
KEY = os.environ.get("SECURITY_KEY", "")

SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36


def for_librdkafka() -> dict[str, str]:
    """All but the token, which the library takes from a callback."""
    settings = {
        "security.protocol": PROTOCOL,
        "sasl.mechanism": MECHANISM,
        "sasl.username": USER,
        "sasl.password": PASSWORD,
        "ssl.ca.location": CA,
        "ssl.certificate.location": CERTIFICATE,
        "ssl.key.location": KEY,
    }
    return {key: value for key, value in settings.items() if value}


def for_kafka_python() -> dict:
    """All but the token, whose provider differs between kafka-python and aiokafka."""
    settings = {
        "security_protocol": PROTOCOL,
        "sasl_mechanism": MECHANISM,
        "sasl_plain_username": USER,
        "sasl_plain_password": PASSWORD,
        "ssl_context": _tls(),
    }
    return {key: value for key, value in settings.items() if value}


def secure(connection: wire.Connection, host: str) -> None:
    """Makes a new connection ready for requests written by hand."""
    if context := _tls():
        connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
    if not MECHANISM:
        return
    connection.send(SASL_HANDSHAKE, 1, 0, wire.string(MECHANISM))
    if struct.unpack_from(">h", connection.receive()[1]) != (wire.ERROR_NONE,):
        raise PermissionError(f"the broker has no {MECHANISM}")
    if MECHANISM == "PLAIN":
        _authenticate(connection, f"\0{USER}\0{PASSWORD}")
    else:
        _scram(connection, MECHANISM.replace("SCRAM-SHA-", "sha"))


def _tls() -> ssl.SSLContext | None:
    if not PROTOCOL.endswith("SSL"):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(CA)
    if CERTIFICATE:
        context.load_cert_chain(CERTIFICATE, KEY)
    return context


def _scram(connection: wire.Connection, digest: str) -> None:
    """RFC 5802, without a look at the server's signature."""
    first = f"n={USER},r={secrets.token_hex(16)}"
    challenge = _authenticate(connection, f"n,,{first}")
    told = dict(part.split("=", 1) for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(digest, PASSWORD.encode(), base64.b64decode(told["s"]), int(told["i"]))
    key = hmac.digest(salted, b"Client Key", digest)
    final = f"c=biws,r={told['r']}"
    signature = hmac.digest(hashlib.new(digest, key).digest(), f"{first},{challenge},{final}".encode(), digest)
    proof = bytes(one ^ other for one, other in zip(key, signature))
    _authenticate(connection, f"{final},p={base64.b64encode(proof).decode()}")


def _authenticate(connection: wire.Connection, message: str) -> str:
    connection.send(SASL_AUTHENTICATE, 0, 0, wire.nullable_bytes(message.encode()))
    code, reason, answer = wire.decode(["h", "s", "B"], connection.receive()[1])
    if code:
        raise PermissionError(f"error {code}: {reason}")
    return answer.decode()
