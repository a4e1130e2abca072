#!/usr/bin/env python3
"""Uses `martlet top` in a terminal, as a person would: watch_top.py EXECUTABLE BOOTSTRAP.

The cluster has a topic orders, and a group billing with a lag of 93.
"""
import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time

RESTORED = b"\x1b[?7h\x1b[?25h\x1b[?1049l"


class Top:
    def __init__(self, shell=(), **environment):
        self.master, self.slave = pty.openpty()
        self.usual = termios.tcgetattr(self.slave)
        self.output = b""
        self.resize(30, 100)
        self.process = subprocess.Popen(
            [*shell, sys.argv[1], "--bootstrap", sys.argv[2], "--interval", "0.5"],
            stdin=self.slave, stdout=self.slave, stderr=self.slave, start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
            env={"TERM": "xterm", "LANG": "C.UTF-8", **environment})

    def resize(self, rows, columns):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def picture(self):
        """The lines of the last picture that is whole."""
        text = re.sub(r"\x1b\[(\d+m|2K)", "", self.output.decode(errors="replace"))
        pictures = text.split("\x1b[1;1H")[1:-1]
        return re.split(r"\x1b\[\d+;1H", pictures[-1]) if pictures else []

    def until(self, what, holds):
        end = time.monotonic() + 60
        while not holds():
            if time.monotonic() > end:
                self.process.kill()
                sys.exit(f"in vain: {what}\n" + "\n".join(self.picture()))
            if select.select([self.master], [], [], 0.05)[0]:
                self.output += os.read(self.master, 1 << 16)

    def shows(self, pattern):
        self.until(pattern, lambda: re.search(pattern, "\n".join(self.picture())))

    def ends(self, status):
        self.until("the end", lambda: self.process.poll() is not None
                   and self.output.endswith(RESTORED))
        assert self.process.returncode == status, self.process.returncode
        assert termios.tcgetattr(self.slave) == self.usual, "the terminal was not restored"


top = Top()
top.shows(r"healthy: 1 topic(?s:.*)orders(?s:.*)billing +classic +Empty +0 +93")
assert b"\x1b[32m" in top.output and len(top.picture()) == 30
os.write(top.master, b"2s")
top.shows(r"\*size(?s:.*)\[2 topics\]")
os.write(top.master, b"\r")
top.shows(r"kept for ever(?s:.*)A billing: lag 93(?s:.*) 0  =+A=+  100")
os.write(top.master, b"3")
top.shows("> billing")
os.write(top.master, b"\r")
top.shows(r"lag +93 +█(?s:.*)orders/0 +7 +100 +93 +█")
top.resize(12, 50)
top.until("a smaller picture", lambda: len(top.picture()) == 12)
assert max(map(len, top.picture())) <= 50
os.write(top.master, b"q")
top.ends(0)

for number in (signal.SIGTERM, signal.SIGINT):
    top = Top(NO_COLOR="1")
    top.shows("healthy")
    assert not re.search(rb"\x1b\[\d+m", top.output), "colours in spite of NO_COLOR"
    if number == signal.SIGINT:
        os.write(top.master, b"\x03")
    else:
        top.process.send_signal(number)
    top.ends(-number)

# In the background it leaves the terminal to the shell, and goes on afterwards.
top = Top(shell=["/bin/bash", "-mc", '"$@"; bg; echo ASKS; read line; echo "GOT $line"; fg', "-"])
top.shows("healthy")
os.write(top.master, b"\x1a")
top.until("the shell's question", lambda: b"ASKS" in top.output)
os.write(top.master, b"q\n")
top.until("the shell's answer", lambda: b"GOT q" in top.output)
meanwhile = top.output.split(RESTORED, 1)[1].split(b"GOT q")[0]
assert b"\x1b" not in meanwhile, meanwhile
top.output = b""
top.shows("healthy")
os.write(top.master, b"q")
top.ends(0)
