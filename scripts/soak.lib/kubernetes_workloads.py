"""Runs and observes pods that use Cairn's volumes. A workload has the same name as its claim."""

from pathlib import Path

from csi import ROOT
from kubernetes_cluster import STATE, apply, get, get_ready_pods, kubectl, on_node, read_logs, report, wait

DATABASE = ["python3", "-c", (ROOT / "scripts/soak.lib/kubernetes_database.py").read_text()]

# The next two workloads print "pass" each time that they have written and verified a file, and "failed" on an error.
FIO_SCRIPT = """
cd /data
while fio --name=f --size=4m --rw=randwrite --direct=1 --verify=crc32c --rate_iops=300 --output=/dev/null; do
    echo pass
done
echo failed
sleep inf
"""
DD_SCRIPT = """
write_and_verify() {
    dd if=/dev/urandom of=/dev/shm/a bs=64k count=16 status=none || return
    dd if=/dev/shm/a of=/data/a bs=64k conv=fsync status=none || return
    dd if=/data/a bs=64k iflag=direct status=none | cmp - /dev/shm/a
}
while write_and_verify; do
    echo pass
    sleep 1
done
echo failed
sleep inf
"""
FIO = ["sh", "-c", FIO_SCRIPT]
DD = ["sh", "-c", DD_SCRIPT]

LOOP_NBD = ROOT / "tests/Cairn.LoopNbd/bin/Release/net11.0/Cairn.LoopNbd"


def claim(name, file_system, size="1Gi", **annotations):
    """Returns a PersistentVolumeClaim. Its annotations are read by kubernetes_sidecars.py."""
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "annotations": {"type": file_system, **annotations}},
        "spec": {
            "storageClassName": "cairn",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}},
        },
    }


def run_workload(name, command, node=None):
    """Runs a command in a StatefulSet with one pod, on the given node or on any."""
    volumes = [
        {"name": "usr", "hostPath": {"path": "/usr"}},
        {"name": "records", "hostPath": {"path": f"{STATE}/records/{name}", "type": "DirectoryOrCreate"}},
        {"name": "data", "persistentVolumeClaim": {"claimName": name}},
    ]
    container = {
        "name": name,
        "image": "localhost/busybox:1",
        "command": command,
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "volumeMounts": [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes],
    }
    pod = {
        "containers": [container],
        "volumes": volumes,
        "terminationGracePeriodSeconds": 1,
        "nodeSelector": {"kubernetes.io/hostname": node} if node else {},
    }
    labels = {"app": name}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    apply({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec})


def remove_workload(name):
    """Removes the last workload, and waits until no volume is attached."""
    kubectl("delete", "statefulset", name, "--cascade=foreground")
    wait("all volumes are detached", lambda: not get("volumeattachments"))


def read_records(name, node, kind):
    """Returns the lines that a database has recorded on a node. The kinds are found, committed and errors."""
    path = STATE / "records" / name / f"{node}.{kind}"
    return path.read_text().splitlines() if path.exists() else []


def count_committed_rows(name, node):
    """Returns how many rows a database had after its last commit on a node."""
    return int(read_records(name, node, "committed")[-1])


def count_rows_at_first_start(name, node):
    """Returns how many rows a database found when it first started on a node."""
    return int(read_records(name, node, "found")[0])


def wait_for_commits(name):
    """Waits until a database makes progress, and returns the node on which it runs."""
    pods = wait(f"{name} runs", lambda: get_ready_pods(f"-lapp={name}"))
    node = pods[0]["spec"]["nodeName"]
    before = len(read_records(name, node, "committed"))
    wait(f"{name} commits on {node}", lambda: len(read_records(name, node, "committed")) > before + 20, seconds=200)
    return node


def count_passes(name):
    """Returns how often FIO or DD has verified its file, and fails if it has seen an error."""
    lines = read_logs(f"{name}-0").splitlines()
    assert "failed" not in lines, lines
    return lines.count("pass")


def wait_for_passes(name):
    """Waits until FIO or DD has completed a pass that began after this call."""
    before = count_passes(name)
    wait(f"{name} makes progress", lambda: count_passes(name) > before + 1)


def get_file_system_mebibytes(name):
    """Returns the size of a workload's file system, as its pod sees it."""
    columns = kubectl("exec", f"{name}-0", "--", "df", "-mP", "/data").split()
    return int(columns[-5])


def check_expansion(name, file_system):
    """Grows the claim of FIO or DD while it runs."""
    apply(claim(name, file_system, "2Gi"))
    wait("the pod sees the size", lambda: get_file_system_mebibytes(name) > 1800)
    wait_for_passes(name)
    report(f"{file_system} has grown while it was being written")


def find_node_key(node):
    """Returns the name of the directory with a node's key for the installed cluster, or None."""
    for id_file in (STATE / node / "lib/cairn-csi").glob("*/id"):
        name = id_file.parent.name
        if name in kubectl("get", "cm", "-oyaml"):
            return name
    return None


def serve_devices(node):
    """Starts Cairn.LoopNbd in place of the DaemonSet cairn-nbd, on a node that shares this host's kernel."""
    directory = Path("/var/lib/cairn-csi") / wait(f"{node} has a key", lambda: find_node_key(node))
    server = f"{LOOP_NBD} --attach --conf {directory}/cairn.conf --id $(cat {directory}/id)"
    on_node(node, "sh", "-c", f"pkill -9 Cairn.LoopNbd; setsid -f {server} </dev/null >>/var/log/nbd.log 2>&1")
