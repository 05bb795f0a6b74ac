"""The client of 'scripts/soak hosts procedures', which writes to a volume through the cairn-nbd of a host."""

import hashlib
import socket
import struct
import threading

from procedures_hosts import Failure, wait_until

VOLUME_BYTES = 64 << 20
BLOCK_BYTES = 4096
BLOCK_COUNT = VOLUME_BYTES // BLOCK_BYTES
PAUSE_SECONDS = 0.1

# The stride is odd, so no block is written twice. It is a little more than an object, so all PGs are written in turn.
STRIDE_BLOCKS = 1025

NBD_GREETING_BYTES = 18
NBD_EXPORT_INFO_BYTES = 10
NBD_REPLY_BYTES = 16
NBD_FIXED_NEWSTYLE_NO_ZEROES = 3
NBD_OPT_EXPORT_NAME = 1
NBD_REQUEST_MAGIC = 0x25609513
NBD_CMD_FLAG_FUA = 1
NBD_CMD_WRITE = 1
NBD_ESHUTDOWN = 108


def get_offset(number):
    return number * STRIDE_BLOCKS % BLOCK_COUNT * BLOCK_BYTES


def receive(connection, size):
    data = connection.recv(size, socket.MSG_WAITALL)
    if len(data) < size:
        raise ConnectionResetError("the server has closed the connection")
    return data


class Writer:
    """Writes blocks with distinct contents. Like QEMU, it reconnects, and repeats the write that had no reply."""

    def __init__(self, host, volume):
        self.host = host
        self.volume = volume
        self.acknowledged = 0
        self.error = None
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write_until_stopped, daemon=True)
        self.thread.start()

    def get_content(self, number):
        return hashlib.shake_128(f"{self.volume} {number}".encode()).digest(BLOCK_BYTES)

    def write_until_stopped(self):
        while not self.stopping.wait(PAUSE_SECONDS):
            try:
                with socket.socket(socket.AF_UNIX) as connection:
                    self.open_volume(connection)
                    while not self.stopping.wait(PAUSE_SECONDS):
                        self.write_next_block(connection)
            except OSError:
                # The server is not running, or cannot open the volume yet.
                continue
            except Failure as failure:
                self.error = failure
                return

    def open_volume(self, connection):
        connection.connect(str(self.host.file("/run/cairn/nbd.sock")))
        receive(connection, NBD_GREETING_BYTES)
        export = f"{self.volume}:guest=writer".encode()
        connection.sendall(struct.pack(">I", NBD_FIXED_NEWSTYLE_NO_ZEROES))
        connection.sendall(b"IHAVEOPT" + struct.pack(">II", NBD_OPT_EXPORT_NAME, len(export)) + export)
        receive(connection, NBD_EXPORT_INFO_BYTES)

    def write_next_block(self, connection):
        number = self.acknowledged
        if number == BLOCK_COUNT:
            raise Failure(f"the sequence took so long that {self.volume} is full")

        fields = (NBD_REQUEST_MAGIC, NBD_CMD_FLAG_FUA, NBD_CMD_WRITE, number, get_offset(number), BLOCK_BYTES)
        connection.sendall(struct.pack(">IHHQQI", *fields) + self.get_content(number))
        _, error, _ = struct.unpack(">IIQ", receive(connection, NBD_REPLY_BYTES))
        if error == NBD_ESHUTDOWN:
            raise ConnectionResetError("the server is stopping")
        if error != 0:
            raise Failure(f"write {number} to {self.volume} failed with error {error}")
        self.acknowledged += 1

    def wait_for_progress(self):
        """Waits until a write that begins after this call has been acknowledged."""
        target = self.acknowledged + 2
        wait_until(f"{self.volume} accepts writes", lambda: self.error or self.acknowledged >= target)
        if self.error:
            raise self.error

    def verify(self, reader):
        """Checks that the writer makes progress, and that another host reads everything that was acknowledged."""
        self.wait_for_progress()
        count = self.acknowledged
        image = reader.capture(f"cairn volume export {self.volume} -")
        for number in range(count):
            offset = get_offset(number)
            if image[offset : offset + BLOCK_BYTES] != self.get_content(number):
                raise Failure(f"write {number} to {self.volume}, at offset {offset}, was acknowledged but is lost")

    def stop(self):
        """Ends the writes. A write that is blocked ends with its host."""
        self.stopping.set()
