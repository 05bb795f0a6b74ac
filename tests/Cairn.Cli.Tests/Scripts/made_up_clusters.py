"""Runs a script of scripts/bench.d on clusters that are made up, and do each work at once: made_up_clusters.py NAME [ARGUMENTS]."""
import inspect
import runpy
import sys
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[3] / "scripts"
sys.path.insert(0, str(SCRIPTS / "bench.lib"))
import cairn
import ceph
import processes

REPORT = {"ops": 1000, "ops_per_s": 10.0, "mib_per_s": 5.0, "mean_ms": 1.0, "cpu_us_per_op": 50.0, "stall_ms": 9.0}
ANSWERS = {"start": 1.0, "memory": {"osd.0": 100.0}}


def made_up(real):
    """A class that takes the calls of the real one, and no others."""

    class Cluster:
        name = real.name

        def __init__(self, *arguments, **named):
            inspect.signature(real.__init__).bind(self, *arguments, **named)
            self.folder = Path("/nowhere")

        def __getattr__(self, method):
            def call(*arguments, **named):
                inspect.signature(getattr(real, method)).bind(self, *arguments, **named)
                return ANSWERS.get(method, REPORT)

            return call

    return Cluster


cairn.Cairn, ceph.Ceph = made_up(cairn.Cairn), made_up(ceph.Ceph)
ceph.install = lambda: None
processes.run = lambda *_, **__: "built: /nowhere/{cairn,cairn-mon,cairn-osd}\n"
sys.argv = sys.argv[1:]
runpy.run_path(str(SCRIPTS / "bench.d" / sys.argv[0]), run_name="__main__")
