"""Starts as many TLS handshakes as one core can, and finishes none.

    flood.py HOST SECONDS PORT...

Prints how many connections it has begun, and on how many a server has answered the handshake.
"""

import contextlib
import itertools
import select
import socket
import struct
import sys
import time

from wire import client_hello

# So many connections wait for an answer, each until its place is needed: more than a peer port lets
# wait, and fewer than one address may have at a port for clients.
OPEN = 1500


def main():
    host, seconds, *ports = sys.argv[1:]
    hello, end = client_hello(), time.monotonic() + float(seconds)
    # By their descriptors, the oldest first.
    connections, watch = {}, select.epoll()
    begun = answered = 0
    for port in itertools.cycle(map(int, ports)):
        if time.monotonic() > end:
            break
        if len(connections) == OPEN:
            connections.pop(next(iter(connections))).close()
        new = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        # Closing resets it, so that its port can be used again at once.
        new.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        new.connect_ex((host, port))
        connections[new.fileno()] = new
        watch.register(new, select.EPOLLOUT)
        begun += 1
        for descriptor, events in watch.poll(0):
            if events == select.EPOLLOUT:
                with contextlib.suppress(OSError):
                    connections[descriptor].send(hello)
                watch.modify(descriptor, select.EPOLLIN)
                continue
            with connections.pop(descriptor) as ended, contextlib.suppress(OSError):
                answered += ended.recv(1) == hello[:1]
    print(begun, answered)


main()
