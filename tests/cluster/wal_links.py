"""A proxy on the way from each node to the `wal` port of each other, which a test can delay or close."""

import socket
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from support.clusters import Cluster
from support.harness import free_port
from support.nodes import Node

PIECE_BYTES = 1 << 20


class Link:
    """Passes on the bytes of all connections that one node opens to another."""

    def __init__(self, target: Node):
        # Bytes wait this long, in each direction.
        self.delay_s = 0.0
        self.is_open = threading.Event()
        self.is_open.set()
        self._target = (target.host, target.port_of("wal"))
        self._server = socket.create_server((target.host, free_port()))
        self.address = f"{target.host}:{self._server.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self.is_open.set()
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._connect, args=(self._server.accept()[0],), daemon=True).start()

    def _connect(self, near: socket.socket) -> None:
        with near, suppress(OSError), socket.create_connection(self._target) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = threading.Thread(target=self._pass_on, args=(far, near), daemon=True)
            back.start()
            self._pass_on(near, far)
            back.join()

    def _pass_on(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while piece := source.recv(PIECE_BYTES):
                time.sleep(self.delay_s)
                self.is_open.wait()
                sink.sendall(piece)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


@contextmanager
def wal_links(cluster: Cluster) -> Iterator[dict[tuple[int, int], Link]]:
    """By the ids of the node that connects and of the one that listens. The nodes have not started yet."""
    links = {}
    with ExitStack() as stack:
        for node in cluster.nodes:
            for other in cluster.others(node):
                link = links[node.node_id, other.node_id] = Link(other)
                stack.callback(link.close)
                node.peers[other.node_id]["wal"] = link.address
        yield links


@contextmanager
def closed(links: Iterable[Link]) -> Iterator[None]:
    """No byte passes until the end of the block, as behind a firewall that drops packets."""
    with ExitStack() as stack:
        for link in links:
            link.is_open.clear()
            stack.callback(link.is_open.set)
        yield
