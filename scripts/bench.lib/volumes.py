"""Compares volumes with Ceph's RBD: the same workloads on 2 GiB of prewritten data, through Cairn's library, NBD and fio's rbd engine."""
import json
import statistics
import subprocess
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from processes import BenchError, install_packages, log, run

SIZE = 2 << 30
K4, M1 = 4 << 10, 1 << 20


class VolumeWorkload(NamedTuple):
    title: str
    kind: str
    pattern: str
    size: int
    in_flight: int
    budget: float  # The target ratio of the library to RBD. NBD must reach three quarters of the library's rate.


WORKLOADS = [
    VolumeWorkload("4 KiB random write, 16 in flight", "write", "random", K4, 16, 8),
    VolumeWorkload("4 KiB random write, 1 in flight", "write", "random", K4, 1, 4),
    VolumeWorkload("4 KiB random read from disk, 16 in flight", "read", "random", K4, 16, 4),
    VolumeWorkload("4 KiB random read from disk, 1 in flight", "read", "random", K4, 1, 3),
    VolumeWorkload("1 MiB sequential write, 4 in flight", "write", "sequential", M1, 4, 2),
    VolumeWorkload("1 MiB sequential read, 4 in flight", "read", "sequential", M1, 4, 2),
]
FILL = VolumeWorkload("fill", "write", "sequential", M1, 16, 0)


class Rbd:
    """fio's rbd engine, an in-process library like Cairn's. The RBD cache is disabled for equal durability."""

    name = "rbd"

    def __init__(self, ceph):
        self.ceph = ceph
        ceph.settings.append("rbd cache = false")

    def start(self):
        self.ceph.start()
        run("rbd", "-c", self.ceph.conf, "create", "--size", f"{SIZE >> 20}M", "bench/v")

    def measure(self, work, seconds, warm_up):
        return _fio(
            work,
            seconds,
            warm_up,
            "--ioengine=rbd",
            "--clientname=admin",
            "--pool=bench",
            "--rbdname=v",
            env={"CEPH_CONF": str(self.ceph.conf)},
        )

    def stop(self):
        self.ceph.stop()


class Library:
    """`cairn volume bench`: the performance of an application that opens a volume in its own process."""

    name = "library"

    def __init__(self, cairn):
        self.cairn = cairn

    def start(self):
        self.cairn.start()
        self.cairn.command("volume", "create", "bench/v", SIZE)

    def measure(self, work, seconds, warm_up):
        confirm = ["--yes-i-really-mean-it"] if work.kind == "write" else []
        report = json.loads(
            self.cairn.command(
                "volume",
                "bench",
                work.kind,
                "bench/v",
                "--op-size",
                work.size,
                "-t",
                work.in_flight,
                "--pattern",
                work.pattern,
                "--duration",
                f"{seconds}s",
                "--warm-up",
                f"{warm_up}s",
                "--format",
                "json",
                *confirm,
            )
        )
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
        self.server = subprocess.Popen(
            [
                Path(self.cairn.executable).with_name("cairn-nbd"),
                "--conf",
                self.cairn.directory / "cairn.conf",
                "--socket",
                self.socket,
            ],
            stderr=subprocess.DEVNULL,
        )
        while not self.socket.exists():
            time.sleep(0.05)

    def measure(self, work, seconds, warm_up):
        return _fio(work, seconds, warm_up, "--ioengine=nbd", f"--uri=nbd+unix:///bench/v?socket={self.socket}")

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
            try:
                side.start()
                side.measure(FILL, 15, 0)
                for work in WORKLOADS:
                    if work.kind == "read":
                        run("sync")
                        Path("/proc/sys/vm/drop_caches").write_text("3")
                    rate = side.measure(work, seconds, 1 if work.kind == "read" else warm_up)
                    results.setdefault(work.title, {}).setdefault(side.name, []).append(rate)
            finally:
                side.stop()
    return results


def show(results):
    print(f"{'workload':<42} {'library':>9} {'NBD':>9} {'rbd':>9}   library / rbd           NBD / library")
    for work in WORKLOADS:
        library, nbd, rbd = (statistics.median(results[work.title][side]) for side in ("library", "nbd", "rbd"))
        ours, hop = library / rbd, nbd / library
        print(
            f"{work.title:<42} {library:>9,.0f} {nbd:>9,.0f} {rbd:>9,.0f}"
            f"   {ours:>5.1f}x (target {work.budget}x: {_met(ours >= work.budget)})   {hop:>4.2f} (target 0.75: {_met(hop >= 0.75)})"
        )


def _met(is_met):
    return "met" if is_met else "MISSED"


def _fio(work, seconds, warm_up, *engine, env=None):
    how = {"random": "rand", "sequential": ""}[work.pattern] + work.kind
    with tempfile.TemporaryDirectory() as directory:  # fio writes files to its working directory.
        output = run(
            "env",
            "-C",
            directory,
            *(f"{name}={value}" for name, value in (env or {}).items()),
            "fio",
            "--name=v",
            *engine,
            f"--rw={how}",
            f"--bs={work.size}",
            f"--iodepth={work.in_flight}",
            f"--size={SIZE}",
            "--time_based",
            f"--runtime={seconds}",
            f"--ramp_time={warm_up}",
            "--output-format=json",
            "--norandommap",
            "--randrepeat=0",
            timeout=seconds + warm_up + 120,
        )
    return json.loads(output[output.index("{") :])["jobs"][0][work.kind]["iops"]
