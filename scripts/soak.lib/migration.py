"""The body of 'scripts/soak migration'. Arguments: SEED OBJECTS

It runs in a directory that has a development cluster. A versioned MinIO bucket with object lock is migrated while a
writer changes it, and the copier, MinIO and the OSDs are killed at random. After the switch, both buckets must be
equal for boto3. The bucket is then copied back to MinIO, where a second run must examine only the changed keys.
"""

import hashlib
import itertools
import json
import os
import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.handlers import add_expect_header

BUCKET = "photos"
BACKUP = "backup"
OSD_COUNT = 4
THREADS = 8
KILL_ROUNDS_MAX = 4
CHANGED_KEYS = 20
PART_BYTES = 5 << 20
ODD_NAMES = ["a b+c", "ü😀", "100%25", "x&y=z?", "dir/"]
COMPARED_FIELDS = [
    "ETag",
    "ContentType",
    "CacheControl",
    "ContentDisposition",
    "ContentEncoding",
    "ContentLanguage",
    "ExpiresString",
    "ObjectLockMode",
    "ObjectLockRetainUntilDate",
]

GATEWAY_URL = os.environ["AWS_ENDPOINT_URL"]
MINIO_URL = GATEWAY_URL.rsplit(":", 1)[0] + ":9000"


def connect(url, timeout=60):
    """Returns a client that can be shared between threads."""
    config = Config(
        s3={"addressing_style": "path"},
        max_pool_connections=2 * THREADS,
        retries={"max_attempts": 0},
        read_timeout=timeout,
    )
    client = boto3.client("s3", endpoint_url=url, region_name="us-east-1", config=config)

    # After an empty upload with 'Expect: 100-continue', the next request to MinIO on that connection stalls.
    client.meta.events.unregister("before-call.s3", add_expect_header)
    return client


minio = connect(MINIO_URL)
gateway = connect(GATEWAY_URL)


def log(message):
    print(f"{time.strftime('%H:%M:%S')} {message}", flush=True)


def cairn(*arguments):
    """Runs a command that must succeed, and returns its output."""
    return subprocess.run(["cairn", *arguments], stdout=subprocess.PIPE, check=True).stdout


def copy(*arguments):
    """Runs a copy that must succeed, and returns its result."""
    command = ["cairn", "s3", "bucket", "copy", *arguments, "--format", "json"]
    run = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if run.returncode != 0:
        sys.exit(f"the copy has failed: {run.stdout[:5000]}")
    result = json.loads(run.stdout)
    log(json.dumps(result))
    return result


def start_minio():
    """Starts MinIO with the credentials that the cluster's gateway has, and waits until it answers."""
    environment = dict(
        os.environ,
        MINIO_CI_CD="1",
        MINIO_UPDATE="off",
        MINIO_BROWSER="off",
        MINIO_ROOT_USER=os.environ["AWS_ACCESS_KEY_ID"],
        MINIO_ROOT_PASSWORD=os.environ["AWS_SECRET_ACCESS_KEY"],
    )
    command = ["minio", "server", "--quiet", "--address", MINIO_URL.removeprefix("http://"), "minio"]
    server = subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    while server.poll() is None:
        try:
            minio.list_buckets()
            return server
        except (BotoCoreError, ClientError):
            time.sleep(0.2)
    sys.exit("MinIO has not started")


def get_key(number):
    """Spreads the keys over directories, and gives some of them characters that must be encoded."""
    suffix = ODD_NAMES[number % len(ODD_NAMES)] if number % 97 == 0 else ""
    return f"{number % 250}/object-{number}{suffix}"


def put(client, key, rng):
    """Adds a version with random data and attributes."""
    options = {}
    if rng.random() < 0.3:
        options.update(Metadata={"number": str(rng.random())}, ContentType="text/plain;charset=utf-8")
    if rng.random() < 0.1:
        options.update(CacheControl="max-age=60,public", ContentEncoding="gzip", ContentLanguage="de")
        options.update(ContentDisposition='attachment; filename="a b"', Expires=datetime(2099, 1, 1))
    if rng.random() < 0.1:
        options.update(Tagging=f"color=red&number={rng.randrange(100)}")
    if rng.random() < 0.02:
        until = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=30)
        options.update(ObjectLockMode=rng.choice(["GOVERNANCE", "COMPLIANCE"]), ObjectLockRetainUntilDate=until)
    size = rng.choices([0, 300, 6000, 200_000], weights=[1, 80, 18, 1])[0]
    client.put_object(Bucket=BUCKET, Key=key, Body=rng.randbytes(size), **options)


def put_in_parts(client, key, rng):
    """Adds a version whose parts differ in size."""
    upload = {"Bucket": BUCKET, "Key": key}
    upload["UploadId"] = client.create_multipart_upload(**upload)["UploadId"]
    parts = []
    for number, size in enumerate([PART_BYTES + 1, PART_BYTES + 70_000, 123], start=1):
        etag = client.upload_part(**upload, PartNumber=number, Body=rng.randbytes(size))["ETag"]
        parts.append({"PartNumber": number, "ETag": etag})
    client.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def create_object(seed, number):
    """Creates the first versions of a key."""
    rng = random.Random(f"{seed} {number}")
    key = get_key(number)
    if number % 5000 == 1:
        put_in_parts(minio, key, rng)
    put(minio, key, rng)
    while rng.random() < 0.15:
        if rng.random() < 0.3:
            minio.delete_object(Bucket=BUCKET, Key=key)
        else:
            put(minio, key, rng)


def change(client, key, rng):
    """Makes one random change to a key. It fails if it meets a lock or a delete marker."""
    action = rng.choice(["put", "put", "marker", "remove", "remove", "tag", "hold"])
    if action == "put":
        put(client, key, rng)
    elif action == "marker":
        client.delete_object(Bucket=BUCKET, Key=key)
    elif action == "tag":
        tags = [{"Key": "changed", "Value": str(rng.randrange(100))}]
        client.put_object_tagging(Bucket=BUCKET, Key=key, Tagging={"TagSet": tags})
    elif action == "hold":
        client.put_object_legal_hold(Bucket=BUCKET, Key=key, LegalHold={"Status": "ON"})
    else:
        page = client.list_object_versions(Bucket=BUCKET, Prefix=key, MaxKeys=10)
        entries = page.get("Versions", []) + page.get("DeleteMarkers", [])
        ids = [entry["VersionId"] for entry in entries if entry["Key"] == key]
        if ids:
            client.delete_object(Bucket=BUCKET, Key=key, VersionId=rng.choice(ids))


def write_until(stop, objects, rng):
    """Changes the MinIO bucket. Half of the changes go to a few keys, so that they race with the copier."""
    # MinIO may never answer a request that it receives while it starts.
    client = connect(MINIO_URL, timeout=3)
    changes = 0
    while not stop.wait(0.03):
        number = rng.randrange(30) if rng.random() < 0.5 else rng.randrange(objects + objects // 10)
        try:
            change(client, get_key(number), rng)
            changes += 1
        except (BotoCoreError, ClientError):
            pass
    log(f"the writer has made {changes} changes")


def list_versions(client, bucket, has_markers):
    """Returns the versions of each key and then its delete markers, both newest first."""
    entries = []
    for page in client.get_paginator("list_object_versions").paginate(Bucket=bucket):
        entries += page.get("Versions", [])
        if has_markers:
            entries += page.get("DeleteMarkers", [])
    return sorted(entries, key=lambda entry: (entry["Key"], "Size" not in entry))


def describe(client, bucket, entry, has_times):
    """Returns everything that a copy must preserve."""
    description = {"Key": entry["Key"], "IsLatest": entry["IsLatest"], "Size": entry.get("Size")}
    if has_times:
        description["LastModified"] = entry["LastModified"].replace(microsecond=0)
    if "Size" not in entry:
        return description

    version = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
    response = client.get_object(**version)
    description["Data"] = hashlib.sha256(response["Body"].read()).hexdigest()
    description.update({field: response.get(field) for field in COMPARED_FIELDS})
    description["Hold"] = response.get("ObjectLockLegalHoldStatus") == "ON"
    description["Metadata"] = {k.lower(): v for k, v in response["Metadata"].items() if k.lower() != "cairn-origin"}
    if response.get("TagCount"):
        description["Tags"] = sorted(
            (tag["Key"], tag["Value"]) for tag in client.get_object_tagging(**version)["TagSet"]
        )
    return description


def compare(minio_bucket, is_migration):
    """Exits unless a MinIO bucket equals the Cairn bucket. In a copy back, IsLatest shows the delete markers."""
    pairs = list(
        itertools.zip_longest(
            list_versions(minio, minio_bucket, is_migration), list_versions(gateway, BUCKET, is_migration)
        )
    )

    def find_difference(pair):
        theirs = pair[0] and describe(minio, minio_bucket, pair[0], has_times=is_migration)
        ours = pair[1] and describe(gateway, BUCKET, pair[1], has_times=is_migration)
        return None if theirs == ours else f"MinIO has {theirs}\nCairn has {ours}"

    with ThreadPoolExecutor(THREADS) as pool:
        differences = [difference for difference in pool.map(find_difference, pairs) if difference]
    if differences:
        sys.exit(f"{len(differences)} versions differ, such as:\n{differences[0]}")
    log(f"all {len(pairs)} entries are equal")


def migrate_with_kills(servers, arguments, objects, rng):
    """Starts the copy again and again. Each time, the copier, MinIO or an OSD is killed while it runs."""
    rounds = min(1 + objects // 2000, KILL_ROUNDS_MAX)
    for victim in ["minio", "osd", "copier"] * rounds:
        copier = subprocess.Popen(["cairn", "s3", "bucket", "copy", *arguments], stdout=subprocess.DEVNULL)
        try:
            wait_until_running(copier)
            time.sleep(rng.uniform(0.3, 1) * (1 + objects / 3000))
            log(f"killing the {victim}, {'during' if copier.poll() is None else 'after'} the copy")
            if victim == "minio":
                servers[0].kill()
                servers[0].wait()
                servers[0] = start_minio()
            elif victim == "osd":
                osd = f"osd.{rng.randrange(OSD_COUNT)}"
                cairn("dev", "kill", osd, "--dir", "cluster")
                cairn("dev", "start", osd, "--dir", "cluster")
            if victim != "copier":
                time.sleep(rng.uniform(0, 2))
        finally:
            copier.kill()
            copier.wait()


def wait_until_running(copier):
    """A copier first waits until the monitors have noticed the death of its predecessor."""
    while copier.poll() is None:
        operations = json.loads(cairn("operation", "ls", "--format", "json"))
        if any(f"[{copier.pid}]" in operation["runner"] for operation in operations):
            return
        time.sleep(0.3)


def require(condition, message):
    if not condition:
        sys.exit(message)


def migrate(servers, seed, objects):
    rng = random.Random(seed)
    minio.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(lambda number: create_object(seed, number), range(objects)))
    log(f"created {objects} objects")

    owner = gateway.list_buckets()["Owner"]["ID"]
    arguments = [f"{MINIO_URL}/{BUCKET}", BUCKET, "--owner", owner]
    stop = threading.Event()
    writer = threading.Thread(target=write_until, args=(stop, objects, random.Random(seed + 1)))
    writer.start()
    try:
        migrate_with_kills(servers, arguments, objects, rng)
        copy(*arguments)
    finally:
        stop.set()
        writer.join()

    log("switching: the writer has stopped")
    require(copy(*arguments)["is_equal"], "the last copy reports differences")
    compare(BUCKET, is_migration=True)


def copy_back(seed, objects):
    rng = random.Random(seed + 2)
    arguments = [BUCKET, f"{MINIO_URL}/{BACKUP}"]
    require(copy(*arguments)["is_equal"], "the copy to MinIO reports differences")
    for _ in range(CHANGED_KEYS):
        try:
            change(gateway, get_key(rng.randrange(objects)), rng)
        except ClientError:
            pass

    result = copy(*arguments)
    require(result["is_incremental"] and result["keys"] <= CHANGED_KEYS, "the second copy has examined too many keys")
    compare(BACKUP, is_migration=False)


def main():
    seed, objects = int(sys.argv[1]), int(sys.argv[2])
    log(f"seed {seed}")
    servers = [start_minio()]
    try:
        migrate(servers, seed, objects)
        copy_back(seed, objects)
    finally:
        servers[0].kill()
        servers[0].wait()
    log("passed")


if __name__ == "__main__":
    main()
