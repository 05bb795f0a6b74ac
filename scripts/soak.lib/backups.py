"""The body of scripts/soak backups. It runs in a directory that has a development cluster. Arguments: SEED KEPT IMAGE_MIB"""
import hashlib, json, os, random, signal, subprocess, sys, threading, time

VOLUMES = [f"vms/v{i}" for i in range(4)]
SIZE = 136 << 20
KEPT = int(sys.argv[2])
IMAGE_SIZE = int(sys.argv[3]) << 20
rng = random.Random(int(sys.argv[1]))
host = os.environ["AWS_ENDPOINT_URL"].rsplit(":", 1)[0]
TARGETS = {"minio": f"{host}:9000/backups", "cairn": f"{host}:7490/backups"}
COMMANDS = {
    "minio": ["minio", "server", "--quiet", "--address", f"{host[7:]}:9000", "minio"],
    "cairn": ["cairn-s3", "--conf", os.environ["CAIRN_CONF"], "--no-access-log", "--http", f"{host[7:]}:7490"],
    "service": ["cairn-backup", "--conf", os.environ["CAIRN_CONF"], "--concurrency", "4"],
    "nbd": ["cairn-nbd", "--conf", os.environ["CAIRN_CONF"], "--socket", "nbd.sock"],
    "fio": ["fio", "--ioengine=nbd", "--rw=randrw", "--bsrange=4k-128k", "--rate=512k", "--time_based", "--runtime=1d", "--thread",
            *(option for v in VOLUMES for option in (f"--name={v}", f"--uri=nbd+unix:///{v}?socket=nbd.sock"))],
}
os.environ.update(
    MINIO_CI_CD="1", MINIO_UPDATE="off", MINIO_BROWSER="off",
    MINIO_ROOT_USER=os.environ["AWS_ACCESS_KEY_ID"], MINIO_ROOT_PASSWORD=os.environ["AWS_SECRET_ACCESS_KEY"])
processes, snapshots, stopping = {}, {}, threading.Event()


def start(name):
    processes[name] = subprocess.Popen(COMMANDS[name], stdout=open(f"{name}.log", "a"), stderr=subprocess.STDOUT)


def kill(name):
    process = processes.pop(name)
    assert process.poll() is None, f"{name} has exited by itself:\n{open(f'{name}.log').read()[-2000:]}"
    process.kill()
    process.wait()


def cairn(*arguments, check=True):
    return subprocess.run(["cairn", *arguments], stdout=subprocess.PIPE, stderr=None if check else subprocess.DEVNULL, check=check)


def query(*arguments):
    return json.loads(cairn(*arguments, "--format", "json").stdout)


def s3(url, *options):
    return subprocess.run(
        ["curl", "-fsS", "--retry", "60", "--retry-delay", "1", "--retry-all-errors", "--aws-sigv4", "aws:amz:us-east-1:s3",
         "-u", f"{os.environ['AWS_ACCESS_KEY_ID']}:{os.environ['AWS_SECRET_ACCESS_KEY']}", "-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD",
         *options, url], check=True, capture_output=True).stdout


def digest(*arguments):
    with subprocess.Popen(["cairn", *arguments], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        result = hashlib.file_digest(process.stdout, "sha256").digest()
    return result if process.returncode == 0 else None


def record_snapshots(volume):
    """A clone keeps each snapshot until the end. The service then leaves it alone."""
    while not stopping.wait(0.3):
        for name in [s["name"] for s in query("volume", "snapshot", "ls", volume) if s["name"] not in snapshots]:
            if cairn("volume", "clone", f"{volume}@{name}", f"copies/{name}", check=False).returncode == 0:
                snapshots[name] = f"copies/{name}"


def list_backups(target):
    return [backup for backup in query("backup", "ls", target) if backup["is_complete"]]


def inject_faults():
    kills = 0
    while min(open("service.log").read().count(f"backed up {v} ") for v in VOLUMES) < 2 * (KEPT + 5):
        # Backups start every ten seconds, so most kills are timed to hit them.
        time.sleep(10 - time.time() % 10 + rng.uniform(0.3, 2.5))
        victims = rng.sample(["service", "minio", "cairn", f"osd.{rng.randrange(4)}"], rng.randint(1, 2))
        for name in victims:
            kill(name) if name in COMMANDS else cairn("dev", "kill", name, "--dir", "cluster")
        for name in victims:
            start(name) if name in COMMANDS else cairn("dev", "start", name, "--dir", "cluster")
        kills += len(victims)
        assert kills < 500, "the backups make no progress"
    print(f"{kills} kills; {open('service.log').read().count('resumed=True')} backups were resumed")


def check_damage(target, backup):
    """Damages the first pack that the newest backup wrote."""
    chain, name = backup["id"].split("-", 1)
    listing = s3(f"{TARGETS[target]}?list-type=2&prefix=data%2F{chain}%2F{name}%2F").decode()
    url = f"{TARGETS[target]}/{listing.split('<Key>')[1].split('<')[0]}"
    original = s3(url)
    for content in (original[:40] + bytes([original[40] ^ 1]) + original[41:], None, original):
        with open("object", "wb") as file:
            file.write(content or b"")
        s3(url, *(["-T", "object"] if content else ["-X", "DELETE"]))
        is_verified = cairn("backup", "verify", target, backup["id"], check=False).returncode == 0
        is_restored = digest("backup", "restore", target, backup["id"], "--file", "-") is not None
        assert is_verified == is_restored == (content == original), f"{url}: verified {is_verified}, restored {is_restored}"


def main():
    print(f"seed {sys.argv[1]}")
    for file, size in ("image", IMAGE_SIZE), ("key", 32):
        with open(file, "w") as output:
            output.write(rng.randbytes(size // 2).hex())
    cairn("pool", "create", "vms")
    cairn("pool", "create", "copies")
    for volume in VOLUMES:
        cairn("volume", "import", "image", volume, "--size", str(SIZE))
    for name in "minio", "cairn", "nbd":
        start(name)
    for target, url in TARGETS.items():
        s3(url, "-X", "PUT")
        cairn("backup", "target", "add", target, url, "--duty-cycle", "50", *(["--key-file", "key"] if target == "minio" else []))
        cairn("backup", "policy", "add", target, target, f"10s={KEPT}", "--from", "vms")
    cairn("backup", "setup")
    recorders = [threading.Thread(target=record_snapshots, args=[volume], daemon=True) for volume in VOLUMES]
    [recorder.start() for recorder in recorders]
    start("fio")
    start("service")
    inject_faults()

    # One more round without faults completes what was interrupted.
    since = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
    while any(s["error"] or (s["last_success"] or "") < since for s in query("backup", "status")):
        time.sleep(0.3)
    kill("service")
    kill("fio")
    while any(b["snapshot"] not in snapshots for target in TARGETS for b in list_backups(target)[-1:]):
        time.sleep(0.3)
    stopping.set()
    for target, url in TARGETS.items():
        backups = list_backups(target)
        assert len(backups) >= len(VOLUMES) * KEPT - 2, f"{target} has only {len(backups)} backups"
        assert max(b["id"].split("-")[1] for b in backups) > f"{KEPT:08}" and len(backups) <= len(VOLUMES) * (KEPT + 2), "none expired"
        cairn("backup", "verify", target, *(b["id"] for b in backups))
        for backup in backups:
            location = [url, "--conf", "/nonexistent", *(["--key-file", "key"] if target == "minio" else [])]
            expected = digest("volume", "export", snapshots[backup["snapshot"]], "-")
            assert expected and expected == digest("backup", "restore", *location, backup["id"], "--file", "-"), f"{backup} differs"
        check_damage(target, backups[-1])
        print(f"{target}: {len(backups)} backups equal their snapshots; a flipped bit and a missing object were found")


signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
try:
    main()
finally:
    for running in processes.values():
        running.kill()
