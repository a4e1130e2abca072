"""Starts as many TLS handshakes as one core can, and finishes none.

    flood.py patient|hasty HOST SECONDS PORT...

A patient flood waits for each answer, and so makes the servers sign as often as they can. A hasty one
gives its oldest connection up for a new one, and so makes them accept as often as they can. Prints
how many connections it has begun, and on how many a server has answered the handshake.
"""

import contextlib
import itertools
import select
import socket
import struct
import sys
import time

from wire import client_hello

# How many connections wait for an answer: fewer than a peer port lets wait, and many more.
OPEN = {"patient": 200, "hasty": 1500}


def serve(connections, watch, hello, patience):
    """Sends on connections that are made, and closes those that are answered; counts the latter."""
    answered = 0
    for descriptor, events in watch.poll(patience):
        if events == select.EPOLLOUT:
            with contextlib.suppress(OSError):
                connections[descriptor].send(hello)
            watch.modify(descriptor, select.EPOLLIN)
            continue
        with connections.pop(descriptor) as ended, contextlib.suppress(OSError):
            answered += ended.recv(1) == hello[:1]
    return answered


def main():
    kind, host, seconds, *ports = sys.argv[1:]
    hello, end = client_hello(), time.monotonic() + float(seconds)
    # By their descriptors, the oldest first.
    connections, watch = {}, select.epoll()
    begun = answered = 0
    for port in itertools.cycle(map(int, ports)):
        if time.monotonic() > end:
            break
        if len(connections) >= OPEN[kind] and kind == "hasty":
            connections.pop(next(iter(connections))).close()
        new = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        # Closing resets it, so that its port can be used again at once.
        new.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        new.connect_ex((host, port))
        connections[new.fileno()] = new
        watch.register(new, select.EPOLLOUT)
        begun += 1
        answered += serve(connections, watch, hello, 0)
        while len(connections) >= OPEN[kind] and kind == "patient" and time.monotonic() < end:
            answered += serve(connections, watch, hello, 0.1)
    print(begun, answered)


main()
