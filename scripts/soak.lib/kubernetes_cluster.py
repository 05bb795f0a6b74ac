"""Controls the cluster of scripts/soak.lib/kube, and plays the CSI sidecars, whose images are not available to the soak test."""
import json
import os
import subprocess
import threading
import time
from pathlib import Path

import grpc

from csi import ROOT, Controller, capability

D = Path(os.environ["D"])
DRIVER = "csi.cairn.storage"
STARTED = time.monotonic()


def ok(what):
    print(f"{time.monotonic() - STARTED:5.0f} s  {what}", flush=True)


def kube(*arguments, text=None, check=True):
    done = subprocess.run([ROOT / "scripts/soak.lib/kube", *map(str, arguments)], input=text or "", capture_output=True, text=True)
    assert done.returncode == 0 or not check, f"{arguments} failed: {done.stdout}{done.stderr}"
    return done.stdout.strip() if done.returncode == 0 else f"failed: {done.stderr}"


def kubectl(*arguments, **options):
    return kube("in", "kubectl", *arguments, **options)


def helm(*arguments, **options):
    return kube("in", "env", f"HOME={D}", "helm", *arguments, **options)


def get(kinds, *arguments):
    return json.loads(kubectl("get", kinds, *arguments, "-ojson"))["items"]


def apply(*items):
    kubectl("apply", "-f-", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def patch(item, changes, *arguments):
    kubectl("patch", item["kind"], item["metadata"]["name"], "--type=merge", "-p", json.dumps(changes), *arguments, check=False)


def wait(what, condition, seconds=600):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(1)
    return result


def is_ready(pod):
    conditions = pod["status"].get("conditions", [])
    return "deletionTimestamp" not in pod["metadata"] and any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)


def find_controller():
    """Connects to a controller on a node that is not frozen. The link shortens the socket's path."""
    for number, socket in enumerate(D.glob("n*/lib/kubelet/pods/*/volumes/kubernetes.io~empty-dir/csi/csi.sock")):
        link = D / f"controller-{threading.get_ident()}-{number}"
        link.unlink(missing_ok=True)
        link.symlink_to(socket)
        try:
            Controller(link).call("ControllerGetCapabilities", timeout=1)
            return Controller(link)
        except grpc.RpcError:
            continue
    return None


class Sidecars(threading.Thread):
    """Provisions, attaches and resizes. A claim's annotation 'snapshot' names the snapshot to restore."""

    def __init__(self):
        super().__init__(daemon=True)
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(1):
            try:
                items = get("pvc,pv,volumeattachments,csinodes")
            except AssertionError:  # The API server is busy, or the soak has ended.
                continue
            self.named = {(item["kind"], item["metadata"]["name"]): item for item in items}
            for item in items:
                try:
                    {"PersistentVolumeClaim": self.serve_claim, "VolumeAttachment": self.serve_attachment}.get(item["kind"], id)(item)
                except grpc.RpcError as error:
                    ok(f"  ({item['kind']}: {error.details()})")

    def call(self, method, **fields):
        return wait("a controller runs", find_controller).call(method, timeout=20, **fields)

    def serve_claim(self, claim):
        name, size = f"pvc-{claim['metadata']['uid']}", claim["spec"]["resources"]["requests"]["storage"]
        annotations, required = claim["metadata"].get("annotations", {}), {"required_bytes": int(size.removesuffix("Gi")) << 30}
        volume = self.named.get(("PersistentVolume", name))
        if not volume:
            source = {"snapshot": {"snapshot_id": annotations["snapshot"]}} if "snapshot" in annotations else None
            created = self.call("CreateVolume", name=name, capacity_range=required, volume_content_source=source,
                                volume_capabilities=[capability(annotations["type"])])
            apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": {
                "capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], "storageClassName": "cairn",
                "claimRef": {key: claim["metadata"][key] for key in ("name", "namespace", "uid")},
                "csi": {"driver": DRIVER, "volumeHandle": created.volume.volume_id, "fsType": annotations["type"]}}})
        elif volume["spec"]["capacity"]["storage"] != size:
            self.call("ControllerExpandVolume", volume_id=volume["spec"]["csi"]["volumeHandle"], capacity_range=required)
            patch(volume, {"spec": {"capacity": {"storage": size}}})
            status = {"allocatedResources": {"storage": size}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
            patch(claim, {"status": status}, "--subresource=status")

    def serve_attachment(self, attachment):
        volume = self.named["PersistentVolume", attachment["spec"]["source"]["persistentVolumeName"]]["spec"]["csi"]
        annotations = attachment["metadata"].get("annotations", {})
        if "deletionTimestamp" in attachment["metadata"]:
            self.call("ControllerUnpublishVolume", volume_id=volume["volumeHandle"], node_id=annotations["node"])
            patch(attachment, {"metadata": {"finalizers": None}})
        elif not attachment["status"]["attached"]:
            for driver in self.named["CSINode", attachment["spec"]["nodeName"]]["spec"]["drivers"] or []:
                patch(attachment, {"metadata": {"finalizers": [f"{DRIVER}/attacher"], "annotations": {"node": driver["nodeID"]}}})
                self.call("ControllerPublishVolume", volume_id=volume["volumeHandle"], node_id=driver["nodeID"],
                          volume_capability=capability(volume["fsType"]))
                patch(attachment, {"status": {"attached": True}}, "--subresource=status")
