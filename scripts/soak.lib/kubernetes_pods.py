"""Tests a Cairn cluster that runs in pods on three nodes: the part cluster. Each check builds on the previous one."""

import json
import subprocess

from kubernetes_cluster import (
    BASE_VALUES,
    STATE,
    WAIT_FOR_JOBS,
    apply,
    are_all_ready,
    cairn,
    find_pod,
    get_ready_pods,
    helm,
    install,
    kube,
    kubectl,
    on_node,
    query_cairn,
    read_logs,
    report,
    select_pod,
    start_node,
    try_cairn,
    try_install,
    try_kubectl,
    wait,
    wait_until_no_pods,
)
from kubernetes_workloads import (
    DATABASE,
    claim,
    count_committed_rows,
    count_rows_at_first_start,
    read_records,
    remove_workload,
    run_workload,
    serve_devices,
    wait_for_commits,
)

NODES = ["n1", "n2", "n3"]
MONITORS = [
    {"node": "n1", "address": "10.99.0.1"},
    {"node": "n2", "address": "10.99.0.2"},
    {"node": "n3", "address": "10.99.0.3"},
]
DIRECTORY = {"path": "/var/lib/osd", "size": "4GiB"}
MISTYPED_DIRECTORY = DIRECTORY | {"path": "/var/lib/ods"}

# While this file exists on a node, its monitor's pod waits instead of starting the daemon.
HOLD_FILE = "/var/lib/cairn-pods/hold"


def with_cluster(values, **changes):
    """Returns the chart's values with changes to the section 'cluster'."""
    return values | {"cluster": values["cluster"] | changes}


def get_quorum():
    """Returns the sorted names of the monitors that are full members of the quorum."""
    monitors = query_cairn("mon", "stat")["monitors"]
    return sorted(monitor["name"] for monitor in monitors if monitor["in_quorum"] and not monitor["joining"])


def read_monitor_logs():
    return read_logs("-lapp=cairn-mon")


def read_osd_logs():
    """Returns the logs of the first OSD on each node."""
    return read_logs("-lapp=cairn-osd", "-cosd-0")


def expect_refused_upgrade(values, reason):
    """Checks that the chart's hook refuses an upgrade, and shows the reason."""
    assert not try_install(values).succeeded, "the upgrade was not refused"
    log = kubectl("logs", "job/cairn-ok-to-upgrade")
    assert reason in log, log


def create_loop_device(node):
    """Returns the path of a blank device. It is removed when the process that keeps it open ends with the node."""
    subprocess.run(["truncate", "-s", "4G", STATE / "disk"], check=True)
    script = f"""
        device=$(losetup -f --show {STATE}/disk)
        setsid -f sleep inf <$device &>/dev/null
        losetup -d $device
        echo $device
    """
    return on_node(node, "bash", "-c", script)


def prepare_nodes():
    """Starts the third node, creates the disks, and returns the chart's values for a cluster on all of them."""
    start_node("n3")
    device = create_loop_device("n3")
    for node in NODES:
        on_node(node, "mkdir", DIRECTORY["path"], MISTYPED_DIRECTORY["path"])

    cluster = {
        "enabled": True,
        "monitors": MONITORS,
        "disks": {"n1": [DIRECTORY], "n2": [DIRECTORY], "n3": [{"path": device}, DIRECTORY]},
        "monResources": {"requests": None},
        "osdResources": {"requests": None},
    }
    return BASE_VALUES | {"cluster": cluster}


def check_installation(values):
    """Installs the cluster with one monitor, and starts the database 'inner'."""
    install(with_cluster(values, monitors=MONITORS[:1]), *WAIT_FOR_JOBS)
    for node in NODES:
        serve_devices(node)
    apply(claim("inner", "ext4"))
    run_workload("inner", DATABASE, "n1")
    wait_for_commits("inner")

    assert "ceph_" in kube("in", "curl", "-s", "10.99.0.1:9283/metrics")
    kube("in", "curl", "-sf", "10.99.0.3:9291/metrics")
    permissions = on_node("n1", "stat", "-c%a", "/var/lib/osd", "/var/lib/osd/block").split()
    assert permissions == ["700", "600"], permissions
    report(f"Cairn runs in pods: {try_cairn('health').output}")


def check_monitor_changes(values):
    wrong_address = "10.99.0.33"
    install(with_cluster(values, monitors=[*MONITORS[:2], {"node": "n3", "address": wrong_address}]))
    wait("the wrong address is known", lambda: wrong_address in try_cairn("mon", "stat").output)
    install(values, *WAIT_FOR_JOBS)
    assert get_quorum() == NODES

    cairn("mon", "rm", "n1")
    install(with_cluster(values, monitors=MONITORS[1:]), *WAIT_FOR_JOBS)
    on_node("n1", "bash", "-c", "rm -r /var/lib/cairn-pods/*/mon")
    install(values, *WAIT_FOR_JOBS)
    assert get_quorum() == NODES
    report("one monitor became three despite a wrong address, and the first was removed and added again")


def check_upgrade_needs_spare_monitor(values):
    """Leaves the monitor on n3 down."""
    on_node("n3", "touch", HOLD_FILE)
    kubectl("delete", "pod", find_pod("cairn-mon", "n3"))
    wait("a monitor is down", lambda: get_quorum() == ["n1", "n2"])
    expect_refused_upgrade(values, "quorum")
    report("an upgrade without a spare monitor was refused")


def check_quorum_recovery(values):
    for node in "n1", "n2":
        on_node(node, "touch", HOLD_FILE)
    kubectl("delete", "pod", "-lapp=cairn-mon")
    wait("the monitors wait", lambda: read_monitor_logs().count("'hold'") == 3)

    promote = "cairn-mon promote --id ${NODE//./-} --conf /state/*/mon/cairn.conf --osd $ADDRESS:6801"
    kubectl("exec", find_pod("cairn-mon", "n1"), "--", "bash", "-c", f"{promote} --yes-i-really-mean-it")
    for node in "n2", "n3":
        on_node(node, "bash", "-c", "cd /var/lib/cairn-pods; rm -r */mon/mon.* hold")
    wait("two monitors run without a quorum", lambda: read_monitor_logs().count("is listening on") == 2)

    on_node("n1", "rm", HOLD_FILE)
    install(values, "--no-hooks", *WAIT_FOR_JOBS)
    assert get_quorum() == NODES
    report("the quorum was restored from one monitor")


def check_revoked_key(values):
    cairn("auth", "revoke", "client.osd-hosts", "--since", "now")
    kubectl("delete", "secret/cairn-host")
    install(values, *WAIT_FOR_JOBS)
    wait("the new key is in use", lambda: are_all_ready("-lapp in (cairn-mon, cairn-ok-to-stop)"))
    report("a revoked key was replaced")


def check_mistyped_directory(values):
    disks = values["cluster"]["disks"] | {"n1": [MISTYPED_DIRECTORY]}
    install(with_cluster(values, disks=disks))
    wait("the typo is reported", lambda: "on none of the disks" in read_osd_logs())
    install(values, *WAIT_FOR_JOBS)
    assert sum(len(host["osds"]) for host in query_cairn("host", "ls")) == 4
    report("a mistyped directory created no OSD, and was corrected")


def check_omitted_disks(values):
    fewer_disks = with_cluster(values, disks={"n1": [], "n2": [DIRECTORY], "n3": [DIRECTORY]})
    expect_refused_upgrade(fewer_disks, "for the unlisted ones first: n1 n3")
    fewer_nodes = with_cluster(values, disks={"n1": [DIRECTORY]})
    expect_refused_upgrade(fewer_nodes, "for the unlisted ones first: n2 n3")
    report("upgrades that leave out disks or nodes were refused")


def run_in_first_osd(node, script):
    kubectl("exec", find_pod("cairn-osd", node), "-cosd-0", "--", "sh", "-c", script)


def check_unready_pods(values):
    # Hiding these files makes the readiness probe fail, although the OSD keeps running.
    for node in "n1", "n2":
        run_in_first_osd(node, "mkdir /tmp/kept; mv /tmp/ready /tmp/osd /tmp/kept")
    wait("two pods are not ready", lambda: len(get_ready_pods("-lapp=cairn-osd")) == 1)
    expect_refused_upgrade(values, "would be restarted together")

    for node in "n1", "n2":
        run_in_first_osd(node, "mv /tmp/kept/* /tmp")
    wait("all pods are ready", lambda: are_all_ready("-lapp=cairn-osd"))
    report("an upgrade that would restart two nodes together was refused")


def lose_files(node, pattern):
    """Removes files from a node, and restarts its OSDs."""
    on_node(node, "bash", "-c", f"rm -r {pattern}")
    kubectl("delete", "pod", *select_pod("cairn-osd", node))


def wait_for_recovery(osd):
    cairn("wait", "osd", osd, "up")
    cairn("wait", "clean")


def check_disk_replacement():
    osds_by_host = {host["host"]: host["osds"] for host in query_cairn("host", "ls")}
    osd = osds_by_host["n2"][0]
    try_cairn("osd", "replace", "--now", osd)
    wait("the former disk is idle", lambda: "have replaced" in read_osd_logs())
    lose_files("n2", "/var/lib/osd/*")
    wait_for_recovery(osd)

    lose_files("n2", "/var/lib/cairn-pods/*/osd.*")
    wait("the key is missed", lambda: "waiting for the key" in read_osd_logs())
    issue = f"cd /tmp; cairn auth issue osd.{osd} --output-dir . >/dev/null && tar -c osd.{osd}.crt osd.{osd}.key"
    archive = kubectl("exec", "deploy/cairn-tools", "--", "sh", "-c", issue)
    extract = f"tar -C /state/*/osd.{osd}/tls -x"
    kubectl("exec", "-i", find_pod("cairn-osd", "n2"), "--", "sh", "-c", extract, stdin=archive)
    wait_for_recovery(osd)
    report("a disk was replaced, and its OSD got a new key after the node had lost its state")


def can_drain():
    """Returns whether the disruption budget allows the eviction of a guard pod, without evicting it."""
    guards = wait("a guard runs", lambda: get_ready_pods("-lapp=cairn-guard"))
    name = guards[0]["metadata"]["name"]
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": name},
        "deleteOptions": {"dryRun": ["All"]},
    }
    path = f"/api/v1/namespaces/default/pods/{name}/eviction"
    return try_kubectl("create", "--raw", path, "-f-", stdin=json.dumps(eviction)).succeeded


def check_disruption_budget():
    wait("a node can be drained", can_drain)
    try_cairn("pool", "set", "kubernetes", "min_size", 3)
    wait("no node can be drained", lambda: not can_drain())
    try_cairn("pool", "set", "kubernetes", "min_size", 2)
    wait("a node can be drained again", can_drain)

    kubectl("drain", "n3", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=5m")
    wait("no second node can be drained", lambda: not can_drain())
    kubectl("uncordon", "n3")
    report("the disruption budget follows ok-to-stop")


def is_upgraded():
    """Returns whether all six pods of daemons run the new image, and fails if two of one kind are down at once."""
    pods = get_ready_pods("-lapp in (cairn-mon, cairn-osd)")
    apps = [pod["metadata"]["labels"]["app"] for pod in pods]
    assert apps.count("cairn-mon") >= 2, apps
    assert apps.count("cairn-osd") >= 2, apps
    upgraded = [pod for pod in pods if pod["spec"]["containers"][0]["image"].endswith(":2")]
    return len(upgraded) == 6


def check_rolling_upgrade(values):
    new_values = with_cluster(values, encrypt=True, options={"ms_mode": "crc"})
    install(new_values | {"image": "localhost/cairn:2"})
    wait("all daemons are upgraded", is_upgraded)
    wait_for_commits("inner")
    assert read_records("inner", "n1", "found") == ["0"], "the database was restarted"
    assert not read_records("inner", "n1", "errors")
    report("a rolling upgrade replaced one pod at a time, and the database had no error")

    # This kernel may lack dm-crypt, so 'scripts/soak encryption pods' creates the encrypted OSDs.
    wait("the mode has changed", lambda: query_cairn("encryption", "status")["mode"] == "crc")
    key = kubectl("get", "secret/cairn-recovery-key", '-ogo-template={{index .data "recovery.key" | base64decode}}')
    kubectl("exec", "-i", "deploy/cairn-tools", "--", "cairn", "encryption", "recovery-key", "confirm", "-", stdin=key)
    assert query_cairn("encryption", "status")["encrypt_new_osds"]
    report("that upgrade also changed the connection mode, and created the recovery key")


def check_reinstallation(values):
    remove_workload("inner")
    helm("uninstall", "cairn")
    wait_until_no_pods()
    install(values, "--wait", "--timeout=15m")
    run_workload("inner", DATABASE, "n2")
    node = wait_for_commits("inner")
    assert count_rows_at_first_start("inner", node) >= count_committed_rows("inner", "n1")
    report("after uninstalling and installing again, the database has every row")


def check_cluster():
    values = prepare_nodes()
    check_installation(values)
    check_monitor_changes(values)
    check_upgrade_needs_spare_monitor(values)
    check_quorum_recovery(values)
    check_revoked_key(values)
    check_mistyped_directory(values)
    check_omitted_disks(values)
    check_unready_pods(values)
    check_disk_replacement()
    check_disruption_budget()
    check_rolling_upgrade(values)
    check_reinstallation(values)
