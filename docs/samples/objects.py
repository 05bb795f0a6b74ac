"""A tour of the gRPC object service: data, a counter, a lock, a watch and a listing. See README.md."""
import itertools
import random
import struct
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from cairn.leases_pb2 import LEASE_KIND_EXCLUSIVE, LEASE_KIND_WATCH, Lease, NotifyResult
from cairn.objects_pb2 import (
    DescribePoolReply,
    DescribePoolRequest,
    ListReply,
    ListRequest,
    OperateReply,
    OperateRequest,
)
from cairn.osd_pb2 import ObjectName, OpStep, OsdOpRequest

tls, entity, first_osd, first_address, pool_name = sys.argv[1:]
credentials = grpc.ssl_channel_credentials(
    *(Path(tls, name).read_bytes() for name in ("ca.crt", f"{entity}.key", f"{entity}.crt"))
)
client, sequence, channels = random.getrandbits(64), itertools.count(1), {}


def call(method, request, reply_type):
    """Calls any OSD, and follows its redirects."""
    osd, address = first_osd, first_address
    while True:
        if address not in channels:
            channels[address] = grpc.secure_channel(
                address, credentials, [("grpc.ssl_target_name_override", f"osd.{osd}")]
            )
        reply = reply_type.FromString(
            channels[address].unary_unary(f"/cairn.objects.ObjectService/{method}")(request.SerializeToString())
        )
        if not getattr(reply, "redirect", None) or not reply.redirect.address:
            return reply
        osd, address = reply.redirect.osd, reply.redirect.address


def operate(name, *steps, expect=0):
    """Applies steps atomically. Each is a code, its data and its other fields."""
    op = OsdOpRequest(
        client=client,
        sequence=next(sequence),
        pool=pool,
        object=ObjectName(name=name),
        steps=[OpStep(code=code, data_length=len(data), **fields) for code, data, fields in steps],
    )
    result = call("Operate", OperateRequest(op=op, payload=b"".join(step[1] for step in steps)), OperateReply)
    if result.reply.status != expect:
        sys.exit(f"{name}: status {result.reply.status}: {result.reply.message}")
    return result


def acquire(name, kind, expect=0):
    lease = Lease(id=random.getrandbits(64) | 1, kind=kind, duration_ms=600_000)
    lease.MergeFromString(operate(name, ("ACQUIRE_LEASE", lease.SerializeToString(), {}), expect=expect).payload)
    return lease


pool = call("DescribePool", DescribePoolRequest(name=pool_name), DescribePoolReply).pool
operate("greeting", ("WRITE_FULL", b"hello", {}))
print("read:", operate("greeting", ("READ", b"", {})).payload.decode())
print("counter:", *struct.unpack("<q", operate("counters", ("OMAP_ADD", b"", {"name": "visits", "delta": 5})).payload))

# Only the holder's guarded write succeeds. To keep a lock for longer than its duration, send RENEW_LOCK.
lock = acquire("greeting", LEASE_KIND_EXCLUSIVE)
acquire("greeting", LEASE_KIND_EXCLUSIVE, expect=22)
guarded = ("ASSERT_LOCK", b"", {"lease": lock.id}), ("APPEND", b"!", {})
operate("greeting", *guarded)
operate("greeting", ("RELEASE_LEASE", b"", {"lease": lock.id}))
print("after release:", operate("greeting", *guarded, expect=23).reply.status)

# A watcher always keeps a poll waiting. The next poll acknowledges what the last one returned.
watch = acquire("greeting", LEASE_KIND_WATCH)
with ThreadPoolExecutor() as threads:
    notified = threads.submit(operate, "greeting", ("NOTIFY", b"ping", {"length": 600_000}))
    poll = {"lease": watch.id, "max": 1, "version_epoch": watch.version_epoch}
    while True:
        received = operate("greeting", ("POLL_WATCH", b"", poll))
        poll.update(version_epoch=received.reply.version_epoch, version=received.reply.version)
        if keys := received.reply.results[0].keys:
            break
    print("notification:", received.payload.decode())
    threads.submit(
        operate, "greeting", ("POLL_WATCH", b"pong", {**poll, "keys": [keys[0].split("/", 1)[1]], "value_lengths": [4]})
    )
    print("reply:", NotifyResult.FromString(notified.result().payload).replies[0].payload.decode())
    operate("greeting", ("RELEASE_LEASE", b"", {"lease": watch.id}))

# Each slice could be listed by another worker, and each cursor stored to resume later.
names = []
for index in range(3):
    request = ListRequest(pool=pool, namespace="", slice=index, slice_count=3)
    while True:
        page = call("List", request, ListReply)
        if page.status:
            sys.exit(page.message)
        names += [found.name for found in page.objects]
        request.cursor = page.cursor
        if not page.cursor:
            break
print("objects:", *sorted(names))
