"""The body of 'scripts/soak backups'. Arguments: SEED KEPT IMAGE_MIB

It runs in a directory that has a development cluster. While fio writes to four volumes, the backup service copies them
to two S3 servers, and the service, the servers and the OSDs are killed at random. In the end, every backup must equal
the snapshot that it was taken from.
"""

import hashlib
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path

VOLUMES = [f"vms/v{number}" for number in range(4)]
VOLUME_SIZE = 136 << 20
OSD_COUNT = 4
BACKUP_INTERVAL_SECONDS = 10
POLL_SECONDS = 0.3
KILLS_MAX = 500
DAMAGED_OFFSET = 40

CONF = os.environ["CAIRN_CONF"]
ACCESS_KEY = os.environ["AWS_ACCESS_KEY_ID"]
SECRET_KEY = os.environ["AWS_SECRET_ACCESS_KEY"]
HOST = os.environ["AWS_ENDPOINT_URL"].removeprefix("http://").rsplit(":", 1)[0]
MINIO_ADDRESS = f"{HOST}:9000"
GATEWAY_ADDRESS = f"{HOST}:7490"


@dataclass(frozen=True)
class Target:
    """A bucket that receives backups. The key options make the backups encrypted."""

    name: str
    url: str
    key_options: list


TARGETS = [
    Target("minio", f"http://{MINIO_ADDRESS}/backups", key_options=["--key-file", "key"]),
    Target("cairn", f"http://{GATEWAY_ADDRESS}/backups", key_options=[]),
]


def fio_command():
    """Returns the command that reads and writes all volumes until it is killed."""
    command = ["fio", "--ioengine=nbd", "--rw=randrw", "--bsrange=4k-128k", "--rate=512k"]
    command += ["--time_based", "--runtime=1d", "--thread"]
    for volume in VOLUMES:
        command += [f"--name={volume}", f"--uri=nbd+unix:///{volume}?socket=nbd.sock"]
    return command


COMMANDS = {
    "minio": ["minio", "server", "--quiet", "--address", MINIO_ADDRESS, "minio"],
    "cairn": ["cairn-s3", "--conf", CONF, "--no-access-log", "--http", GATEWAY_ADDRESS],
    "service": ["cairn-backup", "--conf", CONF, "--concurrency", "4"],
    "nbd": ["cairn-nbd", "--conf", CONF, "--socket", "nbd.sock"],
    "fio": fio_command(),
}


def cairn(*arguments):
    """Runs a command that must succeed, and returns its output."""
    return subprocess.run(["cairn", *arguments], stdout=subprocess.PIPE, check=True).stdout


def cairn_succeeds(*arguments):
    """Runs a command that may fail, and returns whether it has succeeded."""
    return subprocess.run(["cairn", *arguments], capture_output=True, check=False).returncode == 0


def query(*arguments):
    """Runs a command, and returns its parsed JSON output."""
    return json.loads(cairn(*arguments, "--format", "json"))


def digest(*arguments):
    """Runs a command, and returns a hash of its output, or None if it fails."""
    with subprocess.Popen(["cairn", *arguments], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        result = hashlib.file_digest(process.stdout, "sha256").digest()
    return result if process.returncode == 0 else None


def s3_request(url, *options):
    """Sends a signed request, retrying while the server starts, and returns the body of the response."""
    retries = ["--retry", "60", "--retry-delay", "1", "--retry-all-errors"]
    signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{ACCESS_KEY}:{SECRET_KEY}"]
    command = ["curl", "-fsS", *retries, *signature, "-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD", *options, url]
    return subprocess.run(command, check=True, capture_output=True).stdout


def read_log(name):
    """Returns everything that the processes with this name have printed."""
    return Path(f"{name}.log").read_text()


def list_backups(target):
    """Returns the complete backups in a target."""
    return [backup for backup in query("backup", "ls", target.name) if backup["is_complete"]]


class Processes:
    """Starts and kills the programs in COMMANDS. Any other name is that of a daemon of the development cluster."""

    def __init__(self):
        self.running = {}

    def start(self, name):
        if name not in COMMANDS:
            cairn("dev", "start", name, "--dir", "cluster")
            return

        with open(f"{name}.log", "a") as log:
            self.running[name] = subprocess.Popen(COMMANDS[name], stdout=log, stderr=subprocess.STDOUT)

    def kill(self, name):
        if name not in COMMANDS:
            cairn("dev", "kill", name, "--dir", "cluster")
            return

        process = self.running.pop(name)
        assert process.poll() is None, f"{name} has exited by itself:\n{read_log(name)[-2000:]}"
        process.kill()
        process.wait()

    def kill_all(self):
        for process in self.running.values():
            process.kill()


class SnapshotKeeper:
    """Clones each snapshot of the volumes. The service does not remove a snapshot that has a clone."""

    def __init__(self):
        # This maps the name of a snapshot to its clone.
        self.clones = {}
        self.stopping = threading.Event()

    def start(self):
        for volume in VOLUMES:
            threading.Thread(target=self.watch, args=[volume], daemon=True).start()

    def stop(self):
        self.stopping.set()

    def watch(self, volume):
        """Clones the new snapshots of one volume until the keeper is stopped."""
        while not self.stopping.wait(POLL_SECONDS):
            for snapshot in query("volume", "snapshot", "ls", volume):
                self.keep(volume, snapshot["name"])

    def keep(self, volume, name):
        """Clones a snapshot. That fails if the service has removed it in the meantime."""
        if name in self.clones:
            return

        clone = f"copies/{name}"
        if cairn_succeeds("volume", "clone", f"{volume}@{name}", clone):
            self.clones[name] = clone

    def has_newest_backups(self):
        """Returns whether the snapshot of the last backup in each target has been cloned."""
        for target in TARGETS:
            backups = list_backups(target)
            if backups and backups[-1]["snapshot"] not in self.clones:
                return False
        return True


def configure_minio():
    """Gives MinIO the credentials that the cluster's gateway has."""
    os.environ.update(
        MINIO_CI_CD="1",
        MINIO_UPDATE="off",
        MINIO_BROWSER="off",
        MINIO_ROOT_USER=ACCESS_KEY,
        MINIO_ROOT_PASSWORD=SECRET_KEY,
    )


def write_random_text(path, size, rng):
    """Writes hexadecimal digits, which can be compressed by about half."""
    Path(path).write_text(rng.randbytes(size // 2).hex())


def create_volumes():
    """Creates the volumes from the file 'image', and the pool for the clones of their snapshots."""
    cairn("pool", "create", "vms")
    cairn("pool", "create", "copies")
    for volume in VOLUMES:
        cairn("volume", "import", "image", volume, "--size", str(VOLUME_SIZE))


def create_policies(kept):
    """Creates each target's bucket, and a policy that backs up all volumes to it."""
    schedule = f"{BACKUP_INTERVAL_SECONDS}s={kept}"
    for target in TARGETS:
        s3_request(target.url, "-X", "PUT")
        cairn("backup", "target", "add", target.name, target.url, "--duty-cycle", "50", *target.key_options)
        cairn("backup", "policy", "add", target.name, target.name, schedule, "--from", "vms")
    cairn("backup", "setup")


def count_fewest_backups():
    """Returns how many backups the service has completed of the volume that has had the fewest."""
    log = read_log("service")
    return min(log.count(f"backed up {volume} ") for volume in VOLUMES)


def inject_faults(processes, kept, rng):
    """Kills and restarts processes until so many backups have been taken that some must have expired."""
    kills = 0
    while count_fewest_backups() < len(TARGETS) * (kept + 5):
        # Backups start at multiples of the interval, so most kills are timed to hit them.
        until_next_backup = BACKUP_INTERVAL_SECONDS - time.time() % BACKUP_INTERVAL_SECONDS
        time.sleep(until_next_backup + rng.uniform(0.3, 2.5))

        candidates = ["service", "minio", "cairn", f"osd.{rng.randrange(OSD_COUNT)}"]
        victims = rng.sample(candidates, rng.randint(1, 2))
        for name in victims:
            processes.kill(name)
        for name in victims:
            processes.start(name)
        kills += len(victims)
        assert kills < KILLS_MAX, "the backups make no progress"

    resumed = read_log("service").count("resumed=True")
    print(f"{kills} kills; {resumed} backups were resumed")


def has_succeeded_since(status, since):
    """Returns whether a row of 'cairn backup status' shows a success since an ISO 8601 time, and no error."""
    last_success = status["last_success"] or ""
    return not status["error"] and last_success >= since


def wait_for_clean_round():
    """Waits for one more round of backups, which completes those that were interrupted."""
    since = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
    while not all(has_succeeded_since(status, since) for status in query("backup", "status")):
        time.sleep(POLL_SECONDS)


def check_retention(target, backups, kept):
    """Checks that about as many backups are left as the policy keeps, although more were taken."""
    assert len(backups) >= len(VOLUMES) * kept - 2, f"{target.name} has only {len(backups)} backups"
    highest_number = max(backup["id"].split("-")[1] for backup in backups)
    assert highest_number > f"{kept:08}", "too few backups were taken for any to expire"
    assert len(backups) <= len(VOLUMES) * (kept + 2), "none expired"


def check_restore(target, backup, clone):
    """Restores a backup without the cluster's help, and compares it with the clone of its snapshot."""
    expected = digest("volume", "export", clone, "-")
    assert expected is not None, f"cannot export {clone}"
    location = [target.url, "--conf", "/nonexistent", *target.key_options]
    restored = digest("backup", "restore", *location, backup["id"], "--file", "-")
    assert restored == expected, f"{backup} differs"


def find_first_pack(target, backup):
    """Returns the URL of the first pack that a backup has written."""
    chain, name = backup["id"].split("-", 1)
    listing = s3_request(f"{target.url}?list-type=2&prefix=data%2F{chain}%2F{name}%2F").decode()
    key = listing.split("<Key>")[1].split("<")[0]
    return f"{target.url}/{key}"


def put_object(url, content):
    Path("object").write_bytes(content)
    s3_request(url, "-T", "object")


def count_accepting_commands(target, backup):
    """Verifies and restores a backup, and returns how many of these two commands succeed."""
    is_verified = cairn_succeeds("backup", "verify", target.name, backup["id"])
    is_restored = digest("backup", "restore", target.name, backup["id"], "--file", "-") is not None
    return [is_verified, is_restored].count(True)


def check_damage(target, backup):
    """Checks that a flipped bit and a missing object make both verifying and restoring fail."""
    url = find_first_pack(target, backup)
    original = s3_request(url)

    damaged = bytearray(original)
    damaged[DAMAGED_OFFSET] ^= 1
    put_object(url, damaged)
    assert count_accepting_commands(target, backup) == 0, f"{url}: a flipped bit was not detected"

    s3_request(url, "-X", "DELETE")
    assert count_accepting_commands(target, backup) == 0, f"{url}: a missing object was not detected"

    put_object(url, original)
    assert count_accepting_commands(target, backup) == 2, f"{url}: the repaired backup was rejected"


def check_target(target, kept, clones):
    """Checks all backups in a target against the clones of their snapshots."""
    backups = list_backups(target)
    check_retention(target, backups, kept)
    ids = [backup["id"] for backup in backups]
    cairn("backup", "verify", target.name, *ids)
    for backup in backups:
        check_restore(target, backup, clones[backup["snapshot"]])
    check_damage(target, backups[-1])
    print(f"{target.name}: {len(backups)} backups equal their snapshots; a flipped bit and a missing object were found")


def run(processes, kept, rng):
    """Runs the test. The files 'image' and 'key' must exist."""
    create_volumes()
    for name in "minio", "cairn", "nbd":
        processes.start(name)
    create_policies(kept)

    keeper = SnapshotKeeper()
    keeper.start()
    processes.start("fio")
    processes.start("service")
    inject_faults(processes, kept, rng)
    wait_for_clean_round()

    processes.kill("service")
    processes.kill("fio")
    while not keeper.has_newest_backups():
        time.sleep(POLL_SECONDS)
    keeper.stop()

    for target in TARGETS:
        check_target(target, kept, keeper.clones)


def exit_on_signal(_number, _frame):
    """Raises SystemExit, so that the child processes are killed."""
    sys.exit(1)


def main():
    seed = int(sys.argv[1])
    kept = int(sys.argv[2])
    image_size = int(sys.argv[3]) << 20
    print(f"seed {seed}")
    rng = random.Random(seed)
    write_random_text("image", image_size, rng)
    write_random_text("key", 32, rng)
    configure_minio()

    signal.signal(signal.SIGTERM, exit_on_signal)
    processes = Processes()
    try:
        run(processes, kept, rng)
    finally:
        processes.kill_all()


if __name__ == "__main__":
    main()
