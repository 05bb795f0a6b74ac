"""A Cairn cluster on loopback, with one monitor by default and OSDs that store their data in directories."""
import json
import os
import shutil
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from processes import BenchError, peak_memory_mib, run

WORKLOAD_START_TIMEOUT_SECONDS = 60


class Cairn:
    """A development cluster with the pool 'bench'. The class Ceph has the same methods for the shared workloads."""

    name = "cairn"

    def __init__(self, bin_dir, directory, osds=3, monitors=1, settings=(), erasure=False):
        self.erasure = erasure
        self.stopped_osds = 0
        self.executable = str(Path(bin_dir) / "cairn")
        self.directory = Path(directory)
        self.osds = osds
        self.monitors = monitors
        self.settings = list(settings)

    def start(self):
        """Creates a cluster with a pool of 64 PGs. Returns the seconds until all PGs are clean."""
        started = time.monotonic()
        options = ["--no-web", "--dir", self.directory, "--mons", self.monitors, "--osds", self.osds]
        for setting in self.settings:
            options += ["--set", setting]
        run(self.executable, "dev", "up", *options)
        layout = ["--erasure", "4+2"] if self.erasure else ["--size", min(3, self.osds)]
        self.command("pool", "create", "bench", *layout, "--pg-num", "64")
        self.command("wait", "clean")
        return time.monotonic() - started

    def stop(self):
        if (self.directory / "dev.json").exists():
            run(self.executable, "dev", "down", "--dir", self.directory, "--purge")

    def command(self, *arguments, timeout=300, group=None):
        """Runs a cairn command on this cluster, and returns its output."""
        environment = dict(os.environ, CAIRN_CONF=str(self.directory / "cairn.conf"))
        return run(self.executable, *arguments, env=environment, timeout=timeout, group=group)

    def query(self, *arguments, timeout=300):
        """Runs a cairn command on this cluster, and returns its parsed JSON output."""
        return json.loads(self.command(*arguments, "--format", "json", timeout=timeout))

    def pids(self):
        """Returns the process ID of each running daemon, by the daemon's name."""
        state = json.loads((self.directory / "dev.json").read_text())
        return {daemon["name"]: daemon["pid"] for daemon in state["daemons"] if daemon["pid"]}

    def write(self, size, in_flight, seconds, name, objects, warm_up=0):
        """Writes up to `objects` new objects, then starts again at the first."""
        options = ["--size", size, "--objects", objects, "--keep", "--name", name]
        return self._bench("write", options, in_flight, seconds, warm_up)

    def overwrite(self, size, in_flight, seconds, name, objects, warm_up):
        """Overwrites the objects of an earlier write with this name, starting at the first."""
        return self.write(size, in_flight, seconds, name, objects, warm_up)

    def read(self, size, in_flight, seconds, name, warm_up=0):
        """Reads the objects of an earlier write with this name at random. The objects determine the size."""
        return self._bench("read", ["--name", name, "--pattern", "random"], in_flight, seconds, warm_up)

    def check(self):
        """Verifies all data on all OSDs with a deep scrub, which fails if any replica is wrong."""
        if self.stopped_osds:
            self.start_osd(0)
            self.wait_clean()
        self.command("scrub", "--deep")

    def degrade(self):
        """Stops osd.0, which stays down until check() is called."""
        self.command("dev", "stop", "osd.0", "--dir", self.directory)
        self.stopped_osds = 1

    def stall(self, in_flight, seconds):
        """Runs 4 KiB writes and reports the longest interval in which none completed."""
        options = ["--size", "4KiB", "--objects", "1000", "--name", "stall"]
        report = self._run_bench("write", options, in_flight, seconds)
        if report["errors"]:
            raise BenchError(f"{report['errors']} writes failed: {report.get('first_error')}")
        return {
            "stall_ms": max(report["longest_stall_ms"], report["max_ms"]),
            "mean_ms": report["mean_ms"],
            "p99_ms": report["p99_ms"],
        }

    def wait_for_writes(self):
        """Waits until stall() has started writing. Each run removes its objects afterwards."""
        deadline = time.monotonic() + WORKLOAD_START_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            try:
                self.command("stat", "-p", "bench", "stall.0")
                return
            except BenchError:
                time.sleep(0.1)
        raise BenchError("timed out waiting for the workload to start")

    def fill(self, size, objects, name="fill"):
        """Writes each of the objects once."""
        options = ["--size", size, "--objects", objects, "--duration", "0s", "--name", name, "--keep"]
        self.command("bench", "write", "-p", "bench", *options)

    def osds_up(self):
        return self.query("status")["osds"]["up"]

    def leader(self, exclude=None):
        """Returns the name of the monitors' leader, or None if there is none or it is the excluded monitor."""
        try:
            leader = self.query("mon", "stat", timeout=5).get("leader")
        except BenchError:
            return None
        if not leader:
            return None
        name = f"mon.{leader}"
        if name == exclude:
            return None
        return name

    def start_osd(self, osd):
        self.start_daemon(f"osd.{osd}")

    def start_daemon(self, name, group=None):
        self.command("dev", "start", name, "--dir", self.directory, group=group)

    def restart_daemon(self, name, group):
        """Restarts the daemon with this group ID. Requires root."""
        self.command("dev", "stop", name, "--dir", self.directory)
        self.start_daemon(name, group)

    def out(self, osd):
        self.command("osd", "out", osd)

    def wait_clean(self):
        self.command("wait", "clean")

    def memory(self):
        """Returns the peak memory of each daemon in MiB, by the daemon's name."""
        return {name: peak_memory_mib(pid) for name, pid in self.pids().items()}

    def _bench(self, kind, options, in_flight, seconds, warm_up):
        """Runs a workload, checks that its report is complete, and returns the figures that are compared."""
        report = self._run_bench(kind, [*options, "--warm-up", f"{warm_up}s"], in_flight, seconds)
        if report["errors"]:
            raise BenchError(f"cairn bench {kind}: {report['errors']} operations failed: {report.get('first_error')}")
        daemons = self.osds - self.stopped_osds + self.monitors
        clients = 1
        if len(report["processes"]) != daemons + clients:
            raise BenchError(f"cairn bench {kind}: some processes did not report their resource usage")
        return {
            "ops": report["ops"],
            "ops_per_s": report["ops_per_second"],
            "mib_per_s": report["mib_per_second"],
            "mean_ms": report["mean_ms"],
            "p50_ms": report["p50_ms"],
            "p99_ms": report["p99_ms"],
            "cpu_us_per_op": report["cpu_us_per_op"],
            "stall_ms": report["longest_stall_ms"],
        }

    def _run_bench(self, kind, options, in_flight, seconds):
        return self.query("bench", kind, "-p", "bench", "-t", in_flight, "--duration", f"{seconds}s", *options)


@contextmanager
def temporary_cluster(bin_dir, benchmark, parent=None, **options):
    """Starts a cluster in a new directory under the parent, and removes both afterward. Cairn takes the options."""
    directory = Path(tempfile.mkdtemp(prefix=f"cairn-{benchmark}-", dir=parent))
    cluster = Cairn(bin_dir, directory / "cairn", **options)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()
        shutil.rmtree(directory, ignore_errors=True)
