"""Counts what a client costs on a long link: its requests, its round trips, and the bytes that brokers send it.

The meter is a proxy in front of brokers. It holds their responses until the client has stopped sending, and then
passes all of them on together. That is one round trip, however many requests and connections it has.
"""

import queue
import socket
import struct
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Self

from support.harness import HOST, Broker, free_port
from support.nodes import Node

# A client that has sent nothing for so long is taken to wait.
QUIET_S = 0.03
# A round trip waits so long for the responses that it lacks. A Fetch that finds no records takes longer.
PATIENCE_S = 0.3
PIECE_BYTES = 16 << 10


@dataclass
class Counts:
    # By API key.
    requests: Counter[int] = field(default_factory=Counter)
    # The API keys that each round trip has answered.
    trips: list[set[int]] = field(default_factory=list)
    response_bytes: int = 0

    def round_trips(self, *keys: int) -> int:
        """All, or those with one of these APIs."""
        return sum(not keys or not trip.isdisjoint(keys) for trip in self.trips)


@dataclass(eq=False)
class _Connection:
    # The API keys of the requests without a response. A Produce with acks=0 would confuse it.
    asked: deque[int] = field(default_factory=deque)
    held: list[tuple[int, bytes]] = field(default_factory=list)
    passed: queue.SimpleQueue[bytes | None] = field(default_factory=queue.SimpleQueue)


class Meter:
    """While entered, clients reach the brokers through it, at `bootstrap`. No broker may have started."""

    def __init__(self, *brokers: Broker):
        self.quiet_s = QUIET_S
        # Of each connection, in each direction.
        self.bytes_per_s: float | None = None
        # Is told the broker and the API key of each response before that is passed on. If it returns True, the
        # response is lost with its connection.
        self.loses: Callable[[Broker, int], bool] = lambda _broker, _key: False
        self._counts: Counts | None = None
        self._connections: set[_Connection] = set()
        self._changed, self._moved_at, self._is_open = threading.Condition(), 0.0, True
        self._servers = [(socket.create_server((HOST, free_port())), broker) for broker in brokers]
        addresses = [f"{HOST}:{server.getsockname()[1]}" for server, _ in self._servers]
        self.bootstrap = ",".join(addresses)
        for broker, address in zip(brokers, addresses, strict=True):
            if isinstance(broker, Node):
                broker.advertised["kafka"] = address
            else:
                broker.properties["advertised.listeners"] = f"PLAINTEXT://{address}"

    def __enter__(self) -> Self:
        for server, broker in self._servers:
            _spawn(self._accept, server, broker)
        _spawn(self._release)
        return self

    def __exit__(self, *_error: object) -> None:
        with self._changed:
            self._is_open = False
            self._changed.notify()
        for server, _ in self._servers:
            _hang_up(server)
            server.close()

    @contextmanager
    def counting(self) -> Iterator[Counts]:
        """Counts the traffic of all clients. At other times, responses are not held."""
        self._counts = counts = Counts()
        try:
            yield counts
        finally:
            with self._changed:
                self._counts = None
                self._changed.notify()

    def _accept(self, server: socket.socket, broker: Broker) -> None:
        with suppress(OSError):
            while True:
                _spawn(self._serve, server.accept()[0], broker)

    def _serve(self, near: socket.socket, broker: Broker) -> None:
        with near, suppress(OSError), socket.create_connection((broker.host, broker.port)) as far:
            connection = _Connection()
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._changed:
                self._connections.add(connection)
            threads = [_spawn(self._ask, near, far, connection), _spawn(self._answer, near, connection)]
            self._hold(far, broker, connection)
            with self._changed:
                self._connections.remove(connection)
                self._pass_on([connection])
            connection.passed.put(None)
            for thread in threads:
                thread.join()

    def _ask(self, near: socket.socket, far: socket.socket, connection: _Connection) -> None:
        with suppress(OSError):
            for frame in self._frames(near):
                (key,) = struct.unpack_from(">h", frame, 4)
                with self._changed:
                    connection.asked.append(key)
                    if self._counts:
                        self._counts.requests[key] += 1
                self._send(far, frame)
        _hang_up(far)

    def _hold(self, far: socket.socket, broker: Broker, connection: _Connection) -> None:
        with suppress(OSError):
            for frame in self._frames(far):
                if self.loses(broker, connection.asked[0]):
                    break
                with self._changed:
                    connection.held.append((connection.asked.popleft(), frame))
                    self._changed.notify()

    def _frames(self, source: socket.socket) -> Iterator[bytes]:
        with source.makefile("rb") as stream:
            while len(prefix := stream.read(4)) == 4:
                self._moved_at = time.monotonic()
                body = stream.read(length := int.from_bytes(prefix))
                self._moved_at = time.monotonic()
                if len(body) == length:
                    yield prefix + body

    def _release(self) -> None:
        with self._changed:
            while self._is_open:
                is_whole = not any(it.asked for it in self._connections)
                left_s = self._moved_at + (self.quiet_s if is_whole else PATIENCE_S) - time.monotonic()
                if not any(it.held for it in self._connections):
                    self._changed.wait()
                elif self._counts and left_s > 0:
                    self._changed.wait(left_s)
                else:
                    self._pass_on(list(self._connections))

    def _pass_on(self, connections: list[_Connection]) -> None:
        held = [response for it in connections for response in it.held]
        if self._counts and held:
            self._counts.trips.append({key for key, _ in held})
            self._counts.response_bytes += sum(len(frame) for _, frame in held)
        for it in connections:
            for _, frame in it.held:
                it.passed.put(frame)
            it.held.clear()

    def _answer(self, near: socket.socket, connection: _Connection) -> None:
        with suppress(OSError):
            while frame := connection.passed.get():
                self._send(near, frame)
        _hang_up(near)

    def _send(self, end: socket.socket, frame: bytes) -> None:
        if not (speed := self.bytes_per_s):
            return end.sendall(frame)
        for start in range(0, len(frame), PIECE_BYTES):
            time.sleep(len(piece := frame[start : start + PIECE_BYTES]) / speed)
            end.sendall(piece)


def _spawn(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def _hang_up(end: socket.socket) -> None:
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
