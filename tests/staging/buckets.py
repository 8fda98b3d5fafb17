"""The bucket of staging: as slow as S3, in memory or in front of a real S3 server. `remote.fake_s3` has more faults."""

import math
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from http.client import HTTPConnection

import pytest

from backup.seaweed import KEY_ID, SECRET, Seaweed, serve_s3
from remote.fake_s3 import Answer, FakeS3, Fault, Handler, Request, Serve, error
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST
from support.serving import enter, in_memory
from support.web import serving_http

NAME = "staging"
ROOM_BYTES = 6_400 << 20
MEDIAN_S = {"PUT": 0.1, "GET": 0.05}
# Of a log-normal distribution whose 99th percentile is 2.5 times its median.
SIGMA = math.log(2.5) / 2.326


class Bucket(FakeS3):
    """With the port of a real server, `objects` has only the names of what that holds."""

    def __init__(self, host: str, real_port: int | None):
        self.host, self.real_port = host, real_port
        super().__init__()
        self.RequestHandlerClass = Delaying
        self.chance = random.Random(0)
        # The most that an answer has come later than its delay says, through the real server or this process.
        self.latest_s = 0.0

    def server_bind(self) -> None:
        # Without the search for the name of this address.
        self.socket.bind((self.host, 0))
        self.server_port = self.socket.getsockname()[1]

    def settings(self) -> dict[str, str]:
        keys = {"s3.endpoint.url": f"http://{self.host}:{self.server_port}", "s3.region": "us-east-1"}
        keys |= {"aws.access.key.id": KEY_ID, "aws.secret.access.key": SECRET, "s3.path.style.access.enabled": "true"}
        return {"chronik.staging.url": f"s3://{NAME}/cluster"} | {
            f"rsm.config.staging.storage.{key}": value for key, value in keys.items()
        }

    def hanging(self, _request: Request, _serve: Serve) -> None:
        """A fault. These requests are never answered, also not when later ones are."""
        self.has_ended.wait()

    def unreliable(self, share: float, latest_s: float) -> Fault:
        """Loses, damages, shortens, refuses or delays about this share of the requests."""

        def late(request: Request, serve: Serve) -> Answer:
            self.has_ended.wait(self.chance.uniform(0, latest_s))
            return serve(request)

        def changed(change: Callable[[bytes, int], bytes]) -> Fault:
            def fault(request: Request, serve: Serve) -> Answer:
                answer = serve(request)
                return answer._replace(body=change(answer.body, self.chance.randrange(len(answer.body) or 1)))

            return fault

        damaged = changed(lambda body, at: body[:at] + bytes(it ^ 1 for it in body[at : at + 1]) + body[at + 1 :])
        lost: Fault = lambda _request, _serve: Answer(200, headers=(("ETag", '"1"'),))
        faults = {"PUT": [lost, late, failing], "GET": [damaged, changed(lambda body, at: body[:at]), late, failing]}
        faults["DELETE"] = [failing]

        def choose(request: Request, serve: Serve) -> Answer | None:
            if request.operation in faults and self.chance.random() < share:
                return self.chance.choice(faults[request.operation])(request, serve)
            return serve(request)

        return choose


class Delaying(Handler):
    """The time that the real server takes is a part of the delay."""

    server: Bucket

    def serve(self, request: Request) -> Answer:
        due = time.monotonic() + MEDIAN_S.get(request.operation, 0) * self.server.chance.lognormvariate(0, SIGMA)
        answer = self._pass_on(request) if self.server.real_port else super().serve(request)
        time.sleep(max(0, due - time.monotonic()))
        self.server.latest_s = max(self.server.latest_s, time.monotonic() - due)
        return answer

    @cached_property
    def _real(self) -> HTTPConnection:
        return HTTPConnection(HOST, self.server.real_port, timeout=PATIENCE_S)

    def _pass_on(self, request: Request) -> Answer:
        self._real.request(self.command, self.path, request.body, dict(request.headers))
        answer = self._real.getresponse()
        with self.server.lock:
            if request.operation == "PUT" and answer.status == 200:
                self.server.objects[request.name] = b""
            elif request.operation == "DELETE" and answer.status == 204:
                self.server.objects.pop(request.name, None)
        headers = tuple(it for it in answer.getheaders() if it[0].lower() in ("etag", "content-range"))
        return Answer(answer.status, answer.read(), headers)


def failing(_request: Request, _serve: Serve) -> Answer:
    return error(503, "SlowDown")


def serve_bucket(request: pytest.FixtureRequest, host: str = HOST, is_real: bool = False) -> Bucket:
    """It ends with the fixture or the test. The real one is SeaweedFS, in memory so that only our delays count."""
    bucket = Bucket(host, _warm(serve_s3(request, NAME, ROOM_BYTES, root=in_memory(request))).port if is_real else None)
    enter(request, serving_http(bucket))
    request.addfinalizer(bucket.has_ended.set)
    return bucket


def _warm(server: Seaweed) -> Seaweed:
    """For about 20 s after its start, it makes no volumes, and holds back writes that are not tiny."""

    def takes_all() -> bool:
        with ThreadPoolExecutor(4) as pool:
            return set(pool.map(lambda it: server.put(f"{NAME}/warm-{it}", f"@{path}"), range(4))) == {"200"}

    (path := server.root / "object").write_bytes(bytes(1 << 20))
    wait_until("SeaweedFS to take large objects", PATIENCE_S, takes_all)
    return server
