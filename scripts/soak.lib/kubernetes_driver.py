"""Tests the CSI driver with a Cairn cluster outside of Kubernetes: the parts failover, features and guest."""

import subprocess

from csi import ROOT
from kubernetes_cluster import (
    BASE_VALUES,
    STATE,
    apply,
    get,
    get_ready_pods,
    install,
    kill_node,
    kube,
    kubectl,
    on_node,
    report,
    select_pod,
    start_node,
    wait,
)
from kubernetes_sidecars import find_controller
from kubernetes_workloads import (
    DATABASE,
    DD,
    FIO,
    check_expansion,
    claim,
    count_committed_rows,
    count_rows_at_first_start,
    read_records,
    remove_workload,
    run_workload,
    serve_devices,
    wait_for_commits,
    wait_for_passes,
)

EXTERNAL = STATE / "metal"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"


def run_with_external_cluster(*command):
    return kube("in", "env", f"CAIRN_CONF={EXTERNAL}/cairn.conf", *command)


def prepare_external_cluster():
    """Starts a cluster, and gives Kubernetes its configuration and a key, as docs/kubernetes.md describes."""
    EXTERNAL.mkdir()
    run_with_external_cluster(ROOT / "scripts/soak.lib/external-cluster")
    run_with_external_cluster("cairn", "pool", "create", "kubernetes", "--pg-num", 16)

    osd_caps = "profile volumes-admin pool=kubernetes"
    mon_caps = "allow r, profile volumes-admin pool=kubernetes, profile volume-host-issuer user=client.k8s-*"
    run_with_external_cluster("cairn", "auth", "add", "client.kubernetes", "osd", osd_caps, "mon", mon_caps)
    run_with_external_cluster("cairn", "auth", "issue", "client.kubernetes", "--output-dir", STATE / "keys")

    files = [f"--from-file={EXTERNAL}/cairn.conf", f"--from-file={EXTERNAL}/tls/ca.crt"]
    kubectl("create", "configmap", "cairn-cluster", *files)
    kubectl("create", "secret", "generic", "cairn-controller", f"--from-file={STATE}/keys")


def install_driver():
    """Installs the driver, and starts the database 'db'."""
    prepare_external_cluster()
    # At first, cairn-nbd runs on all nodes, although they have no NBD driver.
    install(BASE_VALUES | {"nbd": {}}, "--wait", "--timeout=10m")
    report("the driver is installed, and each node has its own key")

    apply(claim("db", "ext4"))
    run_workload("db", DATABASE)
    wait("an event names the module", lambda: "nbd kernel module is not loaded" in kubectl("get", "events"))
    report("a node without the nbd module reports that in an event")

    install(BASE_VALUES)
    wait("cairn-nbd has stopped", lambda: not get("pods", "-lapp=cairn-nbd"))
    for node in "n1", "n2":
        serve_devices(node)
    wait_for_commits("db")
    report("a database runs")


def has_database_left(node):
    """Returns whether the database's pod has been scheduled on another node."""
    return any(pod["spec"].get("nodeName", node) != node for pod in get("pods", "-lapp=db"))


def fail_over(old_node):
    """Declares the database's node out of service, and returns the node on which the database resumes."""
    kubectl("taint", "node", old_node, OUT_OF_SERVICE)
    wait("the pod has moved", lambda: has_database_left(old_node))
    return wait_for_commits("db")


def check_no_commit_lost(old_node, new_node):
    committed = count_committed_rows("db", old_node)
    found = int(read_records("db", new_node, "found")[-1])
    assert found >= committed, f"found {found} rows, but {committed} were committed"
    errors = read_records("db", new_node, "errors")
    assert not errors, errors
    report(f"{new_node} found {found} rows, and {old_node} had committed {committed}")


def return_to_service(node):
    kubectl("taint", "node", node, f"{OUT_OF_SERVICE}-")
    wait("the driver is ready", lambda: len(get_ready_pods("-lapp in (cairn-node, cairn-controller)")) == 4)


def check_killed_node():
    old_node = wait_for_commits("db")
    kill_node(old_node)
    report(f"{old_node} is killed")
    new_node = fail_over(old_node)

    start_node(old_node)
    serve_devices(old_node)
    check_no_commit_lost(old_node, new_node)
    return_to_service(old_node)


def check_frozen_node():
    old_node = wait_for_commits("db")
    on_node(old_node, "bash", "-c", "kill -STOP -1")
    report(f"{old_node} is frozen")
    new_node = fail_over(old_node)

    # The kubelet wakes last, because it would stop the old pod.
    on_node(old_node, "bash", "-c", "kill -CONT $(ps -eo pid=,comm= | grep -v kubelet | cut -c 1-7) || true")
    errors = wait("the old pod's write fails", lambda: read_records("db", old_node, "errors"))
    report(f"the old pod's write is refused: {errors[0]}")
    on_node(old_node, "bash", "-c", "kill -CONT -1")

    check_no_commit_lost(old_node, new_node)
    return_to_service(old_node)
    wait(
        "the frozen node has removed its device", lambda: "pvc-" not in on_node(old_node, "cairn", "volume", "attached")
    )


def check_failover():
    """Checks that the database moves to another node without losing a commit."""
    check_killed_node()
    check_frozen_node()


def restart_pod(app, node, *options):
    """Deletes an application's pod on a node, and waits for its replacement."""
    selection = select_pod(app, node)
    kubectl("delete", "pod", *selection, *options)
    wait(f"{app} is ready on {node}", lambda: get_ready_pods(*selection))


def find_volume_id(claim_name):
    for volume in get("pv"):
        if volume["spec"]["claimRef"]["name"] == claim_name:
            return volume["spec"]["csi"]["volumeHandle"]
    raise AssertionError(f"the claim {claim_name} has no volume")


def check_features():
    """Checks snapshots, restarts of the node plugin, and expansion."""
    committed = count_committed_rows("db", wait_for_commits("db"))
    volume_id = find_volume_id("db")
    snapshot = find_controller().call("CreateSnapshot", name="monday", source_volume_id=volume_id).snapshot
    apply(claim("copy", "ext4", snapshot=snapshot.snapshot_id), claim("fio", "xfs"))
    run_workload("copy", DATABASE)
    run_workload("fio", FIO, "n1")
    copy_node = wait_for_commits("copy")
    assert count_rows_at_first_start("copy", copy_node) >= committed
    report("the clone of a snapshot of the running database has every committed row")

    for options in [], ["--force", "--grace-period=0"], []:
        wait_for_passes("fio")
        restart_pod("cairn-node", "n1", *options)
    report("the plugin was restarted three times under fio --verify")

    check_expansion("fio", "xfs")
    kubectl("delete", "statefulset", "copy", "fio")


def check_guest():
    """Checks the real cairn-nbd on n4, a virtual machine whose root file system is Cairn's image."""
    root = STATE / "guest"
    subprocess.run(["umoci", "raw", "unpack", "--image", f"{STATE}/cairn:1", root], check=True, capture_output=True)
    kube("guest", 4, ROOT / "artifacts/guest-kernel", root)
    apply(claim("real", "ext4"))
    run_workload("real", DD, "n4")
    wait_for_passes("real")
    report("a pod writes through the kernel's nbd driver")

    kubectl("exec", "daemonset/cairn-nbd", "--", "sh", "-c", "cairn volume attached | grep nbd0")
    for app in "cairn-nbd", "cairn-node":
        restart_pod(app, "n4")
        wait_for_passes("real")
        report(f"it had no error while {app} was replaced")

    check_expansion("real", "ext4")
    remove_workload("real")
    kill_node("n4")
    kubectl("delete", "node", "n4")
