"""A Cairn cluster on loopback, with one monitor by default and OSDs that store their data in directories."""
import json
import os
import time
from pathlib import Path

from processes import BenchError, memory_mib, run


class Cairn:
    name = "cairn"

    def __init__(self, bin_dir, directory, osds=3, monitors=1, settings=(), erasure=False):
        self.erasure = erasure
        self.stopped = 0
        self.executable = str(Path(bin_dir) / "cairn")
        self.directory = Path(directory)
        self.osds = osds
        self.monitors = monitors
        self.settings = list(settings)

    def start(self):
        """Creates a cluster with a pool of 64 PGs. Returns the seconds until all PGs are clean."""
        started = time.monotonic()
        sets = [part for setting in self.settings for part in ("--set", setting)]
        run(
            self.executable,
            "dev",
            "up",
            "--no-web",
            "--dir",
            self.directory,
            "--mons",
            self.monitors,
            "--osds",
            self.osds,
            *sets,
        )
        layout = ["--erasure", "4+2"] if self.erasure else ["--size", min(3, self.osds)]
        self.command("pool", "create", "bench", *layout, "--pg-num", "64")
        self.command("wait", "clean")
        return time.monotonic() - started

    def stop(self):
        if (self.directory / "dev.json").exists():
            run(self.executable, "dev", "down", "--dir", self.directory, "--purge")

    def command(self, *arguments, timeout=300, group=None):
        env = dict(os.environ, CAIRN_CONF=str(self.directory / "cairn.conf"))
        return run(self.executable, *arguments, env=env, timeout=timeout, group=group)

    def pids(self):
        daemons = json.loads((self.directory / "dev.json").read_text())["daemons"]
        return {d["name"]: d["pid"] for d in daemons if d["pid"]}

    def write(self, size, in_flight, seconds, name, objects, warm_up=0):
        """Writes up to `objects` new objects, then starts again at the first."""
        return self._bench(
            "write",
            "--size",
            size,
            "--objects",
            objects,
            "--keep",
            "--name",
            name,
            in_flight=in_flight,
            seconds=seconds,
            warm_up=warm_up,
        )

    def overwrite(self, size, in_flight, seconds, name, objects, warm_up):
        """Overwrites the objects of an earlier write with this name, starting at the first."""
        return self.write(size, in_flight, seconds, name, objects, warm_up)

    def read(self, size, in_flight, seconds, name, warm_up=0):
        return self._bench(
            "read", "--name", name, "--pattern", "random", in_flight=in_flight, seconds=seconds, warm_up=warm_up
        )

    def check(self):
        """Verifies all data on all OSDs with a deep scrub, which fails if any replica is wrong."""
        if self.stopped:
            self.start_osd(0)
            self.wait_clean()
        self.command("scrub", "--deep")

    def degrade(self):
        self.command("dev", "stop", "osd.0", "--dir", self.directory)
        self.stopped = 1

    def stall(self, in_flight, seconds):
        """Runs 4 KiB writes and reports the longest interval in which none completed."""
        report = json.loads(
            self._run_bench(
                "write", "--size", "4KiB", "--objects", "1000", "--name", "stall", in_flight=in_flight, seconds=seconds
            )
        )
        if report["errors"]:
            raise BenchError(f"{report['errors']} writes failed: {report.get('first_error')}")
        return {
            "stall_ms": max(report["longest_stall_ms"], report["max_ms"]),
            "mean_ms": report["mean_ms"],
            "p99_ms": report["p99_ms"],
        }

    def wait_for_writes(self):
        """Waits until stall() has started writing. Each run removes its objects afterwards."""
        end = time.monotonic() + 60
        while time.monotonic() < end:
            try:
                self.command("stat", "-p", "bench", "stall.0")
                return
            except BenchError:
                time.sleep(0.1)
        raise BenchError("timed out waiting for the workload to start")

    def fill(self, size, objects, name="fill"):
        self.command(
            "bench",
            "write",
            "-p",
            "bench",
            "--size",
            size,
            "--objects",
            objects,
            "--duration",
            "0s",
            "--name",
            name,
            "--keep",
        )

    def osds_up(self):
        return json.loads(self.command("status", "--format", "json"))["osds"]["up"]

    def leader(self, exclude=None):
        """Returns the leader as seen by the other monitors, or None if there is none."""
        try:
            leader = json.loads(self.command("mon", "stat", "--format", "json", timeout=5)).get("leader")
        except BenchError:
            return None
        name = f"mon.{leader}" if leader else None
        return None if name == exclude else name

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
        return {name: memory_mib(pid) for name, pid in self.pids().items()}

    def _bench(self, work, *arguments, in_flight, seconds, warm_up):
        report = json.loads(
            self._run_bench(work, *arguments, "--warm-up", f"{warm_up}s", in_flight=in_flight, seconds=seconds)
        )
        if report["errors"]:
            raise BenchError(f"cairn bench {work}: {report['errors']} operations failed: {report.get('first_error')}")
        if len(report["processes"]) != self.osds - self.stopped + self.monitors + 1:
            raise BenchError(f"cairn bench {work}: some processes did not report their resource usage")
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

    def _run_bench(self, work, *arguments, in_flight, seconds):
        return self.command(
            "bench", work, "-p", "bench", "-t", in_flight, "--duration", f"{seconds}s", *arguments, "--format", "json"
        )
