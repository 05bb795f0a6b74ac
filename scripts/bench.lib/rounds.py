"""Runs the same workloads on several clusters in turn. Each round creates a fresh cluster of each kind."""
import shutil
from dataclasses import dataclass

from processes import peak_osd_memory_mib
from units import GIB, KIB

# This limits the data of each workload, so that three object sizes fit on an OSD with space left for cleaning. A Ceph
# OSD aborts when it is full.
OBJECTS_BYTES = 3 * GIB
# These are the titles of the two results that do not belong to a workload.
START = "startup time to healthy, s"
MEMORY = "peak OSD memory, MiB"


@dataclass(frozen=True)
class Workload:
    title: str
    kind: str  # "write" (overwrites) or "read".
    size: int
    in_flight: int
    prefix: str  # The objects with this name prefix are written before the first workload that uses them.
    metric: str  # The field of the report to compare.
    target_ratio: float  # The target for Cairn's figure divided by Ceph's.
    degrades: bool = False  # Whether an OSD is stopped first. It stays down for the later workloads.


def new_results(workloads):
    """Returns an empty list of reports for each title."""
    titles = [workload.title for workload in workloads] + [START, MEMORY]
    return {title: [] for title in titles}


class Round:
    """One round on each cluster. Later clusters write at most as many objects as the first has written."""

    def __init__(self, workloads, seconds, warm_up):
        self.workloads = workloads
        self.seconds = seconds
        self.warm_up = warm_up
        self.object_counts = {}  # The number of objects that have been written with each prefix.

    def measure(self, cluster, results):
        """Starts the cluster, appends each workload's report to results[title], and removes the cluster."""
        try:
            results[START].append({"s": cluster.start()})
            self._warm_up_daemons(cluster)
            self._run_workloads(cluster, results)
            cluster.check()
            results[MEMORY].append({"mib": peak_osd_memory_mib(cluster)})
        finally:
            cluster.stop()
            shutil.rmtree(cluster.directory, ignore_errors=True)

    def _warm_up_daemons(self, cluster):
        """Warms up the daemons' caches and the JIT compiler, so that the workloads measure the steady state."""
        size = 4 * KIB
        cluster.write(size, in_flight=16, seconds=3 * self.warm_up, name="w", objects=OBJECTS_BYTES // size)

    def _run_workloads(self, cluster, results):
        filled_prefixes = set()
        for workload in self.workloads:
            if workload.prefix not in filled_prefixes:
                self._fill(cluster, workload)
                filled_prefixes.add(workload.prefix)
            if workload.degrades:
                cluster.degrade()
            report = self._run_workload(cluster, workload)
            results[workload.title].append(report)

    def _fill(self, cluster, workload):
        """Writes the workload's objects for as long as its warm-up and measurement take, and records their number."""
        limit = self.object_counts.get(workload.prefix, OBJECTS_BYTES // workload.size)
        report = cluster.write(workload.size, workload.in_flight, self.warm_up + self.seconds, workload.prefix, limit)
        self.object_counts[workload.prefix] = min(limit, report["ops"])

    def _run_workload(self, cluster, workload):
        if workload.kind == "read":
            return cluster.read(workload.size, workload.in_flight, self.seconds, workload.prefix, self.warm_up)
        objects = self.object_counts[workload.prefix]
        return cluster.overwrite(
            workload.size, workload.in_flight, self.seconds, workload.prefix, objects, self.warm_up
        )
