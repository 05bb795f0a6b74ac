"""A CSI client made with protoc and Debian's python3-grpcio, for the soak test and the benchmark."""
import importlib
import subprocess
import sys
import tempfile
from pathlib import Path

import grpc

ROOT = Path(__file__).resolve().parents[2]
with tempfile.TemporaryDirectory() as generated:
    subprocess.run(["protoc", f"-I{ROOT}/protos/csi", "-I/usr/include", f"--python_out={generated}", "csi.proto"], check=True)
    sys.path.insert(0, generated)
    messages = importlib.import_module("csi_pb2")


class Controller:
    def __init__(self, socket):
        self.channel = grpc.insecure_channel(f"unix:{socket}")

    def start(self, method, timeout=120, **fields):
        """Returns a future."""
        request, response = (getattr(messages, method + suffix) for suffix in ("Request", "Response"))
        call = self.channel.unary_unary(f"/csi.v1.Controller/{method}", request.SerializeToString, response.FromString)
        return call.future(request(**fields), timeout=timeout)

    def call(self, method, timeout=120, **fields):
        return self.start(method, timeout, **fields).result()


def capability(file_system):
    return {"mount": {"fs_type": file_system}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}}
