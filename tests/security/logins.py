"""Servers with SASL listeners, an issuer of bearer tokens, and the settings of clients that log in.

issuer = Issuer(folder)
broker settings:  sasl_listener(broker, *MECHANISMS) | plain_users({"bob": "secret"}) | issuer.properties()
first user:       bootstrap(broker)
clients:          Login("PLAIN", "bob", "secret").librdkafka(), .kafka_python(), .java(), .connect(port)
"""

import base64
import hashlib
import hmac
import json
import os
import struct
import subprocess
import time
import uuid
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from kafka.net.sasl.oauth import AbstractTokenProvider

from support import wire
from support.deadline import wait_for_all
from support.exchange import Peer
from support.harness import Broker, ChronikBroker
from support.producing import write_records
from support.reading import without_errors

PLAIN, SHA_256, SHA_512, BEARER = MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
SCRAM_CODES = {SHA_256: 1, SHA_512: 2}
HASHES = {SHA_256: "sha256", SHA_512: "sha512"}
MODULES = {
    PLAIN: "org.apache.kafka.common.security.plain.PlainLoginModule",
    SHA_256: "org.apache.kafka.common.security.scram.ScramLoginModule",
    SHA_512: "org.apache.kafka.common.security.scram.ScramLoginModule",
    BEARER: "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
}
HANDSHAKE, AUTHENTICATE = 17, 36
UNSUPPORTED_MECHANISM, ILLEGAL_STATE, FAILED = 33, 34, 58
ALLOWED_URLS = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
PATIENCE_S = 60.0


def sasl_listener(broker: Broker, *mechanisms: str, protocol: str = "SASL_PLAINTEXT") -> dict[str, str]:
    """The settings of a broker whose only listener is CLIENTS."""
    return {
        "listeners": f"CLIENTS://127.0.0.1:{broker.port}",
        "listener.security.protocol.map": f"CLIENTS:{protocol}",
        "sasl.enabled.mechanisms": ",".join(mechanisms),
        "chronik.journal.bytes": str(32 << 20),
    }


def jaas(mechanism: str, **options: str) -> str:
    return " ".join([MODULES[mechanism], "required", *(f'{key}="{value}"' for key, value in options.items())]) + ";"


def plain_users(passwords: dict[str, str], listener: str = "CLIENTS", **options: str) -> dict[str, str]:
    users = {f"user_{name}": password for name, password in passwords.items()}
    return {f"listener.name.{listener.lower()}.plain.sasl.jaas.config": jaas(PLAIN, **options, **users)}


class Answer(NamedTuple):
    """Of SaslAuthenticate."""

    code: int
    words: str | None
    message: bytes
    lifetime_ms: int


def shake_hands(connection: wire.Connection, mechanism: str, version: int = 1) -> tuple[int, list[str]]:
    connection.send(HANDSHAKE, version, 0, wire.string(mechanism))
    code, names = wire.decode(["h", ["s"]], connection.receive()[1])
    return code, [name for (name,) in names]


def say(connection: wire.Connection, message: bytes | str) -> Answer:
    raw = message.encode() if isinstance(message, str) else message
    connection.send(AUTHENTICATE, 1, 0, wire.nullable_bytes(raw))
    return Answer(*wire.decode("hsBq", connection.receive()[1]))


def say_bare(connection: wire.Connection, message: bytes | str) -> Answer:
    """As after SaslHandshake version 0."""
    connection.sock.sendall(wire.nullable_bytes(message.encode() if isinstance(message, str) else message))
    (length,) = struct.unpack(">i", connection._exactly(4))
    return Answer(0, None, connection._exactly(length), 0)


def fields(message: bytes) -> dict[str, str]:
    """Of a message of SCRAM."""
    return dict(field.split("=", 1) for field in message.decode().split(","))


@dataclass(frozen=True)
class Login:
    """`secret` is a password or a bearer token."""

    mechanism: str
    user: str
    secret: str
    is_delegated: bool = False

    def librdkafka(self) -> dict[str, Any]:
        common = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": self.mechanism}
        if self.mechanism == BEARER:
            return common | {"oauth_cb": lambda _config: (self.secret, time.time() + 3_600)}
        return common | {"sasl.username": self.user, "sasl.password": self.secret}

    def kafka_python(self) -> dict[str, Any]:
        common = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": self.mechanism}
        if self.mechanism == BEARER:
            provider = type("Provider", (AbstractTokenProvider,), {"token": lambda _self: self.secret})
            return common | {"sasl_oauth_token_provider": provider()}
        return common | {"sasl_plain_username": self.user, "sasl_plain_password": self.secret}

    def java(self) -> dict[str, str]:
        """Client properties with a password, for Kafka's tools and for ours."""
        options = {"username": self.user, "password": self.secret}
        if self.is_delegated:
            options["tokenauth"] = "true"
        common = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": self.mechanism}
        return common | {"sasl.jaas.config": jaas(self.mechanism, **options)}

    def connect(self, port: int) -> wire.Connection:
        connection = wire.Connection(port, PATIENCE_S)
        answer = self.on(connection)
        assert answer.code == 0, f"{self.user} can not log in by {self.mechanism}: {answer}"
        return connection

    def attempt(self, port: int) -> Answer:
        with wire.Connection(port, PATIENCE_S) as connection:
            return self.on(connection)

    def on(self, connection: wire.Connection, version: int = 1) -> Answer:
        """Logs in by hand, and returns the last answer."""
        assert shake_hands(connection, self.mechanism, version)[0] == 0
        send = say if version else say_bare
        if self.mechanism == PLAIN:
            return send(connection, f"\0{self.user}\0{self.secret}")
        if self.mechanism == BEARER:
            answer = send(connection, f"n,,\x01auth=Bearer {self.secret}\x01\x01")
            return send(connection, "\x01") if answer.message else answer
        bare = f"n={self.user},r={uuid.uuid4().hex}" + (",tokenauth=true" if self.is_delegated else "")
        challenge = send(connection, f"n,,{bare}")
        return challenge if challenge.code else send(connection, self.proof(bare, challenge.message))

    def proof(self, bare: str, challenge: bytes, nonce: str | None = None) -> str:
        """The second message of SCRAM."""
        told, name = fields(challenge), HASHES[self.mechanism]
        salted = hashlib.pbkdf2_hmac(name, self.secret.encode(), base64.b64decode(told["s"]), int(told["i"]))
        key, unproved = hmac.digest(salted, b"Client Key", name), f"c=biws,r={nonce or told['r']}"
        signed = f"{bare},{challenge.decode()},{unproved}".encode()
        signature = hmac.digest(hashlib.new(name, key).digest(), signed, name)
        return f"{unproved},p={base64.b64encode(bytes(a ^ b for a, b in zip(key, signature))).decode()}"

    def upsertion(self, iterations: int = 4_096) -> dict[str, Any]:
        """For AlterUserScramCredentials."""
        salt = os.urandom(16)
        salted = hashlib.pbkdf2_hmac(HASHES[self.mechanism], self.secret.encode(), salt, iterations)
        named = {"name": self.user, "mechanism": SCRAM_CODES[self.mechanism]}
        return named | {"iterations": iterations, "salt": salt, "saltedPassword": salted}


ADMIN = Login(SHA_256, "admin", "first-password-of-tests")


def bootstrap(broker: ChronikBroker, login: Login = ADMIN) -> None:
    """Has the next start make the first user."""
    path = broker.root / "password"
    path.write_text(f"{login.secret}\n")
    broker.extra_args = ["--bootstrap-user", login.user, "--bootstrap-password-file", str(path)]


def refusal(broker: ChronikBroker) -> tuple[int, str]:
    """Exit status and words of a start that has to fail."""
    done = subprocess.run(broker.command(), input="", capture_output=True, text=True, timeout=PATIENCE_S)
    return done.returncode, done.stderr


class Session(Peer):
    """Sends single requests after a login."""

    patience_s = PATIENCE_S

    def __init__(self, broker: Broker, login: Login = ADMIN):
        super().__init__(broker)
        self.login = login

    def connect(self) -> wire.Connection:
        return self.login.connect(self.port)

    def add_user(self, login: Login) -> None:
        (result,) = self.ask("AlterUserScramCredentials", upsertions=[login.upsertion()])["results"]
        assert result["errorCode"] == 0, result


def round_trip(address: str, topic: str, values: list[bytes], config: dict[str, Any]) -> None:
    """Writes to partition 0 of an empty topic with librdkafka, and reads it back."""
    config = config | {"bootstrap.servers": address}
    write_records(address, topic, ({"value": value, "partition": 0} for value in values), config, PATIENCE_S)
    found: list[bytes | None] = []

    def read() -> list[bytes | None]:
        found.extend(message.value() for message in without_errors(reader.consume(len(values), 0.05)))
        return found

    with closing(
        Consumer(config | {"group.id": topic, "enable.auto.commit": False, "fetch.wait.max.ms": 20})
    ) as reader:
        reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        wait_for_all(f"the records of {topic}", PATIENCE_S, read, list(values))


def base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def openssl(*arguments: str | Path, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=given, capture_output=True, check=True, timeout=120).stdout


class Issuer:
    """Signs tokens with `openssl`, and has its public keys in a file."""

    name, audience = "https://issuer.test", "kafka"
    # The curve of an algorithm, and the bytes of a coordinate.
    curves = (("ES256", "P-256", 32), ("ES384", "P-384", 48))

    def __init__(self, folder: Path):
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.path, self.keys = folder, folder / "jwks.json", {}
        self.add_key("ES256")

    def add_key(self, kind: str, kid: str | None = None) -> None:
        """`kind` is RSA, ES256 or ES384. A token without a `kid` of its own takes the key named like its kind."""
        kid = kid or kind
        path = self.folder / f"{kid}.key"
        if kind == "RSA":
            openssl("genrsa", "-out", path, "2048")
            modulus = bytes.fromhex(openssl("rsa", "-in", path, "-noout", "-modulus").decode().split("=")[1])
            self.keys[kid] = {"kty": "RSA", "n": base64url(modulus), "e": "AQAB"}
        else:
            ((curve, size),) = [(curve, size) for algorithm, curve, size in self.curves if algorithm == kind]
            openssl("genpkey", "-algorithm", "EC", "-pkeyopt", f"ec_paramgen_curve:{curve}", "-out", path)
            point = openssl("pkey", "-in", path, "-pubout", "-outform", "DER")[-2 * size :]
            self.keys[kid] = {"kty": "EC", "crv": curve, "x": base64url(point[:size]), "y": base64url(point[size:])}
        self.publish()

    def publish(self) -> None:
        new = self.path.with_suffix(".new")
        new.write_text(json.dumps({"keys": [key | {"kid": kid, "use": "sig"} for kid, key in self.keys.items()]}))
        new.replace(self.path)

    def properties(self, url: str | None = None) -> dict[str, str]:
        url = url or self.path.as_uri()
        expected = {"sasl.oauthbearer.expected.issuer": self.name, "sasl.oauthbearer.expected.audience": self.audience}
        return expected | {"sasl.oauthbearer.jwks.endpoint.url": url, ALLOWED_URLS: url}

    def token(self, user: str, algorithm: str = "ES256", header: dict | None = None, **claims: Any) -> str:
        """A claim that is None is left out."""
        now, kind = int(time.time()), algorithm if algorithm.startswith("ES") else "RSA"
        header = {"alg": algorithm, "typ": "JWT", "kid": kind} | (header or {})
        claims = {"sub": user, "iss": self.name, "aud": self.audience, "iat": now, "exp": now + 3_600} | claims
        claims = {name: value for name, value in claims.items() if value is not None}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in (header, claims))
        options = [f"-sha{algorithm[2:]}", "-sign", self.folder / f"{header['kid']}.key"]
        if algorithm.startswith("PS"):
            options += ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"]
        signature = openssl("dgst", *options, given=signed.encode())
        if kind != "RSA":
            # From DER's sequence of two integers to both in a row.
            size, (first, second) = (
                int(algorithm[2:]) // 8,
                (signature[4:][: signature[3]], signature[signature[3] + 6 :]),
            )
            signature = b"".join(int.from_bytes(number).to_bytes(size) for number in (first, second))
        return f"{signed}.{base64url(signature)}"

    def login(self, user: str, **options: Any) -> Login:
        return Login(BEARER, user, self.token(user, **options))
