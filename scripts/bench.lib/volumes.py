"""Compares volumes with Ceph's RBD.

The same workloads run on 2 GiB of prewritten data, through Cairn's library, through NBD, and through fio's rbd engine.
"""
import statistics
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from processes import BenchError, describe_verdict, install_packages, log, parse_fio_job, run
from units import GIB, KIB, MIB

VOLUME_BYTES = 2 * GIB
# NBD must reach this share of the library's rate.
NBD_TARGET_RATIO = 0.75
FILL_SECONDS = 15
# A longer warm-up would fill the caches that reads are meant to miss.
READ_WARM_UP_SECONDS = 1


@dataclass(frozen=True)
class VolumeWorkload:
    title: str
    kind: str
    pattern: str
    size: int
    in_flight: int
    target_ratio: float  # The target for the library's rate divided by that of RBD.


WORKLOADS = [
    VolumeWorkload("4 KiB random write, 16 in flight", "write", "random", 4 * KIB, 16, 8),
    VolumeWorkload("4 KiB random write, 1 in flight", "write", "random", 4 * KIB, 1, 4),
    VolumeWorkload("4 KiB random read from disk, 16 in flight", "read", "random", 4 * KIB, 16, 4),
    VolumeWorkload("4 KiB random read from disk, 1 in flight", "read", "random", 4 * KIB, 1, 3),
    VolumeWorkload("1 MiB sequential write, 4 in flight", "write", "sequential", MIB, 4, 2),
    VolumeWorkload("1 MiB sequential read, 4 in flight", "read", "sequential", MIB, 4, 2),
]
FILL = VolumeWorkload("fill", "write", "sequential", MIB, 16, 0)


class Rbd:
    """fio's rbd engine, an in-process library like Cairn's. The RBD cache is disabled for equal durability."""

    name = "rbd"

    def __init__(self, ceph):
        self.ceph = ceph
        ceph.settings.append("rbd cache = false")

    def start(self):
        self.ceph.start()
        run("rbd", "-c", self.ceph.conf, "create", "--size", f"{VOLUME_BYTES // MIB}M", "bench/v")

    def measure(self, workload, seconds, warm_up):
        engine = ["--ioengine=rbd", "--clientname=admin", "--pool=bench", "--rbdname=v"]
        return _run_fio(workload, seconds, warm_up, engine, variables=[f"CEPH_CONF={self.ceph.conf}"])

    def stop(self):
        self.ceph.stop()


class Library:
    """`cairn volume bench`: the performance of an application that opens a volume in its own process."""

    name = "library"

    def __init__(self, cairn):
        self.cairn = cairn

    def start(self):
        self.cairn.start()
        self.cairn.command("volume", "create", "bench/v", VOLUME_BYTES)

    def measure(self, workload, seconds, warm_up):
        options = ["--op-size", workload.size, "-t", workload.in_flight, "--pattern", workload.pattern]
        options += ["--duration", f"{seconds}s", "--warm-up", f"{warm_up}s"]
        if workload.kind == "write":
            options.append("--yes-i-really-mean-it")
        report = self.cairn.query("volume", "bench", workload.kind, "bench/v", *options)
        if report["errors"]:
            raise BenchError(f"cairn volume bench: {report.get('first_error')}")
        return report["ops_per_second"]

    def stop(self):
        self.cairn.stop()


class Nbd(Library):
    """fio's nbd engine, through cairn-nbd and a Unix socket."""

    name = "nbd"

    def start(self):
        super().start()
        self.socket = self.cairn.directory / "nbd.sock"
        executable = Path(self.cairn.executable).with_name("cairn-nbd")
        command = [executable, "--conf", self.cairn.directory / "cairn.conf", "--socket", self.socket]
        self.server = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        while not self.socket.exists():
            time.sleep(0.05)

    def measure(self, workload, seconds, warm_up):
        engine = ["--ioengine=nbd", f"--uri=nbd+unix:///bench/v?socket={self.socket}"]
        return _run_fio(workload, seconds, warm_up, engine)

    def stop(self):
        self.server.terminate()
        self.server.wait()
        super().stop()


def compare(create_sides, rounds, seconds, warm_up):
    """Runs each side in turn on a fresh cluster. Returns the operations per second by workload and side."""
    install_packages(["fio", "ceph-common"], ["fio", "rbd"])
    results = {}
    for number in range(rounds):
        for side in create_sides():
            log(f"round {number + 1} of {rounds}: {side.name}")
            _measure_side(side, seconds, warm_up, results)
    return results


def print_table(results):
    print(f"{'workload':<42} {'library':>9} {'NBD':>9} {'rbd':>9}   library / rbd           NBD / library")
    for workload in WORKLOADS:
        rates = results[workload.title]
        library = statistics.median(rates["library"])
        nbd = statistics.median(rates["nbd"])
        rbd = statistics.median(rates["rbd"])

        library_ratio = library / rbd
        library_verdict = describe_verdict(library_ratio >= workload.target_ratio)
        nbd_ratio = nbd / library
        nbd_verdict = describe_verdict(nbd_ratio >= NBD_TARGET_RATIO)
        print(
            f"{workload.title:<42} {library:>9,.0f} {nbd:>9,.0f} {rbd:>9,.0f}"
            f"   {library_ratio:>5.1f}x (target {workload.target_ratio}x: {library_verdict})"
            f"   {nbd_ratio:>4.2f} (target {NBD_TARGET_RATIO}: {nbd_verdict})"
        )


def _measure_side(side, seconds, warm_up, results):
    """Runs all workloads on one side, and appends each rate to results[title][side.name]."""
    try:
        side.start()
        side.measure(FILL, FILL_SECONDS, warm_up=0)
        for workload in WORKLOADS:
            if workload.kind == "read":
                _drop_page_cache()
                rate = side.measure(workload, seconds, READ_WARM_UP_SECONDS)
            else:
                rate = side.measure(workload, seconds, warm_up)
            rates = results.setdefault(workload.title, {})
            rates.setdefault(side.name, []).append(rate)
    finally:
        side.stop()


def _drop_page_cache():
    run("sync")
    Path("/proc/sys/vm/drop_caches").write_text("3")


def _run_fio(workload, seconds, warm_up, engine_options, variables=()):
    """Returns the operations per second. The variables are added to fio's environment, and have the form NAME=VALUE."""
    mode = workload.kind
    if workload.pattern == "random":
        mode = f"rand{mode}"
    options = [f"--rw={mode}", f"--bs={workload.size}", f"--iodepth={workload.in_flight}", f"--size={VOLUME_BYTES}"]
    options += ["--time_based", f"--runtime={seconds}", f"--ramp_time={warm_up}"]
    options += ["--output-format=json", "--norandommap", "--randrepeat=0"]
    # fio writes files to its working directory.
    with tempfile.TemporaryDirectory() as directory:
        command = ["env", "-C", directory, *variables, "fio", "--name=v", *engine_options, *options]
        output = run(*command, timeout=seconds + warm_up + 120)
    return parse_fio_job(output)[workload.kind]["iops"]
