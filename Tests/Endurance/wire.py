"""Connections as an attacker has them: every byte is written by hand, and every byte is kept."""

import base64
import hashlib
import hmac
import json
import os
import socket
import ssl
import struct
import uuid


def tls(files=None, newest=ssl.TLSVersion.TLSv1_3):
    """A client that believes every server, with a certificate and its key or without."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = newest
    if files:
        context.load_cert_chain(*files)
    return context


def client_hello():
    """The first message of a handshake. A server has to sign its answer, however often it comes."""
    outgoing = ssl.MemoryBIO()
    try:
        tls().wrap_bio(ssl.MemoryBIO(), outgoing).do_handshake()
    except ssl.SSLWantReadError:
        pass
    return outgoing.read()


class Wire:
    """A connection, with TLS or without. One that has failed takes everything and gives nothing."""

    def __init__(self, host, port, context=None):
        self.socket = socket.create_connection((host, port), timeout=5)
        # What went over the network, write by write, and what came back, decrypted.
        self.sent, self.heard = [], b""
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context and context.wrap_bio(self.incoming, self.outgoing)
        if self.tls:
            self.with_tls(self.tls.do_handshake)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def put(self, data):
        self.sent.append(data)
        try:
            self.socket.sendall(data)
        except OSError:
            pass

    def take(self):
        try:
            return self.socket.recv(1 << 16)
        except OSError:
            return b""

    def with_tls(self, step):
        """Does something of TLS, and moves the bytes that it needs."""
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                pass
            except ssl.SSLError:
                return b""
            finally:
                if self.outgoing.pending:
                    self.put(self.outgoing.read())
            if not (data := self.take()):
                return b""
            self.incoming.write(data)

    def ask(self, request):
        """Sends bytes; returns the answer, as far as it comes. Kafka's and peers' have a length."""
        if self.tls:
            self.with_tls(lambda: self.tls.write(request))
        else:
            self.put(request)
        answer = b""
        while len(answer) < 4 + int.from_bytes(answer[:4], "big"):
            if not (more := self.with_tls(self.tls.read) if self.tls else self.take()):
                break
            answer += more
        self.heard += answer
        return answer


def text(string):
    return struct.pack(">h", len(string)) + string.encode()


def kafka(api, version, body=b""):
    """A request of a version without tagged fields."""
    message = struct.pack(">hhi", api, version, 1) + text("stranger") + body
    return struct.pack(">i", len(message)) + message


def kafka_requests(topic):
    """One request that reads all topics' names, and one that deletes a topic."""
    deletion = struct.pack(">i", 1) + text(topic) + struct.pack(">i", 5000)
    return kafka(3, 1, struct.pack(">i", -1)), kafka(20, 1, deletion)


def peer_requests(topic, cluster_id):
    """The same two for controller 1, in the name of broker 1."""

    def request(kind, **fields):
        fields |= {
            "cluster_id": cluster_id,
            "sender_role": "broker",
            "sender_id": 1,
            "target_id": 1,
        }
        body = json.dumps(fields | {"request_id": str(uuid.uuid4())}).encode()
        return struct.pack(">ii", kind, len(body)) + body

    return request(1002, since_version=0, page=0), request(1010, topics=[{"name": topic}])


METRICS = b"GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"


def scram(wire, user, password):
    """Logs in with SCRAM-SHA-512; returns the requests that it took, and the last answer."""

    def authenticate(message):
        requests.append(kafka(36, 0, struct.pack(">i", len(message)) + message.encode()))
        return wire.ask(requests[-1])

    requests = [kafka(17, 1, text("SCRAM-SHA-512"))]
    wire.ask(requests[0])
    first = f"n={user},r={os.urandom(12).hex()}"
    answer = authenticate(f"n,,{first}")
    challenge = answer[answer.index(b"r=") :].decode()
    fields = dict(field.split("=", 1) for field in challenge.split(","))
    salt = base64.b64decode(fields["s"])
    salted = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, int(fields["i"]))
    key = hmac.digest(salted, b"Client Key", "sha512")
    last = f"c=biws,r={fields['r']}"
    signed = f"{first},{challenge},{last}".encode()
    signature = hmac.digest(hashlib.sha512(key).digest(), signed, "sha512")
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature))).decode()
    return requests, authenticate(f"{last},p={proof}")
