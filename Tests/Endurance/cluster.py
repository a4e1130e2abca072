"""A cluster of one controllerd and three brokerds on this machine, for the scenarios."""

import json
import logging
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time
import urllib.request

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
MIB = 1 << 20
BROKERS = ("broker1", "broker2", "broker3")
# Ports of their own: a quickstart's cluster or a benchmark may be running.
HTTP = {"controller1": 29645, "broker1": 29644, "broker2": 29646, "broker3": 29647}
BOOTSTRAP = "127.0.0.1:29092,127.0.0.1:29093,127.0.0.1:29094"

# What the clients log of lost connections is no news here.
QUIET = logging.getLogger("client")
QUIET.addHandler(logging.NullHandler())
QUIET.propagate = False

# For clients that are to find their brokers again soon after these were killed.
IMPATIENT = {
    "bootstrap.servers": BOOTSTRAP,
    "retry.backoff.ms": 50,
    "reconnect.backoff.ms": 20,
    "reconnect.backoff.max.ms": 200,
    "topic.metadata.refresh.fast.interval.ms": 50,
    "socket.connection.setup.timeout.ms": 1000,
}


class Failure(Exception):
    """Something that was waited for did not happen: the promise is not kept."""


def until(what, holds, patience=60, pause=0.05):
    """Waits until a condition holds; returns what it said, and how long it took in seconds."""
    begin = time.monotonic()
    while True:
        found = holds()
        now = time.monotonic()
        if found:
            return found, now - begin
        if now - begin > patience:
            raise Failure(f"not within {patience} s: {what}")
        time.sleep(pause)


class Cluster:
    """The daemons, with the settings of configs/ and those that a scenario changes.

    `tools` is the folder of the `martlet bench` that makes the load, if not that of the daemons.
    """

    def __init__(self, binaries, home, disk=None, tools=None, **settings):
        self.binaries, self.home, self.disk = binaries, home, disk or home
        self.tools = tools or binaries
        self.processes = {}
        # How the scenario's own clients reach the brokers: librdkafka's settings, and the options
        # of the verbs. And what it shows to read metrics, if these are served with TLS.
        self.client, self.options, self.https = IMPATIENT, ["--bootstrap", BOOTSTRAP], None
        home.mkdir(parents=True, exist_ok=True)
        for name in HTTP:
            text = (ROOT / f"configs/{name}.yaml").read_text()
            text = re.sub(r"\b(909[0-9]|919[0-9]|964[0-9])\b", r"2\1", text)
            # A client of an earlier cluster may still ask for its topics.
            text = text.replace("auto_create_topics: true", "auto_create_topics: false")
            for key, value in settings.items():
                # What only the controllers or only the brokers know is set for them alone.
                text = re.sub(rf"(?m)^{key}: .*$", f"{key}: {value}", text)
            self.settings(name).write_text(text)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def launch(self, *names):
        """Starts daemons, all of them if none is named, and waits for nothing."""
        hidden = ("NOTIFY_SOCKET", "JOURNAL_STREAM", "WATCHDOG_USEC")
        for name in names or HTTP:
            program = "controllerd" if name.startswith("controller") else "brokerd"
            with open(self.log(name), "ab") as log:
                self.processes[name] = subprocess.Popen(
                    [self.binaries / program, "--config", self.settings(name)]
                    + ["--data-directory", self.data(name)],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=subprocess.STDOUT,
                    env={k: v for k, v in os.environ.items() if k not in hidden},
                )

    def start(self, *names, awaits_level=True):
        """Starts daemons, all of them if none is named, and waits until they serve."""
        self.launch(*names)
        for name in names or HTTP:
            until(f"{name} serves", lambda: self.health(name) or self.ended(name), 120)
        if not names and awaits_level:
            until("the cluster can clean logs", lambda: "uses feature level " in self.lines())

    def ended(self, name):
        """Fails if a daemon has ended by itself."""
        if self.processes[name].poll() is not None:
            last = "".join(open(self.log(name), errors="replace").readlines()[-3:])
            raise Failure(f"{name} ended with {self.processes[name].returncode}: {last}")

    def kill(self, *names):
        """Ends daemons with SIGKILL, all of them at once if none is named."""
        processes = [self.processes.pop(name) for name in names or list(self.processes)]
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()

    def stop(self):
        """Asks all daemons to stop, the brokers first, and waits for them."""
        for name in reversed(HTTP):
            process = self.processes.pop(name)
            # The second request ends the wait for others, which stop as well.
            for _ in range(2):
                process.send_signal(signal.SIGTERM)
                time.sleep(0.2)
            process.wait(60)

    def restart(self, name):
        """Asks a daemon to stop, and starts it again."""
        process = self.processes.pop(name)
        process.send_signal(signal.SIGTERM)
        process.wait(120)
        self.start(name)

    def settings(self, name):
        """A daemon's settings file, by the name under which `martlet cert install` finds it."""
        role, number = re.fullmatch(r"(\D+)(\d+)", name).groups()
        return self.home / f"{role}d-{number}.yaml"

    def change(self, pattern, replacement, *names):
        """Changes lines in the settings of daemons, of all if none is named."""
        for path in map(self.settings, names or HTTP):
            text, count = re.subn(f"(?m){pattern}", replacement, path.read_text())
            if not count:
                raise Failure(f"{path} has no line like {pattern}")
            path.write_text(text)

    def data(self, name):
        return self.disk / name

    def remove_data(self):
        """Gives the disk its room back, and waits for that: it would slow down what comes next."""
        for name in HTTP:
            shutil.rmtree(self.data(name))
        os.sync()

    def log(self, name):
        return self.home / f"{name}.log"

    def lines(self, *names):
        """What daemons have logged so far, all of them if none is named."""
        return "".join(self.log(name).read_text(errors="replace") for name in names or HTTP)

    def levels(self, text):
        """The numbers that a pattern has found in what daemons have logged, in no order."""
        return [int(number) for number in re.findall(text, self.lines())]

    def get(self, name, path, patience):
        """What a daemon's HTTP listener answers; raises an OSError unless that is 200."""
        address = f"{'https' if self.https else 'http'}://127.0.0.1:{HTTP[name]}{path}"
        with urllib.request.urlopen(address, timeout=patience, context=self.https) as answer:
            return answer.read().decode()

    def health(self, name):
        """What a daemon's /health says; None if it does not answer with 200."""
        try:
            return self.get(name, "/health", 2)
        except OSError:
            return None

    def metric(self, name, metric):
        """The sum of a family's series; 0 while the daemon does not answer.

        Its name without "martlet_", which 0.6.0 did not put before it.
        """
        try:
            text = self.get(name, "/metrics", 5)
        except OSError:
            return 0
        return sum(float(v) for v in re.findall(rf"^(?:martlet_)?{metric}(?:{{.*}})? (\S+)$", text, re.M))

    def wrote(self, name):
        """Whether clients' records have come to a broker since its start."""
        return self.metric(name, "produced_records_total") > 0

    def memory(self, name):
        """A daemon's memory in bytes: all that is resident, and what is its own."""
        status = open(f"/proc/{self.processes[name].pid}/status").read()
        return [
            int(re.search(rf"{field}:\s+(\d+)", status)[1]) * 1024 for field in ("VmRSS", "RssAnon")
        ]

    def processor_seconds(self, *names):
        """How much of the processors some daemons have used so far."""
        ticks = 0
        for name in names:
            status = pathlib.Path(f"/proc/{self.processes[name].pid}/stat").read_text()
            ticks += sum(map(int, status.rpartition(") ")[2].split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")

    @property
    def environment(self):
        """For the verbs: their client file is the cluster's, not that of who runs this."""
        return {**os.environ, "XDG_CONFIG_HOME": str(self.home)}

    def run(self, tool, *arguments, patience=600, given=""):
        """Runs a verb of martlet; returns its status and all that it printed."""
        done = subprocess.run(
            [self.binaries / f"martlet-{tool}", *map(str, arguments)],
            input=given,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=self.environment,
            timeout=patience,
        )
        return done.returncode, done.stdout

    def must(self, tool, *arguments, given=""):
        """Runs a verb of martlet that has to succeed; returns all that it printed."""
        status, output = self.run(tool, *arguments, given=given)
        if status:
            raise Failure(f"martlet {tool} {' '.join(map(str, arguments))}: {output}")
        return output

    def damage(self):
        """What `martlet log verify` says is wrong with the data of all brokers; lines."""
        status, report = self.run("log", "verify", *map(self.data, BROKERS))
        lines = [line.strip() for line in report.splitlines()]
        return [line for line in lines if "PROBLEM" in line] or lines[-1:] if status else []

    def create(self, topic, partitions=1, copies=3, **configs):
        """Creates a topic and waits until all of its copies are in step."""
        configs = {key.replace("_", "."): str(value) for key, value in configs.items()}
        new = NewTopic(topic, partitions, copies, config=configs)
        admin = AdminClient(self.client, logger=QUIET)

        def brokers():
            try:
                return len(admin.list_topics(timeout=10).brokers)
            except KafkaException:
                # In a new cluster a broker may know none yet, not even itself.
                return 0

        until("three brokers are known", lambda: brokers() == 3)
        try:
            admin.create_topics([new], operation_timeout=60)[topic].result()
        except KafkaException as error:
            # Thousands of partitions take longer to find their leaders.
            if error.args[0].code() != KafkaError.REQUEST_TIMED_OUT:
                raise
        self.in_step(topic, partitions, copies, patience=300)
        # Whoever asks a broker that has not heard of it yet is told that there is no such topic.
        for address in self.client["bootstrap.servers"].split(","):
            one = AdminClient({**self.client, "bootstrap.servers": address}, logger=QUIET)
            until(f"{address} knows {topic}", lambda: topic in one.list_topics(timeout=10).topics)

    def in_step(self, topic, partitions, copies=3, patience=120):
        """Waits until all copies of a topic are in step; returns how long that took."""
        admin = AdminClient(self.client, logger=QUIET)

        def complete():
            try:
                found = admin.list_topics(topic, timeout=5).topics[topic].partitions.values()
            except KafkaException:
                return False
            return len(found) == partitions and all(
                p.leader >= 0 and len(p.isrs) == copies for p in found
            )

        return until(f"all copies of {topic} are in step", complete, patience)[1]

    def bench(self, topic, seconds, rate, *options):
        """Starts `martlet bench` with RATE records of 1 KiB a second, or as many as possible if that
        is None; see `figures`."""
        return subprocess.Popen(
            [self.tools / "martlet-bench", "--topic", topic, "--json"]
            + ([] if "--mode" in options else ["--mode", "produce"])
            + ["--duration", str(seconds), *(["--rate", str(rate)] if rate else [])]
            + [*self.options, *map(str, options)],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )


def figures(bench):
    """Waits for a load's end and returns its figures; the caller judges records that failed."""
    output, errors = bench.communicate()
    if bench.returncode and "not all records were written" not in errors:
        raise Failure(f"martlet bench: {errors or output}")
    return json.loads(output)["results"][0]


def used(path):
    """Bytes that a file, or all files below a folder, take on the disk, as du counts them."""
    if os.path.isfile(path):
        return os.lstat(path).st_blocks * 512
    total = 0
    for folder, _, names in os.walk(path):
        for name in names:
            try:
                total += os.lstat(os.path.join(folder, name)).st_blocks * 512
            except FileNotFoundError:
                pass
    return total


def median(values):
    return sorted(values)[len(values) // 2]
