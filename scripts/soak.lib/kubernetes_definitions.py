"""Checks csi.proto and the chart against Kubernetes, without installing anything."""

import re
import shutil
import zlib
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from csi import messages
from kubernetes_cluster import CHART, helm, kubectl, report

GZIP_HEADER = b"\x1f\x8b\x08\0\0\0\0\0"
GZIP_WINDOW_BITS = 31
COMPRESSED_SIZE_MAX = 50000


def find_kubelet_descriptor():
    """Returns the descriptor of csi.proto that is embedded in the kubelet. Go stores descriptors in gzip format."""
    kubelet = Path(shutil.which("kubelet")).read_bytes()
    for match in re.finditer(GZIP_HEADER, kubelet):
        compressed = kubelet[match.start() : match.start() + COMPRESSED_SIZE_MAX]
        try:
            descriptor = zlib.decompressobj(GZIP_WINDOW_BITS).decompress(compressed)
        except zlib.error:
            continue
        if b"NodeStageVolume" in descriptor:
            return descriptor
    raise AssertionError("the kubelet has no descriptor of csi.proto")


def describe_message(message, path):
    """Yields a line of text for each field and enumeration value of a message, and of the messages nested in it."""
    for field in message.field:
        kind = f"type {field.type} {field.type_name}, label {field.label}, oneof {field.HasField('oneof_index')}"
        yield f"{path}.{field.name} = {field.number}: {kind}"
    for enumeration in message.enum_type:
        for value in enumeration.value:
            yield f"{path}.{enumeration.name}.{value.name} = {value.number}"
    for nested in message.nested_type:
        yield from describe_message(nested, f"{path}.{nested.name}")


def describe_file(descriptor):
    """Returns a set with a line of text for each definition in a serialized file descriptor."""
    file = FileDescriptorProto.FromString(descriptor)
    definitions = set()
    for message in file.message_type:
        definitions.update(describe_message(message, f"{file.package}.{message.name}"))
    for service in file.service:
        for method in service.method:
            definitions.add(f"{service.name}.{method.name}({method.input_type}) returns {method.output_type}")
    return definitions


def check_protocol():
    """Checks that Cairn's csi.proto is a subset of the kubelet's."""
    ours = describe_file(messages.DESCRIPTOR.serialized_pb)
    theirs = describe_file(find_kubelet_descriptor())
    assert ours <= theirs, ours - theirs
    report(f"all {len(ours)} definitions in csi.proto match the kubelet's")


def check_chart():
    """Validates the chart with and without a Cairn cluster in pods."""
    settings = "image=cairn,sidecars.registry=sidecars,s3.enabled=true,web.enabled=true"
    for values in ["-f", CHART / "examples/cluster-values.yaml"], []:
        arguments = [CHART, "--set", settings, *values]
        helm("lint", "--strict", *arguments)
        manifests = helm("template", *arguments)
        kubectl("apply", "--dry-run=server", "--validate=strict", "-f-", stdin=manifests)
    report("the chart passes helm lint and a server-side dry run in both modes")
