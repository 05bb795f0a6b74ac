"""Runs the same workloads on several clusters in turn. Each round creates a fresh cluster of each kind, one at a time."""
import shutil
from typing import NamedTuple

K4, K64, M4 = 4 << 10, 64 << 10, 4 << 20
# The data limit per workload. Three object sizes fit on an OSD with space left for cleaning. A Ceph OSD aborts when it is full.
OBJECTS_BYTES = 3 << 30
START, MEMORY = "startup time to healthy, s", "peak OSD memory, MiB"


class Workload(NamedTuple):
    title: str
    kind: str  # "write" (overwrites) or "read".
    size: int
    in_flight: int
    objects: str  # The object name prefix. The objects are written before the first workload that uses them.
    metric: str  # The field of the report to compare.
    degrades: bool = False  # Whether an OSD is stopped first. It stays down for the later workloads.


def new_results(workloads):
    return {title: [] for title in [*(w.title for w in workloads), START, MEMORY]}


def measure(cluster, workloads, fill, seconds, warm_up, results):
    """
    Runs one round on one cluster, and appends each workload's report to results[title].
    fill(cluster, work) writes the objects and returns their number.
    """
    try:
        results[START].append({"s": cluster.start()})
        # Warm up the daemons' caches and the JIT compiler, to measure the steady state.
        cluster.write(K4, 16, 3 * warm_up, "w", OBJECTS_BYTES // K4)
        filled = {}
        for work in workloads:
            if work.objects not in filled:
                filled[work.objects] = fill(cluster, work)
            if work.degrades:
                cluster.degrade()
            if work.kind == "write":
                results[work.title].append(
                    cluster.overwrite(work.size, work.in_flight, seconds, work.objects, filled[work.objects], warm_up)
                )
            else:
                results[work.title].append(cluster.read(work.size, work.in_flight, seconds, work.objects, warm_up))
        cluster.check()
        osds = [mib for daemon, mib in cluster.memory().items() if daemon.startswith("osd")]
        results[MEMORY].append({"mib": max(osds)})
    finally:
        cluster.stop()
        shutil.rmtree(cluster.directory, ignore_errors=True)
