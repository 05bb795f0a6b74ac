"""The machines of 'scripts/soak hosts procedures', and what can physically happen to them. hosts.sh runs them."""

import json
import os
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parent.parent
DISK_BYTES = 2 << 30
LUKS_HEADER_BYTES = 16 << 20
POLL_SECONDS = 0.1

# This is only a limit against hangs.
HANG_SECONDS = 120


class Failure(Exception):
    """The cluster, or a guide, did not do what it promises."""


def wait_until(what, condition):
    """Polls until the function returns true."""
    deadline = time.monotonic() + HANG_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {what}")
        time.sleep(POLL_SECONDS)


def on_each(hosts, action):
    """Calls a function for all hosts at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(action, hosts))


def run_locally(*command):
    """Runs a command that must succeed outside the hosts, and returns its output."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class Site:
    """A network with hosts, whose files are in one directory. Its log has every command that was run on them."""

    def __init__(self, directory, packages, layer=""):
        self.directory = directory
        self.layer = layer
        self.prefix = "10.77.0"
        self.hosts = []
        directory.mkdir()
        (directory / "packages").symlink_to(packages)
        self.call("hosts_setup", directory)

    def call(self, function, *arguments):
        """Calls a function of hosts.sh."""
        script = 'set -eu; . "$0/lib.sh"; . "$0/soak.lib/hosts.sh"; "$@"'
        command = ["bash", "-c", script, SCRIPTS, function, *map(str, arguments)]
        settings = {"HOSTS": str(self.directory), "HOSTS_NET": f"cairn{os.getpid()}", "HOSTS_LAYER": str(self.layer)}
        subprocess.run(command, check=True, env=os.environ | settings)

    def log(self, text):
        with open(self.directory / "commands.log", "a") as log:
            log.write(f"{time.strftime('%T')} {text.rstrip()}\n")

    def add_host(self, disk_count):
        """Creates a host that is switched off."""
        host = Host(self, len(self.hosts) + 1, disk_count)
        self.hosts.append(host)
        return host

    def change_network(self, prefix):
        """Moves all hosts to the network PREFIX.0/24."""
        self.prefix = prefix
        for host in self.hosts:
            self.call("host_set_network", host.number, prefix)

    def close(self):
        """Stops the hosts, and deletes everything except for their logs and system disks."""
        for host in self.hosts:
            host.save_journal()
        self.call("hosts_teardown")
        for image in self.directory.glob("*/*.img"):
            image.unlink()


@dataclass(frozen=True)
class Disk:
    """A file with two loop devices. The second omits the LUKS header, and is used by the stub of cryptsetup."""

    image: Path
    device: str
    data_device: str

    def fail(self):
        """Makes all reads and writes fail."""
        self.resize(0)

    def replace(self):
        """Puts a blank disk in its place."""
        self.resize(0)
        self.resize(DISK_BYTES)

    def resize(self, size):
        os.truncate(self.image, size)
        for device in (self.device, self.data_device):
            run_locally("losetup", "--set-capacity", device)
            run_locally("blockdev", "--flushbufs", device)


class Host:
    """A container with its own systemd. It has the disk /dev/sdb, and possibly /dev/sdc."""

    def __init__(self, site, number, disk_count):
        self.site = site
        self.number = number
        self.name = f"host{number}"
        self.directory = site.directory / str(number)
        self.init_pid = None
        site.call("host_create", number, DISK_BYTES)
        site.call("host_set_network", number, site.prefix)

        # The keys are the paths that the disks have on the host.
        self.disks = {"/dev/sdb": self.create_disk("b")}
        if disk_count == 2:
            self.disks["/dev/sdc"] = self.create_disk("c")

    @property
    def address(self):
        return f"{self.site.prefix}.1{self.number}"

    def create_disk(self, letter):
        image = self.directory / f"{letter}.img"
        image.touch()
        os.truncate(image, DISK_BYTES)
        device = self.attach(f"loop.{letter}", image, offset=0)
        data_device = self.attach(f"loop.{letter}-data", image, offset=LUKS_HEADER_BYTES)
        return Disk(image, device, data_device)

    def attach(self, record_name, image, offset):
        """Returns a loop device, and creates it unless hosts.sh has. That script detaches all recorded devices."""
        record = self.directory / record_name
        if not record.exists():
            device = run_locally("losetup", "--find", "--show", f"--offset={offset}", image)
            record.write_text(device)
            shutil.chown(device, group="disk")
            os.chmod(device, 0o660)
        return record.read_text().strip()

    def boot(self):
        self.site.log(f"{self.name} boots")
        options = []
        for path, disk in self.disks.items():
            options.append(f"--bind={disk.data_device}:/dev/data/{Path(path).name}")
        if "/dev/sdc" in self.disks:
            options.append(f"--bind={self.disks['/dev/sdc'].device}:/dev/sdc")
        self.site.call("host_boot", self.number, *options)

        nspawn_pid = (self.directory / "nspawn.pid").read_text().strip()
        self.init_pid = run_locally("pgrep", "--oldest", "--parent", nspawn_pid)

    def power_off(self):
        self.site.log(f"{self.name} loses power")
        self.site.call("host_power_off", self.number)
        self.init_pid = None

    def erase_system(self):
        """Gives a host that is switched off a new system disk, on which the package is installed."""
        self.save_journal()
        self.site.call("host_erase_system", self.number)

    def swap_disks(self):
        """Exchanges the names of the two disks of a host that is switched off."""
        first, second = self.disks.values()
        self.disks = {"/dev/sdb": second, "/dev/sdc": first}
        (self.directory / "loop.b").write_text(second.device)
        (self.directory / "loop.c").write_text(first.device)

    def save_journal(self):
        with open(self.directory / "journal.log", "a") as log:
            command = ["journalctl", "--no-pager", "--directory", self.directory / "up/var/log/journal"]
            subprocess.run(command, stdout=log, stderr=subprocess.STDOUT)

    def file(self, path):
        """Returns the path at which a file of the running host is reached from outside."""
        return Path(f"/proc/{self.init_pid}/root{path}")

    def start(self, command):
        """Starts a shell command in a process group of its own."""
        self.site.log(f"{self.name}$ {command}")
        enter = ["nsenter", "--target", self.init_pid, "--mount", "--uts", "--ipc", "--net", "--pid", "--wdns=/root"]
        environment = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin", "HOME": "/root", "TERM": "dumb"}
        return subprocess.Popen(
            [*enter, "bash", "-eo", "pipefail", "-c", command],
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )

    def kill(self, process):
        """Kills a command with its children, unless it has ended."""
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        output, errors = process.communicate()
        self.site.log(f"{self.name}: exit status {process.returncode}\n{(output + errors).decode(errors='replace')}")

    def capture(self, command):
        """Runs a shell command that must succeed, and returns its output as bytes."""
        process = self.start(command)
        try:
            output, errors = process.communicate(timeout=HANG_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill(process)
            raise Failure(f"{self.name}: timed out: {command}") from None

        if process.returncode != 0:
            raise Failure(f"{self.name}: failed: {command}\n{(output[-4000:] + errors).decode(errors='replace')}")
        if errors:
            self.site.log(f"{self.name}: {errors.decode()}")
        return output

    def run(self, command):
        """Runs a shell command that must succeed, and logs and returns its output."""
        output = self.capture(command).decode()
        if output:
            self.site.log(f"{self.name}: {output}")
        return output

    def query(self, command):
        """Runs a cairn command that changes nothing, and returns its result."""
        return json.loads(self.capture(f"{command} --format json"))

    def find_osds(self):
        """Returns the path of each OSD's disk, by the ID of the OSD."""
        disks = json.loads(self.capture("cairn-osd disks --json"))
        return {disk["osd"]: disk["path"] for disk in disks if disk.get("role") == "data"}


def create_layer(directory, packages):
    """Installs the package and the stubs on one host, and returns the files that this has added to the base image."""
    site = Site(directory, packages)
    try:
        host = site.add_host(disk_count=1)
        host.boot()
        host.run("apt install /packages/cairn_*.deb")
        shutil.copytree(SCRIPTS / "soak.lib/procedures-stubs", host.file("/usr/local/sbin"), dirs_exist_ok=True)
        host.power_off()
    finally:
        site.close()

    layer = host.directory / "up"
    shutil.rmtree(layer / "var/log/journal")
    return layer
