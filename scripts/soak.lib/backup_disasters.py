"""The part 'disasters' of 'scripts/soak backups'. Arguments: SEED VOLUMES GUIDE

A cluster with volumes, a group and buckets is backed up to a locked MinIO bucket, and is then destroyed and recovered by the
guide. An intruder uses all credentials of the recovered cluster against the bucket and a standby, and a third cluster is
recovered. After each recovery, every byte must match, and the next backups must be incremental.
"""

import datetime
import hashlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import boto3
import botocore.exceptions

BUCKET = "backups"
ROOT_KEY = ("root", "root-secret-key")
TARGET_KEY = ("cluster", "cluster-secret-key")
GROUP = ["vms/web-0", "vms/web-1", "archive/web-2"]
S3_BUCKETS = ["plain", "versioned", "locked", "multipart", "empty"]
POLL_SECONDS = 0.5
MIB = 1 << 20

processes = []


def run(*command, check=True, environment=None):
    """Runs a command, and returns its result with the output as text."""
    result = subprocess.run(command, capture_output=True, text=True, check=False, env=environment)
    assert result.returncode == 0 or not check, f"{' '.join(command)}:\n{result.stdout}{result.stderr}"
    return result


def start(log, *command):
    """Starts a process that is killed at the end of the test at the latest."""
    with open(log, "a") as output:
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)
    processes.append(process)
    return process


def stop(process):
    process.kill()
    process.wait()


def wait_until(condition):
    while not condition():
        time.sleep(POLL_SECONDS)


def connect(endpoint, key):
    return boto3.client(
        "s3", endpoint_url=endpoint, aws_access_key_id=key[0], aws_secret_access_key=key[1], region_name="us-east-1"
    )


def list_versions(client, bucket, prefix=""):
    """Returns the versions and the delete markers in a bucket."""
    pages = client.get_paginator("list_object_versions").paginate(Bucket=bucket, Prefix=prefix)
    return [entry for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])]


class Cluster:
    """A development cluster in the directory of its name."""

    def __init__(self, name, osds=3):
        self.name = name
        self.conf = str(Path(name, "cairn.conf").resolve())
        self.service = None
        self.gateway = None
        size = f"osd_pool_default_size={min(osds, 2)}"
        options = ["--no-web", "--mons", "1", "--osds", str(osds), "--set", "osd_store_size=2GiB", "--set", size]
        run("cairn", "dev", "up", "--dir", name, *options)
        self.host = re.search(r"127\.\d+\.\d+\.\d+", Path(self.conf).read_text()).group()

    def cairn(self, *arguments, check=True):
        return run("cairn", "--conf", self.conf, *arguments, check=check)

    def query(self, *arguments):
        return json.loads(self.cairn(*arguments, "--format", "json").stdout)

    def digest(self, volume):
        command = ["cairn", "--conf", self.conf, "volume", "export", volume, "-"]
        return hashlib.sha256(subprocess.run(command, capture_output=True, check=True).stdout).hexdigest()

    def list_volumes(self):
        return [volume for pool in ("vms", "archive") for volume in self.query("volume", "ls", pool)]

    def start_gateway(self, key):
        """Starts an S3 gateway, and returns a client once it is ready."""
        self.cairn("s3", "setup")
        address = f"{self.host}:7490"
        self.gateway = start(
            f"{self.name}-s3.log", "cairn-s3", "--conf", self.conf, "--no-access-log", "--http", address
        )
        wait_until(lambda: run("curl", "-s", f"http://{address}/", check=False).returncode == 0)
        return connect(f"http://{address}", key)

    def run_service(self, rows):
        """Runs the backup service until so many rows of the status are ok, and returns its log."""
        self.cairn("backup", "setup")
        log = Path(f"{self.name}-service.log")
        log.write_text("")
        self.service = start(log, "cairn-backup", "--conf", self.conf, "--concurrency", "4", "--hook-dir", "hooks")

        def is_protected():
            statuses = self.query("backup", "status")
            problems = [status for status in statuses if status["state"] not in ("ok", "pending")]
            assert not problems, problems
            return sum(status["state"] == "ok" for status in statuses) == rows

        wait_until(is_protected)
        return log.read_text()

    def destroy(self):
        for process in filter(None, [self.service, self.gateway]):
            stop(process)
        run("cairn", "dev", "kill", "all", "--dir", self.name)
        shutil.rmtree(self.name)


def start_minio(host, guide):
    """Starts MinIO with a bucket and credentials as the guide describes them, and returns its URL."""
    endpoint = f"http://{host}:9000"
    os.environ.update(MINIO_CI_CD="1", MINIO_UPDATE="off", MINIO_BROWSER="off", MC_CONFIG_DIR="mc")
    os.environ.update(MINIO_ROOT_USER=ROOT_KEY[0], MINIO_ROOT_PASSWORD=ROOT_KEY[1])
    os.environ.update(MC_HOST_offsite=f"http://{':'.join(ROOT_KEY)}@{host}:9000")
    os.environ.update(AWS_ACCESS_KEY_ID=TARGET_KEY[0], AWS_SECRET_ACCESS_KEY=TARGET_KEY[1])
    start("minio-locked.log", "minio", "server", "--quiet", "--address", f"{host}:9000", "minio-locked")
    wait_until(lambda: run("mc", "ls", "offsite", check=False).returncode == 0)

    text = guide.replace("BUCKET", BUCKET)
    for command in re.findall(r"^mc .*", text, flags=re.MULTILINE):
        run(*command.split())

    Path("policy.json").write_text(re.search(r"```json\n(.*?)```", text, flags=re.DOTALL).group(1))
    run("mc", "admin", "user", "add", "offsite", *TARGET_KEY)
    run("mc", "admin", "policy", "create", "offsite", "backups", "policy.json")
    run("mc", "admin", "policy", "attach", "offsite", "backups", "--user", TARGET_KEY[0])
    return endpoint


def create_volumes(cluster, count, rng):
    """Creates volumes in a replicated and an erasure-coded pool. The first has several segments."""
    cluster.cairn("pool", "create", "vms")
    cluster.cairn("pool", "create", "archive", "--erasure", "2+1")
    singles = [f"{rng.choice(['vms', 'archive'])}/v{number}" for number in range(count)]
    for position, volume in enumerate(singles + GROUP):
        size = 70 * MIB if position == 0 else 4096 * rng.randint(1, 512)
        Path("image").write_bytes(rng.randbytes(size))
        cluster.cairn("volume", "import", "--raw", "image", volume)

    for volume in GROUP:
        cluster.cairn("volume", "set", volume, "label", "vm=web")


def fill_buckets(client, rng):
    """Writes objects with metadata and tags, versions, delete markers, locks and a multipart upload."""
    for key in range(40):
        body = rng.randbytes(rng.choice([0, 100, 5000, 300_000]))
        client.put_object(
            Bucket="plain", Key=f"a b/{key}", Body=body, Metadata={"n": str(key)}, Tagging=f"t={rng.random()}"
        )

    for _ in range(60):
        key = f"k{rng.randrange(15)}"
        if rng.random() < 0.2:
            client.delete_object(Bucket="versioned", Key=key)
        else:
            client.put_object(Bucket="versioned", Key=key, Body=rng.randbytes(9000), ContentType="text/plain")

    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=3)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until, "ObjectLockLegalHoldStatus": "ON"}
    client.put_object(Bucket="locked", Key="evidence", Body=rng.randbytes(7000), **lock)

    Path("object").write_bytes(rng.randbytes(20 * MIB))
    client.upload_file("object", "multipart", "large")


def create_buckets(cluster, rng):
    """Returns a user's key, and a client with that key."""
    cluster.cairn("s3", "setup")
    user = cluster.query("s3", "user", "create", "alice")
    key = (user["access_key"], user["secret_key"])

    client = cluster.start_gateway(key)
    for bucket in S3_BUCKETS:
        client.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "locked")
    client.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    fill_buckets(client, rng)
    return key, client


def describe_version(client, bucket, entry):
    """Returns everything that a client can see of a version or a delete marker."""
    description = dict(entry)
    if "ETag" in entry:
        address = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
        description.update(client.get_object(**address))
        description["Body"] = hashlib.sha256(description["Body"].read()).hexdigest()
        description["Tags"] = client.get_object_tagging(**address)["TagSet"]
        del description["ResponseMetadata"]
    return description


def describe(cluster, client):
    """Returns the state that a recovery must bring back."""
    state = {
        "policies": [policy for policy in cluster.query("backup", "policy", "ls") if policy["target"] == "offsite"]
    }
    for pool in cluster.query("pool", "ls"):
        state[pool["name"]] = (pool["type"], pool["size"], pool["data_shards"])

    for volume in cluster.list_volumes():
        path = f"{volume['pool']}/{volume['name']}"
        state[path] = (volume["size"], volume["serial"], volume["labels"], cluster.digest(path))

    for bucket in S3_BUCKETS:
        state[f"s3://{bucket}"] = [describe_version(client, bucket, entry) for entry in list_versions(client, bucket)]
    return state


def change_and_back_up(cluster, client, rng):
    """Changes the group and the buckets, and makes an incremental backup of each."""
    fill_buckets(client, rng)
    for volume in GROUP:
        cluster.cairn("volume", "resize", volume, "+1M")

    for sources in [GROUP] + [[f"s3://{bucket}"] for bucket in S3_BUCKETS]:
        results = cluster.query("backup", "create", "offsite", *sources)
        assert not any(result["is_full"] for result in results), results


def recover(cluster, location, key, expected):
    """Recovers a cluster by the guide, with a kill in between, and compares it. Returns an S3 client."""
    command = ["backup", "recover", location, "--key-file", "key", "--trust-target"]
    planned = cluster.query(*command, "--dry-run")
    assert not cluster.query("pool", "ls"), "the dry run has created a pool"

    killed = start(f"{cluster.name}-recover.log", "cairn", "--conf", cluster.conf, *command)
    wait_until(
        lambda: cluster.cairn("volume", "ls", "vms", check=False).stdout.count("\n") > 2 or killed.poll() is not None
    )
    stop(killed)

    steps = cluster.query(*command)
    assert [step["name"] for step in steps] == [step["name"] for step in planned], steps

    client = cluster.start_gateway(key)
    found = describe(cluster, client)
    differences = {
        name: (expected.get(name), found.get(name))
        for name in expected | found
        if expected.get(name) != found.get(name)
    }
    assert not differences, differences

    log = cluster.run_service(rows=len(cluster.list_volumes()) + len(S3_BUCKETS))
    assert "full=True" not in log, log
    resumed = sum(step["state"] == "exists" for step in steps)
    print(
        f"{cluster.name}: {len(steps)} steps, {resumed} before the kill; all bytes match; {log.count('full=False')} increments"
    )
    return client


def check_locks_are_extended(cluster, endpoint, location):
    """Raises the retention, which makes a pass due without waiting for days, and checks the locks of the oldest data."""
    run("mc", "retention", "set", "--default", "compliance", "45d", f"offsite/{BUCKET}")
    cluster.cairn("backup", "target", "add", "offsite", location, "--key-file", "key", "--replace")

    root = connect(endpoint, ROOT_KEY)
    oldest = min(list_versions(root, BUCKET, "prefix/data/"), key=lambda entry: entry["LastModified"])
    wanted = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=44)
    wait_until(
        lambda: root.get_object_retention(Bucket=BUCKET, Key=oldest["Key"])["Retention"]["RetainUntilDate"] > wanted
    )
    print("the service has extended the lock of the oldest data")


def add_standby(cluster, standby):
    """Mirrors the group as the guide describes, and returns the configuration file with the key for that."""
    conf = str(Path("mirror-key", "mirror.conf").resolve())
    profile = "profile volumes pool=standby"
    standby.cairn("pool", "create", "standby")
    standby.cairn(
        "auth", "add", "client.mirror", "mon", f"{profile}, profile volumes-backup pool=standby", "osd", profile
    )
    token = standby.cairn("auth", "token", "client.mirror", "--keep-old").stdout
    subprocess.run(
        ["cairn", "auth", "join", "--conf", conf, "-"], input=token, text=True, capture_output=True, check=True
    )

    cluster.cairn("backup", "target", "add-cluster", "dr", conf, "client.mirror", "standby")
    cluster.cairn("backup", "create", "dr", *GROUP)
    return conf


def attack_bucket(cluster, endpoint, rng):
    """Destroys whatever the administrator's key and the target's credentials allow."""
    ids = [backup["id"] for backup in cluster.query("backup", "ls", "offsite")]
    cluster.cairn("backup", "rm", "offsite", *ids, check=False)

    client = connect(endpoint, TARGET_KEY)
    past = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=1)
    forever = past + datetime.timedelta(days=3650)
    for entry in list_versions(client, BUCKET):
        version = {"Bucket": BUCKET, "Key": entry["Key"], "VersionId": entry["VersionId"]}
        for until in past, forever:
            retention = {"Mode": "COMPLIANCE", "RetainUntilDate": until}
            assert is_refused(
                client.put_object_retention, **version, Retention=retention, BypassGovernanceRetention=True
            )
        assert is_refused(client.delete_object, **version, BypassGovernanceRetention=True), version

        if entry["IsLatest"] and rng.random() < 0.5:
            client.put_object(Bucket=BUCKET, Key=entry["Key"], Body=b"ransom")
        elif entry["IsLatest"]:
            client.delete_object(Bucket=BUCKET, Key=entry["Key"])

    assert is_refused(client.put_bucket_versioning, Bucket=BUCKET, VersioningConfiguration={"Status": "Suspended"})
    assert is_refused(client.delete_bucket_lifecycle, Bucket=BUCKET)


def is_refused(request, **arguments):
    try:
        request(**arguments)
        return False
    except botocore.exceptions.ClientError:
        return True


def attack_standby(cluster, conf):
    """Sends destroyed volumes to the standby, and then tries everything with its key."""
    for volume in GROUP:
        cluster.cairn("volume", "resize", volume, "4096", "--allow-shrink")
    cluster.cairn("backup", "create", "dr", *GROUP)

    def attempt(*arguments):
        return run("cairn", "--conf", conf, "--id", "mirror", "volume", *arguments, check=False).stdout

    for volume in GROUP:
        copy = f"standby/{volume.split('/')[1]}"
        attempt("promote", copy, "--force", "--ignore-group")
        attempt("unmirror", copy)
        attempt("snapshot", "retention", copy, "10s=1")
        for snapshot in re.findall(r"cairn-mirror-\S+", attempt("snapshot", "ls", copy)):
            attempt("snapshot", "rm", f"{copy}@{snapshot}", "--force")
        attempt("rm", copy, "--retention", "0s", "--force")


def check_standby(standby, expected):
    """Returns the standbys to their first restore points, as the guide describes."""
    standby.cairn("auth", "revoke", "client.mirror", "--yes-i-really-mean-it")
    copies = [f"standby/{volume.split('/')[1]}" for volume in GROUP]
    standby.cairn("volume", "promote", *copies, "--force")

    for volume, copy in zip(GROUP, copies):
        first = standby.query("volume", "snapshot", "ls", copy)[0]["name"]
        standby.cairn("volume", "restore", f"{copy}@{first}")
        assert standby.digest(copy) == expected[volume][-1], f"{copy} differs"
    print("standby: the group has its content from before the intrusion")


def install_hook():
    Path("hooks").mkdir()
    Path("hooks/record").write_text(f"#!/bin/sh\necho \"$@\" >>{Path('hook.log').resolve()}\n")
    Path("hooks/record").chmod(0o755)


def run_test(volume_count, guide, rng):
    standby = Cluster("standby", osds=1)
    endpoint = start_minio(standby.host, guide)
    location = f"{endpoint}/{BUCKET}/prefix"
    Path("key").write_text(rng.randbytes(32).hex())
    install_hook()

    first = Cluster("first")
    create_volumes(first, volume_count, rng)
    key, client = create_buckets(first, rng)
    first.cairn("backup", "target", "add", "offsite", location, "--key-file", "key")
    volumes = ["--from", "vms", "--from", "archive", "--group-by", "vm", "--hook", "record"]
    first.cairn("backup", "policy", "add", "volumes", "offsite", "yearly=2", *volumes)
    first.cairn("backup", "policy", "add", "buckets", "offsite", "yearly=2", "--from", "s3://")
    first.run_service(rows=volume_count + len(GROUP) + len(S3_BUCKETS))
    assert f"freeze {' '.join(sorted(GROUP))}\n" in Path("hook.log").read_text()

    change_and_back_up(first, client, rng)
    expected = describe(first, client)
    first.destroy()

    second = Cluster("second")
    client = recover(second, location, key, expected)
    check_locks_are_extended(second, endpoint, location)
    change_and_back_up(second, client, rng)
    mirror_conf = add_standby(second, standby)
    expected = describe(second, client)
    stop(second.service)

    # The time of a rewind has whole seconds, so it is placed between two of them.
    time.sleep(1.1)
    before_intrusion = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    time.sleep(1.1)
    attack_standby(second, mirror_conf)
    attack_bucket(second, endpoint, rng)
    second.destroy()

    print(run("cairn", "backup", "rewind", location, "--key-file", "key", "--to", before_intrusion).stdout.strip())
    run("cairn", "backup", "verify", location, "--key-file", "key")
    recover(Cluster("third"), location, key, expected)
    check_standby(standby, expected)


def main():
    seed = int(sys.argv[1])
    print(f"seed {seed}")

    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(1))
    try:
        run_test(int(sys.argv[2]), Path(sys.argv[3]).read_text(), random.Random(seed))
    finally:
        for process in processes:
            process.kill()


if __name__ == "__main__":
    main()
