"""The same work on clusters in turn: each round makes a fresh one of each kind, and stops it before the next begins."""
import shutil
from typing import NamedTuple

K4, K64, M4 = 4 << 10, 64 << 10, 4 << 20
# What a work may leave: three sizes fit an OSD, and leave room for its cleaning. An OSD of Ceph that fills up aborts.
OBJECTS_BYTES = 3 << 30
START, MEMORY = "from nothing to healthy, s", "OSD memory after this, MiB"


class Work(NamedTuple):
    title: str
    kind: str  # write: what is measured are overwrites. Or read. Or cold: random reads of 4 KiB within objects that no cache has.
    size: int
    in_flight: int
    objects: str  # Their name. The first work of a name has them written beforehand.
    figure: str  # Of the report: what counts.


def new_results(works):
    return {title: [] for title in [*(w.title for w in works), START, MEMORY]}


def measure(cluster, works, fill, seconds, warm_up, results):
    """
    One round with one cluster: fills results[title] with what each work brought. fill(cluster, work) writes the objects, and says how many.
    """
    try:
        results[START].append({"s": cluster.start()})
        # Daemons fill caches, and .NET compiles what runs often while it runs: what counts is how both go on, not how they begin.
        cluster.write(K4, 16, 3 * warm_up, "w", OBJECTS_BYTES // K4)
        filled = {}
        for work in works:
            if work.objects not in filled:
                filled[work.objects] = fill(cluster, work)
            if work.kind == "write":
                results[work.title].append(
                    cluster.overwrite(work.size, work.in_flight, seconds, work.objects, filled[work.objects], warm_up))
            elif work.kind == "cold":
                results[work.title].append(cluster.read_from_disk(K4, work.in_flight, seconds, work.objects))
            else:
                results[work.title].append(cluster.read(work.size, work.in_flight, seconds, work.objects, warm_up))
        cluster.check()
        osds = [mib for daemon, mib in cluster.memory().items() if daemon.startswith("osd")]
        results[MEMORY].append({"mib": max(osds)})
    finally:
        cluster.stop()
        shutil.rmtree(cluster.folder, ignore_errors=True)
