"""Stands in for the CSI sidecars, whose images are not available to the soak test."""

import json
import threading
import time

import grpc

from csi import Controller, capability
from kubernetes_cluster import STATE, apply, get, report, try_kubectl, wait

DRIVER = "csi.cairn.storage"
CONTROLLER_SOCKETS = "n*/lib/kubelet/pods/*/volumes/kubernetes.io~empty-dir/csi/csi.sock"


def find_controller():
    """Connects to a controller on a node that is not frozen. Returns None if there is none."""
    for number, socket in enumerate(STATE.glob(CONTROLLER_SOCKETS)):
        # The socket's own path is too long for a socket address.
        link = STATE / f"controller-{threading.get_ident()}-{number}"
        link.unlink(missing_ok=True)
        link.symlink_to(socket)
        try:
            Controller(link).call("ControllerGetCapabilities", timeout=1)
            return Controller(link)
        except grpc.RpcError:
            continue
    return None


def call_controller(method, **fields):
    controller = wait("a controller runs", find_controller)
    return controller.call(method, timeout=20, **fields)


def patch(item, changes, *options):
    """Changes an API object. A failure is ignored, because the object may have been deleted."""
    try_kubectl("patch", item["kind"], item["metadata"]["name"], "--type=merge", "-p", json.dumps(changes), *options)


def requested_size(claim):
    """Returns the size that a claim asks for, such as 1Gi."""
    return claim["spec"]["resources"]["requests"]["storage"]


def capacity_range(claim):
    gibibytes = int(requested_size(claim).removesuffix("Gi"))
    return {"required_bytes": gibibytes << 30}


def volume_name(claim):
    return f"pvc-{claim['metadata']['uid']}"


def provision(claim):
    """Creates a claim's volume. Its annotation 'type' names the file system, and 'snapshot' a snapshot to restore."""
    annotations = claim["metadata"].get("annotations", {})
    source = None
    if "snapshot" in annotations:
        source = {"snapshot": {"snapshot_id": annotations["snapshot"]}}

    created = call_controller(
        "CreateVolume",
        name=volume_name(claim),
        capacity_range=capacity_range(claim),
        volume_content_source=source,
        volume_capabilities=[capability(annotations["type"])],
    )
    spec = {
        "capacity": {"storage": requested_size(claim)},
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "cairn",
        "claimRef": {key: claim["metadata"][key] for key in ("name", "namespace", "uid")},
        "csi": {"driver": DRIVER, "volumeHandle": created.volume.volume_id, "fsType": annotations["type"]},
    }
    apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": volume_name(claim)}, "spec": spec})


def resize(claim, volume):
    """Grows a claim's volume, and asks the kubelet to grow the file system."""
    size = requested_size(claim)
    volume_id = volume["spec"]["csi"]["volumeHandle"]
    call_controller("ControllerExpandVolume", volume_id=volume_id, capacity_range=capacity_range(claim))
    patch(volume, {"spec": {"capacity": {"storage": size}}})
    status = {"allocatedResources": {"storage": size}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
    patch(claim, {"status": status}, "--subresource=status")


def attach(attachment, source, node_id):
    """Publishes a volume to a node. An annotation keeps the node's ID, which may be gone when it is detached."""
    patch(attachment, {"metadata": {"finalizers": [f"{DRIVER}/attacher"], "annotations": {"node": node_id}}})
    call_controller(
        "ControllerPublishVolume",
        volume_id=source["volumeHandle"],
        node_id=node_id,
        volume_capability=capability(source["fsType"]),
    )
    patch(attachment, {"status": {"attached": True}}, "--subresource=status")


def detach(attachment, source):
    node_id = attachment["metadata"]["annotations"]["node"]
    call_controller("ControllerUnpublishVolume", volume_id=source["volumeHandle"], node_id=node_id)
    patch(attachment, {"metadata": {"finalizers": None}})


def reconcile_claim(claim, volumes):
    volume = volumes.get(volume_name(claim))
    if volume is None:
        provision(claim)
    elif volume["spec"]["capacity"]["storage"] != requested_size(claim):
        resize(claim, volume)


def reconcile_attachment(attachment, volumes, nodes):
    source = volumes[attachment["spec"]["source"]["persistentVolumeName"]]["spec"]["csi"]
    if "deletionTimestamp" in attachment["metadata"]:
        detach(attachment, source)
    elif not attachment["status"]["attached"]:
        drivers = nodes[attachment["spec"]["nodeName"]]["spec"]["drivers"] or []
        for driver in drivers:
            attach(attachment, source, driver["nodeID"])


def index_by_name(items, kind):
    return {item["metadata"]["name"]: item for item in items if item["kind"] == kind}


def reconcile(items):
    """Acts once on each claim and attachment. A call that fails is repeated in the next round."""
    volumes = index_by_name(items, "PersistentVolume")
    nodes = index_by_name(items, "CSINode")
    for item in items:
        try:
            if item["kind"] == "PersistentVolumeClaim":
                reconcile_claim(item, volumes)
            elif item["kind"] == "VolumeAttachment":
                reconcile_attachment(item, volumes, nodes)
        except grpc.RpcError as error:
            report(f"  ({item['kind']}: {error.details()})")


def reconcile_forever():
    while True:
        time.sleep(1)
        try:
            items = get("pvc,pv,volumeattachments,csinodes")
        except AssertionError:
            # The API server is busy, or the test has ended.
            continue
        reconcile(items)


def start_sidecars():
    """Provisions, attaches and resizes volumes in the background until the process exits."""
    threading.Thread(target=reconcile_forever, daemon=True).start()
