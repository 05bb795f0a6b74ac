"""A volume on the path that an installed host uses: fio, cairn-nbd, and TLS over TCP to the OSDs."""
import ctypes
import json
import os
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

from cairn import Cairn
from processes import BenchError, run

VOLUME_BYTES = 256 << 20
STORE_BYTES = 6 << 30  # The total of all OSDs in a cluster.
SERVER_TIMEOUT_S = 120

# A gRPC message starts with a compression flag and its length, so five zeros are an empty request.
GRPC_HEADER_BYTES = 5
USAGE_FIELD = 7  # OsdStatusReply.usage in admin.proto.
ALLOCATED_BYTES_FIELD = 4  # ProcessUsage.allocated_bytes in stats.proto.


class Load(NamedTuple):
    pattern: str  # A value of fio's --rw option.
    size: int
    in_flight: int
    span: int = VOLUME_BYTES  # The load uses this many bytes at the start of the volume.


class DefaultPath:
    name = "cairn"

    def __init__(self, bin_dir, directory, erasure):
        osds = 6 if erasure else 3
        settings = [
            "ms_mode=secure",
            "ms_local_sockets=false",
            f"osd_store_size={STORE_BYTES // osds}",
            "balancer_interval=1h",
        ]
        self.cluster = Cairn(bin_dir, directory, osds=osds, settings=settings, erasure=erasure)
        self.directory = self.cluster.directory
        self.socket = self.directory / "nbd.sock"
        self.server = None
        self.admin_addresses = []

    def start(self):
        """Creates the cluster and fills its volume. Afterward, no cache has any of the data."""
        self.cluster.start()
        self.cluster.command("volume", "create", "bench/v", VOLUME_BYTES)
        self._start_server()
        self.run_once(Load("write", 1 << 20, 4))
        self._empty_caches()
        osd_map = json.loads(self.cluster.command("osd", "dump", "--format", "json"))
        self.admin_addresses = [osd["admin_address"] for osd in osd_map["osds"]]

    def stop(self):
        if self.server:
            self.server.kill()
            self.server.wait()
        self.cluster.stop()

    def run_once(self, load):
        """Reads or writes each block of the load's span once."""
        self._fio(load)

    def run_for(self, load, seconds):
        """Returns the number of operations, their rate, and the CPU time that the daemons used meanwhile."""
        cpu_before = self._cpu_seconds()
        report = self._fio(load, "--time_based", f"--runtime={round(seconds * 1000)}ms", seconds=seconds)
        return {"ops": report["total_ios"], "ops_per_s": report["iops"], "cpu_s": self._cpu_seconds() - cpu_before}

    def allocated_bytes(self):
        """Returns the bytes that all OSDs have allocated on the managed heap since they started."""
        statuses = [self._osd_status(address) for address in self.admin_addresses]
        return sum(_field(_field(status, USAGE_FIELD), ALLOCATED_BYTES_FIELD) for status in statuses)

    def memory(self):
        return self.cluster.memory()

    def check(self):
        self.cluster.check()

    def _start_server(self):
        executable = Path(self.cluster.executable).with_name("cairn-nbd")
        log_path = self.directory / "nbd.log"
        with open(log_path, "w") as log:
            command = [executable, "--conf", self.directory / "cairn.conf", "--socket", self.socket]
            self.server = subprocess.Popen(command, stdout=log, stderr=log)
        deadline = time.monotonic() + SERVER_TIMEOUT_S
        while not self.socket.exists():
            if self.server.poll() is not None or time.monotonic() > deadline:
                raise BenchError(f"{executable} did not start: {log_path.read_text()}")
            time.sleep(0.05)

    def _empty_caches(self):
        osds = [f"osd.{number}" for number in range(self.cluster.osds)]
        self.cluster.command("dev", "stop", *osds, "--dir", self.directory)
        for osd in osds:
            with open(self.directory / osd / "block", "rb") as store:
                os.posix_fadvise(store.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.cluster.command("dev", "start", *osds, "--dir", self.directory)
        self.cluster.wait_clean()

    def _fio(self, load, *options, seconds=0):
        # fio writes files to its working directory.
        output = run(
            "env",
            "-C",
            self.directory,
            "fio",
            "--name=v",
            "--ioengine=nbd",
            f"--uri=nbd+unix:///bench/v?socket={self.socket}",
            f"--rw={load.pattern}",
            f"--bs={load.size}",
            f"--iodepth={load.in_flight}",
            f"--size={load.span}",
            "--randrepeat=0",
            "--output-format=json",
            *options,
            timeout=seconds + 300,
        )
        job = json.loads(output[output.index("{") :])["jobs"][0]
        return job[load.pattern.removeprefix("rand")]

    def _cpu_seconds(self):
        return sum(_exact_cpu_seconds(pid) for pid in [self.server.pid, *self.cluster.pids().values()])

    def _osd_status(self, address):
        """Calls the OSD directly, because no command prints its counters. Its certificate does not name its loopback address."""
        tls = self.directory / "tls"
        command = [
            "curl",
            "--silent",
            "--show-error",
            "--http2",
            "--insecure",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "--cert",
            tls / "client.admin.crt",
            "--key",
            tls / "client.admin.key",
            "--header",
            "content-type: application/grpc",
            "--data-binary",
            "@-",
            f"https://{address}/cairn.admin.OsdAdmin/OsdStatus",
        ]
        done = subprocess.run(command, input=bytes(GRPC_HEADER_BYTES), capture_output=True)
        if done.returncode != 0:
            raise BenchError(f"cannot read the status of the OSD at {address}: {done.stderr.decode().strip()}")
        return done.stdout[GRPC_HEADER_BYTES:]


def _exact_cpu_seconds(pid):
    """Reads the process's CPU clock. The times in /proc have steps of 10 ms, which would hide a difference of a few percent."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise BenchError(f"the daemon with the process ID {pid} has exited")
    return time.clock_gettime(clock.value)


def _field(message, number):
    """Returns a field of an encoded Protobuf message: an integer for a varint, and otherwise its bytes."""
    varint, length_delimited = 0, 2
    fixed_sizes = {1: 8, 5: 4}
    rest = iter(message)
    while tag := _varint(rest):
        wire_type = tag & 7
        if wire_type == varint:
            value = _varint(rest)
        else:
            size = _varint(rest) if wire_type == length_delimited else fixed_sizes[wire_type]
            value = bytes(next(rest) for _ in range(size))
        if tag >> 3 == number:
            return value
    raise BenchError(f"the status of an OSD has no field {number}")


def _varint(rest):
    """Returns 0 at the end of the message."""
    value = 0
    for index, byte in enumerate(rest):
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            break
    return value
