#!/usr/bin/env python3
"""A minimal Cairn client written only from protos/cairn/osd.proto: put, get, ls and rm over the data plane.

It requires only Python's standard library (and the openssl command for signatures in crc mode). It has no map and no
CRUSH: it is given the pool, its pg_num and the OSDs, and tries each OSD until one accepts the request.

usage: cairn_client.py --fsid F --tls DIR --entity client.admin --mode crc|secure --pool ID --pg-num N --epoch E
           --osd 0=HOST:PORT ... put NAME FILE | get NAME FILE | ls | rm NAME
"""
import argparse
import io
import os
import socket
import ssl
import struct
import subprocess
import tempfile
import uuid
from dataclasses import dataclass
from pathlib import Path

# ---- The numbers in osd.proto. Each class lists the fields of the message with the same name. ----


class FrameHeader:
    HELLO = 1
    HELLO_REPLY = 2
    AUTH_PROOF = 3
    REFUSED = 4
    OSD_OP = 5
    OSD_OP_REPLY = 6
    OP_REJECTED = 7


class Hello:
    FSID = 1
    ENTITY = 2
    TARGET = 3
    VERSION = 4
    MODE = 5
    NONCE = 6
    CERTIFICATE = 7


class HelloReply:
    HELLO = 1
    SIGNATURE = 2


class AuthProof:
    SIGNATURE = 1


class Refused:
    MESSAGE = 2


class OsdOpRequest:
    CLIENT = 1
    SEQUENCE = 2
    POOL = 3
    PG_SEED = 4
    MAP_EPOCH = 5
    OBJECT = 6
    STEPS = 7


class ObjectName:
    NAME = 2


class OpStep:
    CODE = 1
    DATA_LENGTH = 4
    NAME = 5
    MAX = 10
    AFTER = 13


class OsdOpReply:
    STATUS = 3
    MESSAGE = 6
    RESULTS = 7


class StepResult:
    OBJECTS = 6
    MORE = 7
    NEXT_CURSOR = 8


class StepCode:
    """The values of OpStep.Code."""

    WRITE_FULL = 3
    REMOVE = 7
    READ = 20
    LIST_OBJECTS = 31


# ---- CRC-32C. ----

UINT32_MASK = 0xFFFFFFFF
CRC_POLYNOMIAL = 0x82F63B78


def compute_crc_table_entry(value):
    for _ in range(8):
        is_odd = value & 1
        value >>= 1
        if is_odd:
            value ^= CRC_POLYNOMIAL
    return value


CRC_TABLE = [compute_crc_table_entry(byte) for byte in range(256)]


def crc32c(data):
    crc = UINT32_MASK
    for byte in data:
        crc = (crc >> 8) ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return crc ^ UINT32_MASK


# ---- Minimal Protobuf. A field's tag consists of its number, followed by three bits for its wire type. ----

WIRE_TYPE_BITS = 3
WIRE_TYPE_MASK = 0b111
VARINT = 0
FIXED64 = 1
LENGTH_DELIMITED = 2


class Fixed64(int):
    """An integer that is encoded in eight bytes instead of as a varint."""


def encode_varint(value):
    encoded = bytearray()
    while value > 0x7F:
        encoded.append((value & 0x7F) | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def encode_tag(number, wire_type):
    return encode_varint((number << WIRE_TYPE_BITS) | wire_type)


def encode_field(number, value):
    if isinstance(value, Fixed64):
        return encode_tag(number, FIXED64) + struct.pack("<Q", value)
    if isinstance(value, int):
        return encode_tag(number, VARINT) + encode_varint(value)
    if isinstance(value, str):
        value = value.encode()
    return encode_tag(number, LENGTH_DELIMITED) + encode_varint(len(value)) + value


def encode(fields):
    """Encodes a dictionary from field numbers to values, in its order. A value is an int, Fixed64, str or bytes."""
    return b"".join(encode_field(number, value) for number, value in fields.items())


def read_varint(stream):
    value = 0
    shift = 0
    while True:
        byte = stream.read(1)[0]
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return value


def read_value(stream, wire_type):
    if wire_type == VARINT:
        return read_varint(stream)
    if wire_type == FIXED64:
        return struct.unpack("<Q", stream.read(8))[0]
    if wire_type == LENGTH_DELIMITED:
        length = read_varint(stream)
        return stream.read(length)
    raise ValueError("unknown wire type")


def read_fields(message):
    """Yields the number and the value of each field of an encoded message."""
    stream = io.BufferedReader(io.BytesIO(message))
    while stream.peek(1):
        tag = read_varint(stream)
        value = read_value(stream, tag & WIRE_TYPE_MASK)
        yield tag >> WIRE_TYPE_BITS, value


def decode(message):
    """Returns a dictionary from field numbers to values. Of a repeated field, it contains only the last value."""
    return dict(read_fields(message))


def decode_repeated(message, wanted_number):
    """Returns all values of a repeated field."""
    return [value for number, value in read_fields(message) if number == wanted_number]


# ---- The placement hash: rjenkins of the name, stable_mod by pg_num. ----

GOLDEN_RATIO = 0x9E3779B9
HASH_BLOCK = struct.Struct("<III")


def mix(a, b, c):
    """Mixes the three words of Robert Jenkins's hash function."""
    a = ((a - b - c) ^ (c >> 13)) & UINT32_MASK
    b = ((b - c - a) ^ (a << 8)) & UINT32_MASK
    c = ((c - a - b) ^ (b >> 13)) & UINT32_MASK
    a = ((a - b - c) ^ (c >> 12)) & UINT32_MASK
    b = ((b - c - a) ^ (a << 16)) & UINT32_MASK
    c = ((c - a - b) ^ (b >> 5)) & UINT32_MASK
    a = ((a - b - c) ^ (c >> 3)) & UINT32_MASK
    b = ((b - c - a) ^ (a << 10)) & UINT32_MASK
    c = ((c - a - b) ^ (b >> 15)) & UINT32_MASK
    return a, b, c


def add32(left, right):
    return (left + right) & UINT32_MASK


def rjenkins(key):
    a = GOLDEN_RATIO
    b = GOLDEN_RATIO
    c = 0
    remaining = key
    while len(remaining) >= HASH_BLOCK.size:
        x, y, z = HASH_BLOCK.unpack_from(remaining)
        a, b, c = mix(add32(a, x), add32(b, y), add32(c, z))
        remaining = remaining[HASH_BLOCK.size :]

    # The last block is padded with zeros. Its third word is shifted, because the first byte of c holds the length.
    x, y, z = HASH_BLOCK.unpack(remaining.ljust(HASH_BLOCK.size, b"\0"))
    c = add32(c, len(key))
    _, _, result = mix(add32(a, x), add32(b, y), add32(c, z << 8))
    return result


def pg_seed(name, pg_num):
    """Returns the number of the PG that stores an object."""
    name_hash = rjenkins(name.encode())
    mask = (1 << (pg_num - 1).bit_length()) - 1
    seed = name_hash & mask
    if seed < pg_num:
        return seed
    return name_hash & (mask >> 1)


# ---- ECDSA signatures. Cairn sends r and s in 32 bytes each. OpenSSL uses DER: SEQUENCE { INTEGER r, INTEGER s }. ----

SCALAR_BYTES = 32
DER_INTEGER = 0x02
DER_SEQUENCE = 0x30
# Each DER element starts with one byte for its type and one for its length.
DER_HEADER_BYTES = 2


def run_openssl(*arguments, data=None):
    return subprocess.run(["openssl", *arguments], input=data, check=True, capture_output=True).stdout


def encode_der(der_type, content):
    return bytes([der_type, len(content)]) + content


def encode_der_integer(scalar):
    digits = scalar.lstrip(b"\0")
    # A DER integer whose first bit is set would be negative.
    if digits[0] & 0x80:
        digits = b"\0" + digits
    return encode_der(DER_INTEGER, digits)


def read_der_integer(stream):
    _, length = stream.read(DER_HEADER_BYTES)
    digits = stream.read(length).lstrip(b"\0")
    return digits.rjust(SCALAR_BYTES, b"\0")


def sign(key_path, data):
    sequence = run_openssl("dgst", "-sha256", "-sign", key_path, data=data)
    integers = io.BytesIO(sequence[DER_HEADER_BYTES:])
    r = read_der_integer(integers)
    s = read_der_integer(integers)
    return r + s


def verify(ca_path, certificate, entity, data, signature):
    """Raises an error unless the CA has issued the certificate to the entity, and its key has signed the data."""
    r = encode_der_integer(signature[:SCALAR_BYTES])
    s = encode_der_integer(signature[SCALAR_BYTES:])
    with tempfile.TemporaryDirectory() as directory:
        certificate_path = Path(directory, "certificate")
        certificate_path.write_text(ssl.DER_cert_to_PEM_cert(certificate))
        run_openssl("verify", "-CAfile", ca_path, certificate_path)

        subject = run_openssl("x509", "-in", certificate_path, "-noout", "-subject", "-nameopt", "multiline").decode()
        common_name = subject.split("=")[-1].strip()
        if common_name != entity:
            raise IOError(f"the certificate does not belong to {entity}: {subject}")

        public_key_path = Path(directory, "public-key")
        public_key_path.write_bytes(run_openssl("x509", "-in", certificate_path, "-noout", "-pubkey"))
        signature_path = Path(directory, "signature")
        signature_path.write_bytes(encode_der(DER_SEQUENCE, r + s))
        run_openssl("dgst", "-sha256", "-verify", public_key_path, "-signature", signature_path, data=data)


# ---- Frames and handshake. ----

PROTOCOL_VERSION = 1
MODES = {"crc": 1, "secure": 2}
NONCE_BYTES = 32
RECEIVE_BYTES_MAX = 1 << 20
# A frame starts with its length, the length of its header and the payload's checksum. The checksum of these three and
# the header follows, and then the header and the payload.
PREAMBLE = struct.Struct("<III")
CHECKSUM = struct.Struct("<I")
# The length of a frame covers everything after the length itself: three more integers, the header and the payload.
FRAME_OVERHEAD_BYTES = 12


@dataclass(frozen=True)
class Frame:
    kind: int  # The field of FrameHeader that is set.
    message: bytes
    payload: bytes


class Connection:
    """An authenticated connection to the OSD whose name is the target."""

    def __init__(self, address, options, target):
        self.address = address
        self.options = options
        self.target = target
        self.ca_path = Path(options.tls, "ca.crt")
        self.certificate_path = Path(options.tls, f"{options.entity}.crt")
        self.key_path = Path(options.tls, f"{options.entity}.key")

        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=120)
        self._exchange_banners()
        if options.mode == "secure":
            self._authenticate_with_tls()
        else:
            self._authenticate_with_signatures()

    def send(self, kind, message, payload=b""):
        header = encode({kind: message})
        preamble = PREAMBLE.pack(FRAME_OVERHEAD_BYTES + len(header) + len(payload), len(header), crc32c(payload))
        header_crc = CHECKSUM.pack(crc32c(preamble + header))
        self.socket.sendall(preamble + header_crc + header + payload)

    def expect(self, *kinds):
        """Returns the next frame of one of these kinds, and skips all others."""
        while True:
            frame = self._receive_frame()
            if frame.kind == FrameHeader.REFUSED:
                reason = decode(frame.message).get(Refused.MESSAGE, b"")
                raise IOError(f"refused: {reason.decode()}")
            if frame.kind in kinds:
                return frame

    def _exchange_banners(self):
        banner = b"CAIRN" + bytes([PROTOCOL_VERSION, MODES[self.options.mode]]) + b"\n"
        self.socket.sendall(banner)
        if self._receive(len(banner)) != banner:
            raise IOError("the OSD uses a different protocol version or mode")

    def _create_hello(self):
        # The fields are deliberately out of order: a signature covers the bytes as sent, not a canonical encoding.
        return {
            Hello.NONCE: os.urandom(NONCE_BYTES),
            Hello.FSID: uuid.UUID(self.options.fsid).bytes,
            Hello.ENTITY: self.options.entity,
            Hello.TARGET: self.target,
            Hello.VERSION: PROTOCOL_VERSION,
            Hello.MODE: MODES[self.options.mode],
        }

    def _authenticate_with_tls(self):
        """In secure mode, TLS proves the identity of both sides, so the messages carry no signatures."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        # The certificate names an entity, not a host. TLS verifies the issuer, and the name is checked below.
        context.check_hostname = False
        context.load_verify_locations(self.ca_path)
        context.load_cert_chain(self.certificate_path, self.key_path)
        self.socket = context.wrap_socket(self.socket)

        subject = dict(attributes[0] for attributes in self.socket.getpeercert()["subject"])
        if subject["commonName"] != self.target:
            raise IOError(f"{self.address} is {subject['commonName']}, not {self.target}")

        self.send(FrameHeader.HELLO, encode(self._create_hello()))
        self.expect(FrameHeader.HELLO_REPLY)
        self.send(FrameHeader.AUTH_PROOF, encode({}))

    def _authenticate_with_signatures(self):
        """In crc mode, each side sends its certificate, and signs both Hello messages."""
        fields = self._create_hello()
        fields[Hello.CERTIFICATE] = ssl.PEM_cert_to_DER_cert(self.certificate_path.read_text())
        our_hello = encode(fields)
        self.send(FrameHeader.HELLO, our_hello)

        reply = decode(self.expect(FrameHeader.HELLO_REPLY).message)
        their_hello = reply[HelloReply.HELLO]
        their_certificate = decode(their_hello)[Hello.CERTIFICATE]
        transcript = our_hello + their_hello
        signed_by_osd = b"cairn acceptor 1\0" + transcript
        verify(self.ca_path, their_certificate, self.target, signed_by_osd, reply[HelloReply.SIGNATURE])

        signature = sign(self.key_path, b"cairn initiator 1\0" + transcript)
        self.send(FrameHeader.AUTH_PROOF, encode({AuthProof.SIGNATURE: signature}))

    def _receive(self, count):
        data = b""
        while len(data) < count:
            part = self.socket.recv(min(count - len(data), RECEIVE_BYTES_MAX))
            if not part:
                raise IOError("the OSD closed the connection")
            data += part
        return data

    def _receive_frame(self):
        preamble = self._receive(PREAMBLE.size)
        length, header_length, payload_crc = PREAMBLE.unpack(preamble)
        header_crc = self._receive(CHECKSUM.size)
        header = self._receive(header_length)
        payload = self._receive(length - FRAME_OVERHEAD_BYTES - header_length)
        if CHECKSUM.pack(crc32c(preamble + header)) != header_crc or crc32c(payload) != payload_crc:
            raise IOError("frame checksum mismatch")
        kind, message = next(read_fields(header))
        return Frame(kind, message, payload)


# ---- Operations. ----

LIST_PAGE_SIZE = 1000


class Client:
    """Sends operations of one step to the OSDs in the options."""

    def __init__(self, options):
        self.options = options
        self.id = Fixed64(int.from_bytes(os.urandom(8), "little") | 1)
        self.sequence = 0
        self.connections = {}

    def put(self, name, data):
        self._operate(name, StepCode.WRITE_FULL, data)

    def get(self, name):
        return self._operate(name, StepCode.READ).payload

    def remove(self, name):
        self._operate(name, StepCode.REMOVE)

    def list(self):
        """Yields the names in the default namespace."""
        for seed in range(self.options.pg_num):
            yield from self._list_pg(seed)

    def _list_pg(self, seed):
        step = {OpStep.CODE: StepCode.LIST_OBJECTS, OpStep.MAX: LIST_PAGE_SIZE, OpStep.NAME: ""}
        while True:
            reply = self._call(self._create_request(seed, step))
            result = decode_repeated(reply.message, OsdOpReply.RESULTS)[0]
            objects = decode_repeated(result, StepResult.OBJECTS)
            for found in objects:
                yield decode(found).get(ObjectName.NAME, b"").decode()

            fields = decode(result)
            if not fields.get(StepResult.MORE):
                return
            step[OpStep.AFTER] = fields.get(StepResult.NEXT_CURSOR) or objects[-1]

    def _operate(self, name, code, data=b""):
        step = {OpStep.CODE: code}
        if data:
            step[OpStep.DATA_LENGTH] = len(data)
        request = self._create_request(pg_seed(name, self.options.pg_num), step, name)
        return self._call(request, data)

    def _create_request(self, seed, step, name=None):
        """Returns an encoded request with the next sequence number. Without a name, it addresses the whole PG."""
        self.sequence += 1
        fields = {
            OsdOpRequest.CLIENT: self.id,
            OsdOpRequest.SEQUENCE: self.sequence,
            OsdOpRequest.POOL: self.options.pool,
            OsdOpRequest.PG_SEED: seed,
            OsdOpRequest.MAP_EPOCH: self.options.epoch,
        }
        if name is not None:
            fields[OsdOpRequest.OBJECT] = encode({ObjectName.NAME: name})
        fields[OsdOpRequest.STEPS] = encode(step)
        return encode(fields)

    def _call(self, request, payload=b""):
        """Sends a request to each OSD in turn until it reaches the primary. Returns the frame of the reply."""
        for osd in self.options.osd:
            connection = self._connect(osd)
            connection.send(FrameHeader.OSD_OP, request, payload)
            frame = connection.expect(FrameHeader.OSD_OP_REPLY, FrameHeader.OP_REJECTED)
            if frame.kind == FrameHeader.OP_REJECTED:
                continue

            reply = decode(frame.message)
            status = reply.get(OsdOpReply.STATUS, 0)
            if status != 0:
                message = reply.get(OsdOpReply.MESSAGE, b"").decode()
                raise IOError(f"status {status}: {message}")
            return frame
        raise IOError("every OSD rejected the request: none is the primary")

    def _connect(self, osd):
        """Returns the connection to an OSD that is specified as ID=HOST:PORT."""
        number, address = osd.split("=")
        if number not in self.connections:
            self.connections[number] = Connection(address, self.options, f"osd.{number}")
        return self.connections[number]


def parse_options():
    parser = argparse.ArgumentParser()
    for name in ("fsid", "tls", "entity", "mode"):
        parser.add_argument("--" + name, required=True)
    for name in ("pool", "pg-num", "epoch"):
        parser.add_argument("--" + name, type=int, required=True)
    parser.add_argument("--osd", action="append", required=True)
    parser.add_argument("command", choices=["put", "get", "ls", "rm"])
    parser.add_argument("arguments", nargs="*")
    return parser.parse_args()


def main():
    options = parse_options()
    client = Client(options)
    if options.command == "put":
        name, path = options.arguments
        client.put(name, Path(path).read_bytes())
    elif options.command == "get":
        name, path = options.arguments
        Path(path).write_bytes(client.get(name))
    elif options.command == "rm":
        client.remove(options.arguments[0])
    else:
        for name in sorted(client.list()):
            print(name)


if __name__ == "__main__":
    main()
