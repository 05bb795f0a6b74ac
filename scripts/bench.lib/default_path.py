"""A volume on the path that an installed host uses: fio, cairn-nbd, and TLS over TCP to the OSDs."""
import ctypes
import os
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import protobuf_fields
from cairn import Cairn
from processes import BenchError, parse_fio_job, run
from units import GIB, MIB

VOLUME_BYTES = 256 * MIB
STORE_BYTES = 6 * GIB  # The total of all OSDs in a cluster.
SERVER_TIMEOUT_SECONDS = 120
FIO_TIMEOUT_SECONDS = 1800

# A gRPC message starts with a compression flag and its length, so five zeros are an empty request.
GRPC_HEADER_BYTES = 5
USAGE_FIELD = 7  # OsdStatusReply.usage in admin.proto.
ALLOCATED_BYTES_FIELD = 4  # ProcessUsage.allocated_bytes in stats.proto.


@dataclass(frozen=True)
class Load:
    """The operations that fio sends to the volume."""

    pattern: str  # A value of fio's --rw option.
    size: int
    in_flight: int
    span: int = VOLUME_BYTES  # The load uses this many bytes at the start of the volume.

    @property
    def is_write(self):
        return self.pattern.endswith("write")


def run_fio(directory, load, options, variables=()):
    """Runs fio, and returns the part of its report for the load's direction. The variables have the form NAME=VALUE."""
    # fio writes files to its working directory.
    command = ["env", "-C", directory, *variables, "fio", "--name=v"]
    command += [f"--rw={load.pattern}", f"--bs={load.size}", f"--iodepth={load.in_flight}", f"--size={load.span}"]
    command += ["--randrepeat=0", "--output-format=json"]
    output = run(*command, *options, timeout=FIO_TIMEOUT_SECONDS)
    return parse_fio_job(output)["write" if load.is_write else "read"]


class DefaultPath:
    """A cluster with one volume, and the NBD server through which fio uses it."""

    name = "cairn"

    def __init__(self, bin_dir, directory, erasure, volume_bytes=VOLUME_BYTES, store_bytes=STORE_BYTES):
        osds = 6 if erasure else 3
        settings = [
            "ms_mode=secure",
            "ms_local_sockets=false",
            f"osd_store_size={store_bytes // osds}",
            "balancer_interval=1h",
        ]
        self.cluster = Cairn(bin_dir, directory, osds=osds, settings=settings, erasure=erasure)
        self.directory = self.cluster.directory
        self.socket = self.directory / "nbd.sock"
        self.volume_bytes = volume_bytes
        self.server = None

    def start(self):
        """Creates the cluster and its volume, which is empty."""
        self.cluster.start()
        self.cluster.command("volume", "create", "bench/v", self.volume_bytes)
        self._start_server()

    def stop(self):
        if self.server:
            self.server.kill()
            self.server.wait()
        self.cluster.stop()

    def run_once(self, load, *options):
        """Reads or writes each block of the load's span once, and returns fio's report."""
        engine = ["--ioengine=nbd", f"--uri=nbd+unix:///bench/v?socket={self.socket}"]
        return run_fio(self.directory, load, [*engine, *options])

    def run_for(self, load, seconds):
        """Returns the number of operations, their rate, and the CPU time that the daemons used meanwhile."""
        cpu_before = self._cpu_seconds()
        report = self.run_once(load, "--time_based", f"--runtime={round(seconds * 1000)}ms")
        cpu_used = self._cpu_seconds() - cpu_before
        return {"ops": report["total_ios"], "ops_per_s": report["iops"], "cpu_s": cpu_used}

    def empty_caches(self):
        """Restarts the OSDs, and drops their stores from the page cache meanwhile."""
        osds = [f"osd.{number}" for number in range(self.cluster.osds)]
        self.cluster.command("dev", "stop", *osds, "--dir", self.directory)
        for osd in osds:
            with open(self.directory / osd / "block", "rb") as store:
                os.posix_fadvise(store.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.cluster.command("dev", "start", *osds, "--dir", self.directory)
        self.cluster.wait_clean()

    def allocated_bytes(self):
        """Returns the bytes that all OSDs have allocated on the managed heap since they started."""
        total = 0
        for osd in self.cluster.query("osd", "dump")["osds"]:
            status = self._osd_status(osd["admin_address"])
            usage = protobuf_fields.find(status, USAGE_FIELD)
            total += protobuf_fields.find(usage, ALLOCATED_BYTES_FIELD)
        return total

    def memory(self):
        return self.cluster.memory()

    def check(self):
        self.cluster.check()

    def _start_server(self):
        """Starts cairn-nbd, and waits until it has created its socket."""
        executable = Path(self.cluster.executable).with_name("cairn-nbd")
        log_path = self.directory / "nbd.log"
        with open(log_path, "w") as log:
            command = [executable, "--conf", self.directory / "cairn.conf", "--socket", self.socket]
            self.server = subprocess.Popen(command, stdout=log, stderr=log)
        deadline = time.monotonic() + SERVER_TIMEOUT_SECONDS
        while not self.socket.exists():
            if self.server.poll() is not None or time.monotonic() > deadline:
                raise BenchError(f"{executable} did not start: {log_path.read_text()}")
            time.sleep(0.05)

    def _cpu_seconds(self):
        """Returns the CPU time that the NBD server and the cluster's daemons have used."""
        pids = [self.server.pid, *self.cluster.pids().values()]
        return sum(_exact_cpu_seconds(pid) for pid in pids)

    def _osd_status(self, address):
        """Returns an encoded OsdStatusReply. This calls the OSD directly, because no command prints its counters."""
        tls = self.directory / "tls"
        # The OSD's certificate does not name its loopback address, so curl cannot verify it.
        command = ["curl", "--silent", "--show-error", "--http2", "--insecure", "--noproxy", "*", "--max-time", "60"]
        command += ["--cert", tls / "client.admin.crt", "--key", tls / "client.admin.key"]
        command += ["--header", "content-type: application/grpc", "--data-binary", "@-"]
        command.append(f"https://{address}/cairn.admin.OsdAdmin/OsdStatus")
        done = subprocess.run(command, input=bytes(GRPC_HEADER_BYTES), capture_output=True)
        if done.returncode != 0:
            raise BenchError(f"cannot read the status of the OSD at {address}: {done.stderr.decode().strip()}")
        return done.stdout[GRPC_HEADER_BYTES:]


def _exact_cpu_seconds(pid):
    """Reads the process's CPU clock. The 10 ms steps of /proc would hide a difference of a few percent."""
    clock = ctypes.c_int()
    error = ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock))
    if error != 0:
        raise BenchError(f"the daemon with the process ID {pid} has exited")
    return time.clock_gettime(clock.value)
