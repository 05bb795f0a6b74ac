"""Runs a script from scripts/bench.d against fake clusters that finish each workload immediately. Arguments: NAME [ARGUMENTS]."""
import inspect
import itertools
import runpy
import sys
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[3] / "scripts"
sys.path.insert(0, str(SCRIPTS / "bench.lib"))
import cairn
import ceph
import default_path
import processes

REPORT = {
    "ops": 1000,
    "ops_per_s": 10.0,
    "mib_per_s": 5.0,
    "mean_ms": 1.0,
    "cpu_us_per_op": 50.0,
    "cpu_s": 0.05,
    "stall_ms": 9.0,
}
RESULTS = {"start": 1.0, "memory": {"osd.0": 100.0}}
ALLOCATED_BYTES = itertools.count(step=1_000_000)


def fake(real):
    """Returns a fake class that accepts exactly the same calls as the real one."""

    class Cluster:
        name = real.name

        def __init__(self, *arguments, **named):
            inspect.signature(real.__init__).bind(self, *arguments, **named)
            self.directory = Path("/nowhere")

        def __getattr__(self, method):
            def call(*arguments, **named):
                inspect.signature(getattr(real, method)).bind(self, *arguments, **named)
                if method == "allocated_bytes":
                    return next(ALLOCATED_BYTES)
                return RESULTS.get(method, REPORT)

            return call

    return Cluster


cairn.Cairn, ceph.Ceph = fake(cairn.Cairn), fake(ceph.Ceph)
default_path.DefaultPath = fake(default_path.DefaultPath)
ceph.install = lambda: None
processes.run = lambda *_, **__: "built: /nowhere/{cairn,cairn-mon,cairn-osd}\n"
sys.argv = sys.argv[1:]
runpy.run_path(str(SCRIPTS / "bench.d" / sys.argv[0]), run_name="__main__")
