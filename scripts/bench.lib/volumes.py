"""Compares volumes on the default path (fio, cairn-nbd, TLS over TCP) with Ceph's RBD (fio and librbd).

Each system gets a fresh cluster and a volume that has been written once. Ceph does not encrypt by default, so it does
so only for the large transfers, where encryption is most of the cost.
"""
import statistics
import tempfile
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from default_path import DefaultPath, Load
from processes import describe_goal, install_packages, log
from rbd import Rbd
from units import GIB, KIB, MIB

VOLUME_BYTES = 2 * GIB
STORE_BYTES = 24 * GIB  # The total of all OSDs in a cluster.
FILL = Load("write", MIB, 8, VOLUME_BYTES)


@dataclass(frozen=True)
class VolumeWorkload:
    title: str
    load: Load
    goal: float  # The goal for Cairn's rate divided by that of RBD.
    erasure: bool = False
    is_ceph_secure: bool = False


# The reads come first, while the volume is not fragmented.
WORKLOADS = [
    VolumeWorkload("4 KiB read from disk, 16 in flight", Load("randread", 4 * KIB, 16, VOLUME_BYTES), 3),
    VolumeWorkload("4 KiB read from disk, 1 in flight", Load("randread", 4 * KIB, 1, VOLUME_BYTES), 1.5),
    VolumeWorkload(
        "1 MiB read from disk, both encrypting", Load("read", MIB, 4, VOLUME_BYTES), 1.2, is_ceph_secure=True
    ),
    VolumeWorkload("1 MiB write, both encrypting", Load("write", MIB, 4, VOLUME_BYTES), 1.3, is_ceph_secure=True),
    VolumeWorkload("4 KiB write, 16 in flight", Load("randwrite", 4 * KIB, 16, VOLUME_BYTES), 6),
    VolumeWorkload("4 KiB write, 1 in flight", Load("randwrite", 4 * KIB, 1, VOLUME_BYTES), 4.5),
    VolumeWorkload(
        "4+2: 4 KiB sequential write, 16 in flight", Load("write", 4 * KIB, 16, VOLUME_BYTES), 2, erasure=True
    ),
    VolumeWorkload(
        "4+2: 64 KiB sequential write, 16 in flight", Load("write", 64 * KIB, 16, VOLUME_BYTES), 1.5, erasure=True
    ),
]


def compare(bin_dir, options):
    """Runs the clusters in turn. Returns the operations per second of each round, by workload and system."""
    install_packages(["fio", "ceph-common"], ["fio", "rbd"])
    rates = {workload.title: defaultdict(list) for workload in WORKLOADS}
    for number in range(options.rounds):
        log(f"volumes, round {number + 1} of {options.rounds}")
        for erasure in (False, True):
            _compare_pool_type(bin_dir, erasure, options, rates)
    return rates


def print_table(rates):
    print(f"{'volumes on the default path, operations per second':<52} {'Cairn':>9} {'Ceph':>9} {'ratio':>6}  goal")
    for workload in WORKLOADS:
        ours = statistics.median(rates[workload.title][DefaultPath.name])
        theirs = statistics.median(rates[workload.title][Rbd.name])
        ratio = ours / theirs
        print(
            f"{workload.title:<52} {ours:>9,.0f} {theirs:>9,.0f} {ratio:>6.2f}  {describe_goal(ratio, workload.goal)}"
        )


def _compare_pool_type(bin_dir, erasure, options, rates):
    workloads = [workload for workload in WORKLOADS if workload.erasure == erasure]
    sizes = {"volume_bytes": VOLUME_BYTES, "store_bytes": STORE_BYTES}
    with tempfile.TemporaryDirectory(prefix="cairn-vs-rbd-", dir=options.dir) as directory:
        _measure_side(DefaultPath(bin_dir, Path(directory, "cairn"), erasure, **sizes), workloads, options, rates)

    for is_secure in (True, False):
        selected = [workload for workload in workloads if workload.is_ceph_secure == is_secure]
        if not selected:
            continue
        with tempfile.TemporaryDirectory(prefix="cairn-vs-rbd-", dir=options.dir) as directory:
            _measure_side(Rbd(Path(directory, "ceph"), erasure, is_secure, **sizes), selected, options, rates)


def _measure_side(side, workloads, options, rates):
    """Runs workloads on one system, and appends each rate to rates[title][side.name]."""
    try:
        side.start()
        side.run_once(FILL)
        for workload in workloads:
            log(f"  {side.name}: {workload.title}")
            rates[workload.title][side.name].append(_measure(side, workload.load, options))
    finally:
        side.stop()


def _measure(side, load, options):
    """Returns the operations per second."""
    runtime = f"--runtime={round(options.seconds * 1000)}ms"
    if load.is_write:
        return side.run_once(load, runtime, "--time_based", f"--ramp_time={options.warm_up}")["iops"]

    # No block is read twice, so that all of them come from the disk.
    side.empty_caches()
    return side.run_once(load, runtime)["iops"]
