"""A tour of the gRPC object service: data, a counter, a lock, a watch and a listing. See README.md.

Usage: objects.py TLS_DIRECTORY ENTITY OSD_ID OSD_ADMIN_ADDRESS POOL
"""
import itertools
import random
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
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
from cairn.osd_pb2 import ObjectName, OpStep, OsdOpReply, OsdOpRequest

# osd.proto lists the statuses of an operation.
STATUS_OK = 0
STATUS_LOCK_HELD = 22
STATUS_LEASE_ENDED = 23
STATUS_EXPIRED = 24

LEASE_DURATION_MS = 600_000
NOTIFY_TIMEOUT_MS = 600_000
SLICE_COUNT = 3


@dataclass
class Step:
    """One step of an operation. Its data travels in the request's payload, not in its message."""

    message: OpStep
    data: bytes


def step(code, data=b"", **fields):
    return Step(OpStep(code=code, data_length=len(data), **fields), data)


class Connection:
    """Calls the object service on the OSDs of a cluster."""

    def __init__(self, tls_directory, entity, first_osd, first_address):
        self.credentials = grpc.ssl_channel_credentials(
            root_certificates=Path(tls_directory, "ca.crt").read_bytes(),
            private_key=Path(tls_directory, f"{entity}.key").read_bytes(),
            certificate_chain=Path(tls_directory, f"{entity}.crt").read_bytes(),
        )
        self.first_osd = first_osd
        self.first_address = first_address
        self.channels = {}

    def call(self, method, request, reply_type):
        """Calls the first OSD, and follows its redirects."""
        channel = self._get_channel(self.first_osd, self.first_address)
        while True:
            send = channel.unary_unary(f"/cairn.objects.ObjectService/{method}")
            reply = reply_type.FromString(send(request.SerializeToString()))
            # Not every type of reply can contain a redirect.
            redirect = getattr(reply, "redirect", None)
            if redirect is None or not redirect.address:
                return reply
            if redirect.resent and method == "Operate":
                request.op.resent = True
            channel = self._get_channel(redirect.osd, redirect.address)

    def _get_channel(self, osd, address):
        if address not in self.channels:
            # An OSD's certificate contains its name instead of its address.
            options = [("grpc.ssl_target_name_override", f"osd.{osd}")]
            self.channels[address] = grpc.secure_channel(address, self.credentials, options)
        return self.channels[address]


class Pool:
    """Operates on the objects of one pool."""

    def __init__(self, connection, name):
        self.connection = connection
        description = connection.call("DescribePool", DescribePoolRequest(name=name), DescribePoolReply)
        self.id = description.pool
        self.epoch = description.epoch
        # The client's ID and a sequence number identify each request.
        self.client_id = random.getrandbits(64)
        self.sequence = itertools.count(1)

    def operate(self, name, *steps, expect=STATUS_OK):
        """Applies the steps to an object atomically. Exits unless the reply has the expected status."""
        operation = OsdOpRequest(
            client=self.client_id,
            position_epoch=self.epoch,
            pool=self.id,
            object=ObjectName(name=name),
            steps=[each.message for each in steps],
        )
        payload = b"".join(each.data for each in steps)
        while True:
            operation.sequence = next(self.sequence)
            result = self.connection.call("Operate", OperateRequest(op=operation, payload=payload), OperateReply)
            self.epoch = max(self.epoch, result.reply.position_epoch)
            if result.reply.status != STATUS_EXPIRED:
                break
            # An expired write was not applied, and is sent again as a new request.
            operation.position_epoch = result.reply.position_epoch
            operation.position = result.reply.position
        if result.reply.status != expect:
            sys.exit(f"{name}: status {result.reply.status}: {result.reply.message}")
        return result

    def acquire(self, name, kind, expect=STATUS_OK):
        """Acquires a lock or a watch, and returns its lease."""
        nonzero_id = random.getrandbits(64) | 1
        lease = Lease(id=nonzero_id, kind=kind, duration_ms=LEASE_DURATION_MS)
        result = self.operate(name, step("ACQUIRE_LEASE", lease.SerializeToString()), expect=expect)
        # The reply contains only the lease's version.
        lease.MergeFromString(result.payload)
        return lease

    def release(self, name, lease):
        self.operate(name, step("RELEASE_LEASE", lease=lease.id))

    def list_slice(self, index):
        """Returns the names in one slice of the pool. An application could store each cursor to resume later."""
        names = []
        request = ListRequest(pool=self.id, namespace="", slice=index, slice_count=SLICE_COUNT)
        while True:
            page = self.connection.call("List", request, ListReply)
            if page.status != STATUS_OK:
                sys.exit(page.message)
            names += [found.name for found in page.objects]
            if not page.cursor:
                return names
            request.cursor = page.cursor


def show_data(pool):
    pool.operate("greeting", step("WRITE_FULL", b"hello"))
    result = pool.operate("greeting", step("READ"))
    print("read:", result.payload.decode())


def show_counter(pool):
    result = pool.operate("counters", step("OMAP_ADD", name="visits", delta=5))
    print("counter:", int.from_bytes(result.payload, "little", signed=True))


def show_lock(pool):
    """Only the holder's guarded write succeeds. To keep a lock for longer than its duration, send RENEW_LOCK."""
    lock = pool.acquire("greeting", LEASE_KIND_EXCLUSIVE)
    pool.acquire("greeting", LEASE_KIND_EXCLUSIVE, expect=STATUS_LOCK_HELD)

    guarded_write = [step("ASSERT_LOCK", lease=lock.id), step("APPEND", b"!")]
    pool.operate("greeting", *guarded_write)
    pool.release("greeting", lock)
    result = pool.operate("greeting", *guarded_write, expect=STATUS_LEASE_ENDED)
    print("after release:", result.reply.status)


def poll_step(watch, position, data=b"", **fields):
    """Returns a poll that acknowledges everything up to the position, which is the reply to the last poll."""
    return step(
        "POLL_WATCH",
        data,
        lease=watch.id,
        max=1,
        version_epoch=position.version_epoch,
        version=position.version,
        **fields,
    )


def wait_for_notification(pool, name, watch):
    """Polls until a notification arrives, and returns the result of that poll."""
    position = OsdOpReply(version_epoch=watch.version_epoch)
    while True:
        result = pool.operate(name, poll_step(watch, position))
        if result.reply.results[0].keys:
            return result
        position = result.reply


def show_watch(pool):
    """A watcher always keeps a poll waiting. Its next poll carries the reply to a notification."""
    watch = pool.acquire("greeting", LEASE_KIND_WATCH)
    with ThreadPoolExecutor() as threads:
        notifying = threads.submit(pool.operate, "greeting", step("NOTIFY", b"ping", length=NOTIFY_TIMEOUT_MS))
        notification = wait_for_notification(pool, "greeting", watch)
        print("notification:", notification.payload.decode())

        # The key has the form NUMBER/ID.
        key = notification.reply.results[0].keys[0]
        _, notification_id = key.split("/", 1)
        answer = b"pong"
        next_poll = poll_step(watch, notification.reply, answer, keys=[notification_id], value_lengths=[len(answer)])
        threads.submit(pool.operate, "greeting", next_poll)

        outcome = NotifyResult.FromString(notifying.result().payload)
        print("reply:", outcome.replies[0].payload.decode())
        pool.release("greeting", watch)


def show_listing(pool):
    """Each slice could be listed by another worker."""
    names = []
    for index in range(SLICE_COUNT):
        names += pool.list_slice(index)
    print("objects:", *sorted(names))


def main():
    tls_directory, entity, first_osd, first_address, pool_name = sys.argv[1:]
    connection = Connection(tls_directory, entity, first_osd, first_address)
    pool = Pool(connection, pool_name)
    show_data(pool)
    show_counter(pool)
    show_lock(pool)
    show_watch(pool)
    show_listing(pool)


if __name__ == "__main__":
    main()
