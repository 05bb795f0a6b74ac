"""Reads single fields of an OSD's encoded status, so that the benchmarks need no Protobuf library."""
from processes import BenchError

# A field's tag consists of its number, followed by three bits for its wire type.
WIRE_TYPE_BITS = 3
WIRE_TYPE_MASK = 0b111
VARINT = 0
FIXED64 = 1
LENGTH_DELIMITED = 2
FIXED32 = 5
FIXED_SIZES = {FIXED64: 8, FIXED32: 4}


def find(message, number):
    """Returns a field of an encoded message: an integer for a varint, and otherwise its bytes."""
    remaining = iter(message)
    while True:
        tag = _read_varint(remaining)
        if tag == 0:
            raise BenchError(f"the status of an OSD has no field {number}")
        value = _read_value(remaining, tag & WIRE_TYPE_MASK)
        if tag >> WIRE_TYPE_BITS == number:
            return value


def _read_value(remaining, wire_type):
    if wire_type == VARINT:
        return _read_varint(remaining)
    if wire_type == LENGTH_DELIMITED:
        size = _read_varint(remaining)
    else:
        size = FIXED_SIZES[wire_type]
    value = bytearray()
    for _ in range(size):
        value.append(next(remaining))
    return bytes(value)


def _read_varint(remaining):
    """Reads seven bits from each byte, up to a byte without the high bit. Returns 0 at the end of the message."""
    value = 0
    for index, byte in enumerate(remaining):
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            break
    return value
