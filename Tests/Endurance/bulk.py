"""A disk that is the bottleneck writes what clients have sent, and hardly anything else."""

import os
import pathlib

from cluster import MIB, Cluster, Failure, figures
from power import Disk

BLOCK_GROUPS = pathlib.Path("/sys/fs/cgroup/blkio")


class SlowDisk:
    """Lets processes write no more than so many bytes a second to a device."""

    def __init__(self, device, rate, processes):
        self.group = BLOCK_GROUPS / f"martlet-endurance-{os.getpid()}"
        try:
            self.group.mkdir()
            limit = self.group / "blkio.throttle.write_bps_device"
            limit.write_text(f"{device} {rate}")
            for process in processes:
                (self.group / "cgroup.procs").write_text(str(process.pid))
        except OSError as error:
            raise Failure(f"writes cannot be slowed down here: {error}") from error

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in (self.group / "cgroup.procs").read_text().split():
            (BLOCK_GROUPS / "cgroup.procs").write_text(process)
        self.group.rmdir()


def sectors(device):
    """How many sectors of 512 bytes a device has read and written so far."""
    fields = pathlib.Path(f"/sys/dev/block/{device}/stat").read_text().split()
    return int(fields[2]), int(fields[6])


def bulk(binaries, home, promise, mib, rate):
    """MIB MiB in large batches, on a disk that takes RATE MB/s; needs root."""
    if os.geteuid():
        raise Failure("only root may mount a file system")
    with (
        Disk(home / "disk.img", home / "disk", (4 * mib + 4096) * MIB) as disk,
        Cluster(binaries, home, disk.folder, wal_files=4, disk_reserve_bytes=0) as cluster,
    ):
        cluster.start()
        cluster.create("bulk", 3)
        number = os.stat(disk.folder).st_dev
        device = f"{os.major(number)}:{os.minor(number)}"
        load = ("--batch-size", str(900 << 10), "--in-flight", "24", "--records")
        # The files of the write-ahead log are filled with zeros once, when they are made.
        figures(cluster.bench("bulk", 60, 10**9, *load, str(64 * 1024)))
        with SlowDisk(device, rate * 10**6, cluster.processes.values()):
            os.sync()
            before = sectors(device)[1]
            found = figures(cluster.bench("bulk", 36_000, 10**9, *load, str(mib * 1024)))
            os.sync()
            read, written = sectors(device)
        figures(cluster.bench("bulk", 600, None, "--mode", "consume"))
        read = sectors(device)[0] - read
    share = 3 * found["bytes"] / (512 * (written - before))
    promise(
        f"of what a disk of {rate} MB/s writes, at least 90 % is what clients have sent",
        f"{100 * share:.0f} % at {found['bytes_per_second'] / 1e6:.1f} MB/s and three copies",
        share >= 0.9,
    )
    promise(
        "who reads it right afterwards waits for no disk",
        f"{512 * read / MIB:.1f} of {mib} MiB were read from it",
        512 * read < MIB,
    )
