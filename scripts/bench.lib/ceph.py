"""A Ceph cluster on loopback: one monitor, one manager, BlueStore OSDs on files, all settings at their defaults."""
import json
import re
import signal
import socket
import subprocess
import time
import uuid
from contextlib import suppress
from pathlib import Path

from processes import BenchError, children_cpu_seconds, cpu_seconds, install_packages, peak_memory_mib, run
from units import GIB, KIB, MIB

PACKAGES = ["ceph-mon", "ceph-osd", "ceph-mgr", "ceph-common"]
EXECUTABLES = ["ceph-mon", "ceph-osd", "ceph-mgr", "ceph", "rados", "monmaptool", "ceph-authtool"]
PG_COUNT = 64
STOP_TIMEOUT_SECONDS = 10
WAIT_TIMEOUT_SECONDS = 180

# The names of values in the output of rados bench, as regular expressions.
MEAN_LATENCY = r"Average Latency\(s\)"
MAX_LATENCY = r"Max latency\(s\)"


class Ceph:
    """A cluster with the pool 'bench'. The class Cairn has the same methods for the shared workloads."""

    name = "ceph"

    def __init__(self, directory, osds=3, store_bytes=10 * GIB, settings=(), erasure=False):
        self.erasure = erasure
        self.directory = Path(directory)
        self.osds = osds
        self.store_bytes = store_bytes
        self.settings = list(settings)
        self.daemons = {}
        self.conf = self.directory / "ceph.conf"
        self.monmap = self.directory / "monmap"

    def start(self):
        """Creates a cluster with a pool of 64 PGs. Returns the seconds until HEALTH_OK."""
        started = time.monotonic()
        self.directory.mkdir(parents=True)
        self._create_monitor()
        self._create_manager()
        for osd in range(self.osds):
            self._create_osd(osd)
        for osd in range(self.osds):
            self.start_osd(osd)
        self._wait_for(lambda: self.osds_up() == self.osds, "the OSDs to be up")
        self._create_pool()
        self.wait_clean()
        self._wait_for(self.is_healthy, "HEALTH_OK")
        return time.monotonic() - started

    def stop(self):
        """Terminates the daemons, and kills those that do not exit in time."""
        self._signal_and_wait(signal.SIGTERM)
        self._signal_and_wait(signal.SIGKILL)
        self.daemons.clear()

    def start_osd(self, osd, group=None):
        self._launch(f"osd.{osd}", "ceph-osd", "-i", osd, group=group)

    def degrade(self):
        self.daemons["osd.0"].terminate()
        self.daemons["osd.0"].wait()
        self._wait_for(lambda: self.osds_up() < self.osds, "osd.0 to be down")

    def restart_daemon(self, name, group):
        """Restarts an OSD with this group ID. Requires root."""
        self.daemons[name].terminate()
        self.daemons[name].wait()
        osd = int(name.removeprefix("osd."))
        self.start_osd(osd, group)

    def command(self, *arguments, stdin=None):
        return run("ceph", "-c", self.conf, *arguments, stdin=stdin)

    def status(self):
        return json.loads(self.command("status", "--format", "json"))

    def is_healthy(self):
        return self.status()["health"]["status"] == "HEALTH_OK"

    def is_clean(self):
        """Returns whether the pool's PGs exist, and all PGs are active and clean."""
        pg_map = self.status()["pgmap"]
        counts = {state["state_name"]: state["count"] for state in pg_map.get("pgs_by_state", [])}
        total = pg_map["num_pgs"]
        return total >= PG_COUNT and counts.get("active+clean", 0) == total

    def pids(self):
        return {name: process.pid for name, process in self.daemons.items() if process.poll() is None}

    def write(self, size, in_flight, seconds, name, objects, *more_options):
        options = ["-b", size, "--no-cleanup", "--max-objects", objects, *more_options]
        output, cpu_used = self._timed_bench("write", in_flight, seconds, name, *options)
        return _create_report(output, _parse_value(output, "Total writes made"), size, cpu_used)

    def overwrite(self, size, in_flight, seconds, name, objects, warm_up):
        """Overwrites the objects of an earlier write with this name."""
        # rados bench has no warm-up option, so an unmeasured run comes first.
        self.write(size, in_flight, warm_up, name, objects, "--reuse-bench")
        return self.write(size, in_flight, seconds, name, objects, "--reuse-bench")

    def read(self, size, in_flight, seconds, name, warm_up=0):
        """Reads the objects of an earlier write with this name at random. The objects determine the size."""
        if warm_up:
            self._rados_bench("rand", in_flight, warm_up, name)
        output, cpu_used = self._timed_bench("rand", in_flight, seconds, name)
        read_size = _parse_value(output, "(?:Read|Object) size")
        return _create_report(output, _parse_value(output, "Total reads made"), read_size, cpu_used)

    def check(self):
        """Does nothing: Ceph's data integrity is not under test."""

    def stall(self, in_flight, seconds):
        """Runs 4 KiB writes and reports the maximum latency.

        Each object receives 64 writes. With one object per write, thousands would be degraded, and Ceph recovers only a
        few per second on a file, which it treats as a rotational disk.
        """
        size = 4 * KIB
        output = self._rados_bench("write", in_flight, seconds, "stall", "-b", size, "-O", 64 * size)
        return {
            "stall_ms": _parse_value(output, MAX_LATENCY) * 1e3,
            "mean_ms": _parse_value(output, MEAN_LATENCY) * 1e3,
        }

    def wait_for_writes(self):
        """rados bench starts writing within a fraction of a second, and prints nothing to wait for."""
        time.sleep(2)

    def fill(self, size, objects):
        self._rados_bench("write", 16, 600, "fill", "-b", size, "--no-cleanup", "--max-objects", objects)

    def osds_up(self):
        return self.status()["osdmap"]["num_up_osds"]

    def out(self, osd):
        self.command("osd", "out", osd)

    def wait_clean(self):
        self._wait_for(self.is_clean, "all PGs to be clean")

    def memory(self):
        return {name: peak_memory_mib(pid) for name, pid in self.pids().items()}

    def _cpu_seconds(self, pids):
        """Returns the CPU time of these daemons and of all commands that have exited."""
        return sum(cpu_seconds(pid) for pid in pids) + children_cpu_seconds()

    def _timed_bench(self, kind, in_flight, seconds, name, *options):
        """Returns the output of rados bench, and the CPU seconds that it and the daemons have used."""
        pids = self.pids().values()
        cpu_before = self._cpu_seconds(pids)
        output = self._rados_bench(kind, in_flight, seconds, name, *options)
        return output, self._cpu_seconds(pids) - cpu_before

    def _rados_bench(self, kind, in_flight, seconds, name, *options):
        whole_seconds = max(1, round(seconds))
        command = ["rados", "-c", self.conf, "-p", "bench", "bench", whole_seconds, kind]
        return run(*command, "-t", in_flight, "--run-name", name, *options, timeout=seconds + 120)

    def _write_configuration(self, fsid, monitor_address):
        lines = [
            "[global]",
            f"fsid = {fsid}",
            "mon initial members = a",
            f"mon host = {monitor_address}",
            f"keyring = {self.directory}/keyring",
            "public addr = 127.0.0.1",
            "cluster addr = 127.0.0.1",
            f"run dir = {self.directory}",
            f"log file = {self.directory}/$name.log",
            f"admin socket = {self.directory}/$name.asok",
            f"crash dir = {self.directory}",
            "err to stderr = true",
            "ms bind msgr1 = false",
            "osd pool default pg autoscale mode = off",
            "mon allow pool delete = true",
            "auth allow insecure global id reclaim = false",
            "mon data avail warn = 2",
            "mon data avail crit = 1",
            *self.settings,
        ]
        lines += ["[client]", "admin socket =", "log file ="]
        lines += ["[mon]", f"mon data = {self.directory}/mon.$id"]
        lines += ["[mgr]", f"mgr data = {self.directory}/mgr.$id"]
        lines += ["[osd]", f"osd data = {self.directory}/osd.$id", f"keyring = {self.directory}/osd.$id/keyring"]
        for osd in range(self.osds):
            lines += [
                f"[osd.{osd}]",
                f"bluestore block path = {self.directory}/block.{osd}",
                f"bluestore block size = {self.store_bytes}",
                f"crush location = root=default host=h{osd}",
            ]
        self.conf.write_text("\n".join(lines) + "\n")

    def _create_monitor(self):
        """Creates the configuration file, the first keys and the monitor, and starts the monitor."""
        fsid = str(uuid.uuid4())
        address = f"[v2:127.0.0.1:{_find_free_port()}]"
        self._write_configuration(fsid, address)

        keyring = self.directory / "keyring"
        run("ceph-authtool", "--create-keyring", keyring, "--gen-key", "-n", "mon.", "--cap", "mon", "allow *")
        capabilities = ["--cap", "mon", "allow *", "--cap", "osd", "allow *", "--cap", "mgr", "allow *"]
        run("ceph-authtool", keyring, "--gen-key", "-n", "client.admin", *capabilities)

        run("monmaptool", "--create", "--enable-all-features", "--fsid", fsid, "--addv", "a", address, self.monmap)
        (self.directory / "mon.a").mkdir()
        run("ceph-mon", "-c", self.conf, "--mkfs", "-i", "a", "--monmap", self.monmap, "--keyring", keyring)
        self._launch("mon.a", "ceph-mon", "-i", "a")

    def _create_manager(self):
        """Creates the manager, and starts it."""
        directory = self.directory / "mgr.x"
        directory.mkdir()
        key = self.command("auth", "get-or-create", "mgr.x", "mon", "allow profile mgr", "osd", "allow *")
        keyring = directory / "keyring"
        keyring.write_text(key)
        self._launch("mgr.x", "ceph-mgr", "-i", "x", "--keyring", keyring)

    def _create_osd(self, osd):
        """Registers an OSD and formats its store, but does not start it."""
        directory = self.directory / f"osd.{osd}"
        directory.mkdir()
        with open(self.directory / f"block.{osd}", "wb") as block:
            block.truncate(self.store_bytes)

        key = run("ceph-authtool", "--gen-print-key").strip()
        osd_uuid = str(uuid.uuid4())
        secrets = json.dumps({"cephx_secret": key})
        created = self.command("osd", "new", osd_uuid, osd, "-i", "-", stdin=secrets).strip()
        if created != str(osd):
            raise BenchError(f"Ceph created osd.{created} instead of osd.{osd}")
        (directory / "keyring").write_text(f"[osd.{osd}]\n\tkey = {key}\n")
        run("ceph-osd", "-c", self.conf, "-i", osd, "--mkfs", "--osd-uuid", osd_uuid, "--monmap", self.monmap)

    def _create_pool(self):
        if self.erasure:
            self.command("osd", "erasure-code-profile", "set", "bench", "k=4", "m=2")
            self.command("osd", "pool", "create", "bench", PG_COUNT, PG_COUNT, "erasure", "bench")
            self.command("osd", "pool", "set", "bench", "allow_ec_overwrites", "true")
        else:
            self.command("osd", "pool", "create", "bench", PG_COUNT, PG_COUNT, "replicated")
        self.command("osd", "pool", "application", "enable", "bench", "rados")

    def _launch(self, name, *command, group=None):
        """Starts a daemon as a child process, with its output in a file."""
        words = [str(word) for word in [*command, "-c", self.conf, "-f"]]
        with open(self.directory / f"{name}.out", "ab") as output:
            self.daemons[name] = subprocess.Popen(
                words,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                group=group,
            )

    def _signal_and_wait(self, number):
        """Sends a signal to the running daemons, and waits a limited time for them to exit."""
        for process in self.daemons.values():
            if process.poll() is None:
                # A daemon that a benchmark has suspended must continue before it can handle SIGTERM.
                process.send_signal(signal.SIGCONT)
                process.send_signal(number)
        deadline = time.monotonic() + STOP_TIMEOUT_SECONDS
        for process in self.daemons.values():
            with suppress(subprocess.TimeoutExpired):
                process.wait(max(0.1, deadline - time.monotonic()))

    def _wait_for(self, condition, what):
        deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise BenchError(
                    f"Ceph: timed out after {WAIT_TIMEOUT_SECONDS} s waiting for {what}; see {self.directory}"
                )
            time.sleep(0.1)


def _find_free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        _, port = probe.getsockname()
    return port


def _create_report(output, operations, size, cpu_used):
    """Converts the output of rados bench to the figures that the class Cairn also reports."""
    rate = operations / _parse_value(output, "Total time run")
    return {
        "ops": int(operations),
        "ops_per_s": rate,
        "mib_per_s": rate * size / MIB,
        "mean_ms": _parse_value(output, MEAN_LATENCY) * 1e3,
        "cpu_us_per_op": cpu_used * 1e6 / max(1, operations),
    }


def _parse_value(output, key):
    """Extracts a value from the output of rados bench."""
    found = re.search(rf"^{key}:\s*([\d.eE+-]+)", output, re.MULTILINE)
    if found is None:
        raise BenchError(f"rados bench did not print '{key}'")
    return float(found.group(1))


def install():
    install_packages(PACKAGES, EXECUTABLES)
