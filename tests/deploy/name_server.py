"""A name server on 127.0.0.1 for a terminal's own network. Each name has the address 127.0.0.1, and no other."""

import socket
import struct

HEADER_BYTES = 12
TYPE_A = b"\0\1"
# A pointer to the name of the question, type A, class IN, no time to live, and the address.
ANSWER = b"\xc0\x0c" + struct.pack(">HHIH", 1, 1, 0, 4) + socket.inet_aton("127.0.0.1")

with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
    server.bind(("127.0.0.1", 53))
    while True:
        query, asker = server.recvfrom(512)
        question = query[HEADER_BYTES : query.index(0, HEADER_BYTES) + 5]
        answers = int(question[-4:-2] == TYPE_A)
        server.sendto(query[:2] + struct.pack(">5H", 0x8180, 1, answers, 0, 0) + question + ANSWER * answers, asker)
