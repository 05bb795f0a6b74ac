"""A CSI client made with protoc and Debian's python3-grpcio, for the soak test and the benchmark."""

import importlib
import subprocess
import sys
import tempfile
from pathlib import Path

import grpc

ROOT = Path(__file__).resolve().parents[2]


def compile_messages():
    """Compiles csi.proto, and returns the module that has its message classes."""
    with tempfile.TemporaryDirectory() as generated:
        includes = [f"-I{ROOT}/protos/csi", "-I/usr/include"]
        subprocess.run(["protoc", *includes, f"--python_out={generated}", "csi.proto"], check=True)
        sys.path.insert(0, generated)
        return importlib.import_module("csi_pb2")


messages = compile_messages()


class Controller:
    """A connection to the Controller service of a CSI driver."""

    def __init__(self, socket):
        self.channel = grpc.insecure_channel(f"unix:{socket}")

    def start(self, method, timeout=120, **fields):
        """Sends a request with these fields, and returns a future of the response."""
        request_type = getattr(messages, f"{method}Request")
        response_type = getattr(messages, f"{method}Response")
        path = f"/csi.v1.Controller/{method}"
        call = self.channel.unary_unary(path, request_type.SerializeToString, response_type.FromString)
        return call.future(request_type(**fields), timeout=timeout)

    def call(self, method, timeout=120, **fields):
        """Sends a request with these fields, and returns the response."""
        return self.start(method, timeout, **fields).result()


def capability(file_system):
    """Returns the VolumeCapability of a file system that one node writes to."""
    return {"mount": {"fs_type": file_system}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}}
