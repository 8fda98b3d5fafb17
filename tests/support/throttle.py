"""A slow link between nodes: a proxy that limits the rate of all its connections together."""

import socket
import threading
import time
from contextlib import suppress
from typing import Self

from support.harness import free_port
from support.nodes import Node

CHUNK_BYTES = 8 << 10
# What the proxy has not passed on stays with the sender, as on a real link.
BUFFER_BYTES = 16 << 10


class Throttle:
    """While entered, the other nodes reach one listener of `node` through this proxy. No node may have started."""

    def __init__(self, nodes: list[Node], node: Node, kind: str):
        # For both directions together; None for no limit.
        self.bytes_per_s: int | None = None
        self.carried_bytes = 0
        self._target = (node.host, node.port_of(kind))
        self._free_at, self._lock = 0.0, threading.Lock()
        self._server = _small_socket()
        self._server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._server.bind((node.host, free_port()))
        node.advertised[kind] = f"{node.host}:{self._server.getsockname()[1]}"
        for other in nodes:
            other.peers[node.node_id][kind] = node.advertised[kind]

    def __enter__(self) -> Self:
        self._server.listen()
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.bytes_per_s = None
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._server.accept()[0],), daemon=True).start()

    def _serve(self, near: socket.socket) -> None:
        with near, _small_socket() as far, suppress(OSError):
            far.connect(self._target)
            back = threading.Thread(target=self._pass_on, args=(far, near), daemon=True)
            back.start()
            self._pass_on(near, far)
            back.join()

    def _pass_on(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                time.sleep(self._delay_s(len(chunk)))
                sink.sendall(chunk)
        for end in (source, sink):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def _delay_s(self, size: int) -> float:
        with self._lock:
            now, rate = time.monotonic(), self.bytes_per_s
            self.carried_bytes += size
            self._free_at = max(self._free_at, now) + size / rate if rate else now
            return self._free_at - now


def _small_socket() -> socket.socket:
    made = socket.socket()
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return made
