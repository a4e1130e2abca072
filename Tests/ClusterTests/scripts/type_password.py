#!/usr/bin/env python3
"""Answers `martlet user create` in a terminal: type_password.py EXECUTABLE BOOTSTRAP."""
import fcntl
import os
import pty
import signal
import subprocess
import sys
import termios


def ask(answer):
    """Runs the verb, lets `answer` act at its question, and returns its status and all output."""
    master, slave = pty.openpty()
    before = termios.tcgetattr(slave)

    def prepare():
        # A test in the background may have inherited an ignored SIGINT.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, [])
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)

    verb = subprocess.Popen(
        [sys.argv[1], "create", "app", "--bootstrap", sys.argv[2]],
        stdin=slave, stdout=slave, stderr=slave, start_new_session=True, preexec_fn=prepare)
    seen = bytearray()

    def wait_for(text):
        while text not in seen:
            seen.extend(os.read(master, 4096))

    wait_for(b"New password of app: ")
    answer(verb, master, wait_for)
    status = verb.wait()
    assert termios.tcgetattr(slave) == before, "the terminal is not as it was"
    return status, bytes(seen)


def type_twice(_, master, wait_for):
    os.write(master, b"secret\n")
    wait_for(b"Once more: ")
    os.write(master, b"other\n")
    wait_for(b"the two passwords differ")


status, seen = ask(lambda _, master, __: os.write(master, b"sec\x03"))
assert status == -signal.SIGINT, (status, seen)
status, seen = ask(lambda verb, *_: verb.terminate())
assert status == -signal.SIGTERM, (status, seen)
status, seen = ask(type_twice)
assert status == 64 and b"secret" not in seen, (status, seen)
