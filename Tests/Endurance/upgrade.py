"""A new release takes the place of the former one, daemon by daemon, under load."""

import os
import pathlib
import re
import subprocess
import time

from cluster import BROKERS, Cluster, Failure, until
from history import History, Writer, contradictions

FORMER = os.environ.get("BENCH_FORMER")


def forget_new_settings(cluster, former):
    """Takes away the settings that the former release does not know: an upgrade begins with its."""
    for name in (*BROKERS, "controller1"):
        program = "controllerd" if name.startswith("controller") else "brokerd"
        settings = cluster.settings(name)
        checked = subprocess.run(
            [former / program, "--config", settings, "--check-config"],
            capture_output=True,
            text=True,
        )
        text = settings.read_text()
        said = checked.stdout + checked.stderr
        for key in re.findall(r'unknown key "(\w+)"', said) + re.findall(r": (\w+) must be", said):
            text = re.sub(rf"(?m)^{key}:.*\n(?:  .*\n)*", "", text)
        settings.write_text(text)


def series(binaries):
    """The first two numbers of a release: within them, the feature level stays the same."""
    said = subprocess.run([binaries / "brokerd", "--version"], capture_output=True, text=True)
    return re.search(r"\d+\.\d+", said.stdout)[0]


def goes_back(cluster, former, writer):
    """Runs a broker of the former release again; returns what to promise."""
    cluster.binaries = former
    cluster.restart("broker1")
    cluster.in_step("orders", 3)
    writer.until_written()
    said = cluster.health("broker1")
    return "a broker can go back to the former one", (said or "it is not healthy").strip(), said


def is_refused(cluster, former, writer):
    """Tries the former release once the feature level has risen; returns what to promise."""
    level = r"uses feature level (\d+)"
    _, seconds = until("the cluster uses what is new", lambda: len(set(cluster.levels(level))) > 1)
    writer.until_written()
    cluster.kill("broker1")
    cluster.binaries = former
    cluster.launch("broker1")
    refusal, _ = until(
        "the former release is refused",
        lambda: re.search(r"release too old: .*", cluster.lines("broker1")),
    )
    return (
        "afterwards the former one is refused by name",
        f"'{refusal[0]}'; feature level {max(cluster.levels(level))} came {seconds:.1f} s after the"
        " last daemon",
        not cluster.health("broker1"),
    )


def upgrade(binaries, home, promise, rate):
    """Exchanges all daemons of a cluster that writes RATE messages a second; needs BENCH_FORMER,
    the folder of the former release's executables."""
    if not FORMER:
        raise Failure("BENCH_FORMER does not say where the former release's executables are")
    former = pathlib.Path(FORMER).resolve()
    history = History("orders", size=5000)
    with Cluster(former, home) as cluster:
        forget_new_settings(cluster, former)
        cluster.start()
        cluster.create("orders", 3)
        writer = Writer([history], rate)
        writer.start()
        writer.until_written()
        cluster.binaries = binaries
        gaps = []
        for name in (*BROKERS, "controller1"):
            cluster.restart(name)
            cluster.in_step("orders", 3)
            gaps.append(writer.until_written())
            # Both releases have to copy from each other for a while.
            time.sleep(2)
        is_patch = series(former) == series(binaries)
        way_back = (goes_back if is_patch else is_refused)(cluster, former, writer)
        cluster.kill("broker1")
        cluster.binaries = binaries
        cluster.start("broker1")
        cluster.in_step("orders", 3)
        writer.until_written()
        writer.end()
        wrong = contradictions(history) + cluster.damage()
    promise(
        "a release takes the place of the former one under load, and nothing is lost",
        "; ".join(wrong[:3])
        or f"all of {history.count} messages are there; written again within {max(gaps):.1f} s",
        not wrong,
    )
    promise(*way_back)
