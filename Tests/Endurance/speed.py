"""What a record costs, and how long the slowest ones take."""

import os
import pathlib
import time

from cluster import MIB, Cluster, Failure, figures, median
from upgrade import FORMER, forget_new_settings

SINGLE = ("--batch-size", "1")

# For each load: its topic, its partitions, the bytes of a batch, and the batches in flight.
LOADS = (("many", 1, 1, 512), ("one", 1, 1, 1), ("spread", 1000, 1, 512), ("batches", 3, 65536, 16))


def measure(cluster, seconds):
    """The figures of each load on a new cluster, by its topic."""
    found = {}
    cluster.start(awaits_level=False)
    for topic, partitions, batch_bytes, in_flight in LOADS:
        cluster.create(topic, partitions)
        options = ["--batch-size", batch_bytes, "--in-flight", in_flight]
        for process in cluster.processes.values():
            options += ["--pid", str(process.pid)]
        # What is new to a daemon costs time once, and is not measured.
        figures(cluster.bench(topic, 2, None, *options))
        load = figures(cluster.bench(topic, seconds, None, *options))
        if load["failed"]:
            raise Failure(f"{load['failed']} records to {topic} failed")
        load["cpu_per_gb"] = load["daemon_cpu_seconds"] * 1e9 / load["bytes"]
        found[topic] = load
    return found


def speed(binaries, home, promise, rounds, seconds):
    """Records of 1 KiB for SECONDS, so many ROUNDS; in turns with BENCH_FORMER, if given."""
    builds = {"now": binaries} | ({"former": pathlib.Path(FORMER).resolve()} if FORMER else {})
    runs = {name: [] for name in builds}
    for number in range(rounds):
        # Each goes first in every second round, so that the place in a round favours neither.
        for name, build in sorted(builds.items(), reverse=number % 2 == 1):
            with Cluster(build, home / f"{name}-{number}", tools=binaries) as cluster:
                forget_new_settings(cluster, build)
                runs[name].append(measure(cluster, seconds))
            cluster.remove_data()

    def figure(name, topic, key):
        return median([run[topic][key] for run in runs[name]])

    one, spread = (figure("now", topic, "records_per_second") for topic in ("many", "spread"))
    promise(
        "1,000 partitions that are all written to take 0.7 times as many records as one",
        f"{spread} against {one} a second: {spread / one:.2f} times;"
        f" {figure('now', 'spread', 'cpu_per_gb'):.1f} against"
        f" {figure('now', 'many', 'cpu_per_gb'):.1f} CPU seconds for each GB",
        spread >= 0.7 * one,
    )
    if not FORMER:
        return
    for what, topic, key, unit, more_is_better in (
        ("records a second, 512 in flight", "many", "records_per_second", 1, True),
        ("CPU seconds for each GB", "many", "cpu_per_gb", 1, False),
        ("p50 of one record in flight, ms", "one", "latency_p50_ns", 1e6, False),
        ("records a second in 1,000 partitions", "spread", "records_per_second", 1, True),
        ("records a second in batches of 64 KiB", "batches", "records_per_second", 1, True),
        ("CPU seconds for each GB in batches", "batches", "cpu_per_gb", 1, False),
    ):
        now, former = (figure(name, topic, key) / unit for name in builds)
        promise(
            f"{what}: not worse than the former release by more than a tenth",
            f"{now:.2f}, former {former:.2f}: {now / former:.2f} times; medians of {rounds}",
            now >= 0.9 * former if more_is_better else now <= 1.1 * former,
        )


def prepare_file(path):
    """Makes the file for `bare_syncs`: that stalls the disk, so nothing may be measured yet."""
    with open(path, "wb") as file:
        file.write(bytes(64 * MIB))
        file.flush()
        os.fsync(file.fileno())


def bare_syncs(path, rate, goes_on):
    """Writes and syncs 4 KiB RATE times a second; returns how long each took from when it was due.

    A client's records do not wait for each other either: a sync that stalls delays all that
    become due meanwhile, and the next one takes them along.
    """
    size, block = os.path.getsize(path), bytes(4096)
    file = os.open(path, os.O_RDWR)
    try:
        times, position, begin = [], 0, time.monotonic()
        while goes_on():
            time.sleep(max(0, begin + len(times) / rate - time.monotonic()))
            due = int((time.monotonic() - begin) * rate) + 1
            os.pwrite(file, block, position)
            os.fdatasync(file)
            end = time.monotonic() - begin
            times += [end - number / rate for number in range(len(times), due)]
            position = (position + len(block)) % size
        return sorted(times)
    finally:
        os.close(file)


def tail(binaries, home, promise, seconds, rate):
    """RATE single records a second for SECONDS, beside a loop that only writes and syncs."""
    with Cluster(binaries, home) as cluster:
        cluster.start()
        cluster.create("steady")
        prepare_file(home / "bare")
        options = (*SINGLE, "--in-flight", "512")
        figures(cluster.bench("steady", 2, rate, *options))
        bench = cluster.bench("steady", seconds, rate, *options)
        bare = bare_syncs(home / "bare", rate, lambda: bench.poll() is None)
        load = figures(bench)
    floor = {share: 1e3 * bare[int(share * len(bare))] for share in (0.5, 0.99, 0.999)}
    slow = load["latency_p999_ns"] / 1e6
    promise(
        "p99.9 is at most twice that of the disk alone, and 1 ms",
        f"p50 {load['latency_p50_ns'] / 1e6:.2f}, p99 {load['latency_p99_ns'] / 1e6:.2f},"
        f" p99.9 {slow:.2f} ms; the disk {floor[0.5]:.2f}, {floor[0.99]:.2f}, {floor[0.999]:.2f} ms",
        slow <= 2 * floor[0.999] + 1 and not load["failed"],
    )
