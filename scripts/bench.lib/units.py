"""Units of size, in bytes."""

KIB = 1 << 10
MIB = 1 << 20
GIB = 1 << 30
GB = 10**9
