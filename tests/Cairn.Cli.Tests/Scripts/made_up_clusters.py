"""Runs a script from scripts/bench.d against fake clusters that finish each workload immediately.

Usage: made_up_clusters.py NAME [ARGUMENTS]
"""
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
import rbd

# A fake method returns its entry in RESULTS. Most methods run a workload, so the default is a workload's report.
REPORT = {
    "ops": 1000,
    "ops_per_s": 10.0,
    "iops": 10.0,
    "mib_per_s": 5.0,
    "mean_ms": 1.0,
    "cpu_us_per_op": 50.0,
    "cpu_s": 0.05,
    "stall_ms": 9.0,
}
RESULTS = {"start": 1.0, "memory": {"osd.0": 100.0}}
ALLOCATED_BYTES = itertools.count(step=1_000_000)


def create_fake_class(real):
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


def skip_installation():
    """Replaces the installation of Ceph."""


def run_fake_command(*_arguments, **_named):
    """Replaces every command. Only the output of scripts/build is ever used."""
    return "built: /nowhere/{cairn,cairn-mon,cairn-osd}\n"


def main():
    cairn.Cairn = create_fake_class(cairn.Cairn)
    ceph.Ceph = create_fake_class(ceph.Ceph)
    default_path.DefaultPath = create_fake_class(default_path.DefaultPath)
    rbd.Rbd = create_fake_class(rbd.Rbd)
    ceph.install = skip_installation
    processes.run = run_fake_command

    # The benchmark sees its own name and arguments.
    sys.argv = sys.argv[1:]
    script = SCRIPTS / "bench.d" / sys.argv[0]
    runpy.run_path(str(script), run_name="__main__")


if __name__ == "__main__":
    main()
