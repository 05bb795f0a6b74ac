"""The scenarios of 'scripts/soak kubernetes'. The nodes n1 to n3 share this host's kernel, so Cairn.LoopNbd serves their devices."""
import argparse
import json
import os
import re
import shutil
import subprocess
import zlib
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from csi import ROOT, messages
from kubernetes_cluster import D, Sidecars, apply, find_controller, get, helm, is_ready, kube, kubectl, ok, wait

CHART = ROOT / "scripts/kubernetes"
VALUES = {"image": "localhost/cairn:1", "sidecars": {"enabled": False}, "nbd": {"nodeSelector": {"kubernetes.io/hostname": "n4"}}}

BARE_METAL = """
fsid=$(cat /proc/sys/kernel/random/uuid) at=10.99.0.254
printf '%s\\n' [global] "fsid = $fsid" "mon_host = $at:3300" [mon.a] "mon_addr = $at:3300" "mon_raft_addr = $at:3301" \\
    [osd] "osd_addr = $at:0" "osd_admin_addr = $at:0" "osd_store_size = 4GiB" >$CAIRN_CONF
start() { setsid -f "$@" --conf $CAIRN_CONF </dev/null &>$CAIRN_CONF.$3.log; }
cairn auth init $fsid
for entity in client.admin mon.a; do cairn auth issue --offline $entity; done
cairn-mon mkfs --id a --conf $CAIRN_CONF --new-cluster
start cairn-mon --id a
for id in 0 1 2; do
    read -r uuid </proc/sys/kernel/random/uuid
    cairn osd new $uuid
    cairn auth issue osd.$id
    cairn-osd mkfs --id $id --uuid $uuid --conf $CAIRN_CONF
    start cairn-osd --id $id --set "crush_location=root=default host=host$id"
    cairn wait osd $id up
done
"""

# Records each commit in a directory that outlives the node. At startup, records how many rows the database has.
DATABASE = """
import os, sqlite3, time
def record(kind, value):
    with open(f"/records/{os.environ['NODE']}.{kind}", "a") as file: print(value, file=file)
try:
    database = sqlite3.connect("/data/db", isolation_level=None)
    database.executescript("pragma synchronous = extra; create table if not exists t (i integer primary key, data blob)")
    assert database.execute("pragma integrity_check").fetchone() == ("ok",)
    rows, highest = database.execute("select count(*), max(i) from t").fetchone()
    assert rows == (highest or 0)
    record("found", rows)
    while True:
        rows += 1
        database.execute("insert into t values (?, ?)", (rows, os.urandom(3000)))
        record("committed", rows)
        time.sleep(0.05)
except Exception as error:
    record("errors", repr(error))
    time.sleep(3600)
"""
FIO = ("cd /data; while fio --name=f --size=4m --rw=randwrite --direct=1 --verify=crc32c --rate_iops=300 --output=/dev/null; "
       "do echo pass; done; echo failed; sleep inf")


def install(values, *arguments, **options):
    return helm("upgrade", "--install", "cairn", CHART, "-f-", *arguments, text=json.dumps(values), **options)


def claim(name, file_system, size="1Gi", **annotations):
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": {"name": name, "annotations": {"type": file_system, **annotations}},
            "spec": {"storageClassName": "cairn", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}}


def run_workload(name, command, node=None):
    mounts = {"usr": {"hostPath": {"path": "/usr"}}, "records": {"hostPath": {"path": f"{D}/records/{name}", "type": "DirectoryOrCreate"}},
              "data": {"persistentVolumeClaim": {"claimName": name}}}
    container = {"name": name, "image": "localhost/busybox:1", "command": command,
                 "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
                 "volumeMounts": [{"name": mount, "mountPath": f"/{mount}"} for mount in mounts]}
    pod = {"containers": [container], "volumes": [{"name": mount, **source} for mount, source in mounts.items()],
           "terminationGracePeriodSeconds": 1, "nodeSelector": {"kubernetes.io/hostname": node} if node else {}}
    apply({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name},
           "spec": {"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}}})


def remove_workloads(*names):
    kubectl("delete", "statefulset", *names, "--cascade=foreground")
    wait("all volumes are detached", lambda: not get("volumeattachments"))


def read_records(name, node, kind):
    path = D / "records" / name / f"{node}.{kind}"
    return path.read_text().splitlines() if path.exists() else []


def wait_for_commits(name):
    """Returns the node on which the database runs."""
    node = wait(f"{name} runs", lambda: [p["spec"]["nodeName"] for p in get("pods", f"-lapp={name}") if is_ready(p)])[0]
    before = len(read_records(name, node, "committed"))
    wait(f"{name} commits on {node}", lambda: len(read_records(name, node, "committed")) > before + 20, 200)
    return node


def wait_for_passes(name):
    def count():
        log = kubectl("logs", f"{name}-0", check=False).splitlines()
        assert "failed" not in log, log
        return log.count("pass")
    before = count()
    wait(f"{name} makes progress", lambda: count() > before + 1)


def restart(app, node, *arguments):
    selection = [f"-lapp={app}", f"--field-selector=spec.nodeName={node}"]
    kubectl("delete", "pod", *selection, *arguments)
    wait(f"{app} is ready on {node}", lambda: any(map(is_ready, get("pods", *selection))))


def serve_devices(node):
    """Replaces the DaemonSet cairn-nbd on a node."""
    def find():
        return [path for path in (D / node / "lib/cairn-csi").glob("*/id") if path.parent.name in kubectl("get", "cm", "-oyaml")]
    state = Path("/var/lib/cairn-csi") / wait(f"{node} has a key", find)[0].parent.name
    kube("on", node[1], "sh", "-c", f"pkill -9 Cairn.LoopNbd; setsid -f {ROOT}/tests/Cairn.LoopNbd/bin/Release/net10.0/Cairn.LoopNbd "
         f"--attach --conf {state}/cairn.conf --id $(cat {state}/id) </dev/null >>/var/log/nbd.log 2>&1")


def set_out_of_service(node, is_out):
    kubectl("taint", "node", node, "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute" + ("" if is_out else "-"))


def check_definitions():
    kubelet = Path(shutil.which("kubelet")).read_bytes()
    for match in re.finditer(b"\x1f\x8b\x08\0\0\0\0\0", kubelet):
        try:
            if b"NodeStageVolume" in (descriptor := zlib.decompressobj(31).decompress(kubelet[match.start():match.start() + 50000])):
                break
        except zlib.error:
            continue

    def flatten(message, path):
        yield from ((path, f.name, f.number, f.type, f.type_name, f.label, f.HasField("oneof_index")) for f in message.field)
        yield from ((path, e.name, v.name, v.number) for e in message.enum_type for v in e.value)
        yield from (item for nested in message.nested_type for item in flatten(nested, f"{path}.{nested.name}"))

    ours, theirs = ({*(item for m in file.message_type for item in flatten(m, f"{file.package}.{m.name}")),
                     *((s.name, m.name, m.input_type, m.output_type) for s in file.service for m in s.method)}
                    for file in map(FileDescriptorProto.FromString, (messages.DESCRIPTOR.serialized_pb, descriptor)))
    assert ours <= theirs, ours - theirs
    ok(f"all {len(ours)} definitions in csi.proto match the kubelet's")
    for values in ["-f", CHART / "examples/cluster-values.yaml"], []:
        arguments = [CHART, "--set", "image=cairn,sidecars.registry=sidecars,s3.enabled=true,web.enabled=true", *values]
        helm("lint", "--strict", *arguments)
        kubectl("apply", "--dry-run=server", "--validate=strict", "-f-", text=helm("template", *arguments))
    ok("the chart passes helm lint and a server-side dry run in both modes")


def install_driver():
    """Follows docs/kubernetes.md, for a cluster outside of Kubernetes."""
    def cairn(*arguments):
        return kube("in", "env", f"CAIRN_CONF={D}/metal/cairn.conf", "cairn", *arguments)
    (D / "metal").mkdir()
    kube("in", "env", f"CAIRN_CONF={D}/metal/cairn.conf", "bash", "-ec", BARE_METAL)
    cairn("pool", "create", "kubernetes", "--pg-num", 16)
    cairn("auth", "add", "client.kubernetes", "osd", "profile volumes-admin pool=kubernetes",
          "mon", "allow r, profile volumes-admin pool=kubernetes, profile volume-host-issuer user=client.k8s-*")
    cairn("auth", "issue", "client.kubernetes", "--output-dir", D / "keys")
    kubectl("create", "configmap", "cairn-cluster", f"--from-file={D}/metal/cairn.conf", f"--from-file={D}/metal/tls/ca.crt")
    kubectl("create", "secret", "generic", "cairn-controller", f"--from-file={D}/keys")
    install(VALUES | {"nbd": {}}, "--wait", "--timeout=10m")
    ok("the driver is installed, and each node has its own key")
    apply(claim("db", "ext4"))
    run_workload("db", ["python3", "-c", DATABASE])
    wait("an event names the module", lambda: "nbd kernel module is not loaded" in kubectl("get", "events"))
    ok("a node without the nbd module reports that in an event")
    install(VALUES)
    wait("cairn-nbd has stopped", lambda: not get("pods", "-lapp=cairn-nbd"))
    for node in "n1", "n2":
        serve_devices(node)
    wait_for_commits("db")
    ok("a database runs")


def check_failover():
    for is_frozen in False, True:
        old = wait_for_commits("db")
        kube(*(("on", old[1], "bash", "-c", "kill -STOP -1") if is_frozen else ("kill", old[1])))
        set_out_of_service(old, True)
        ok(f"{old} is {'frozen' if is_frozen else 'killed'}")
        wait("the pod has moved", lambda: any(p["spec"].get("nodeName", old) != old for p in get("pods", "-lapp=db")))
        new = wait_for_commits("db")
        if is_frozen:
            # The kubelet wakes last, because it would stop the old pod.
            kube("on", old[1], "bash", "-c", "kill -CONT $(ps -eo pid=,comm= | grep -v kubelet | cut -c 1-7) || true")
            error = wait("the old pod's write fails", lambda: read_records("db", old, "errors"))[0]
            ok(f"the old pod's write is refused: {error}")
            kube("on", old[1], "bash", "-c", "kill -CONT -1")
        else:
            kube("node", old[1])
            serve_devices(old)
        committed, found = int(read_records("db", old, "committed")[-1]), int(read_records("db", new, "found")[-1])
        assert found >= committed and not read_records("db", new, "errors"), (committed, found)
        ok(f"{new} found {found} rows, and {old} had committed {committed}")
        set_out_of_service(old, False)
        wait("the driver is ready", lambda: sum(map(is_ready, get("pods", "-lapp in (cairn-node, cairn-controller)"))) == 4)
    wait("the frozen node has removed its device", lambda: "pvc-" not in kube("on", old[1], "cairn", "volume", "attached"))


def check_features():
    node = wait_for_commits("db")
    committed = int(read_records("db", node, "committed")[-1])
    volume = next(v["spec"]["csi"]["volumeHandle"] for v in get("pv") if v["spec"]["claimRef"]["name"] == "db")
    snapshot = find_controller().call("CreateSnapshot", name="monday", source_volume_id=volume).snapshot
    apply(claim("copy", "ext4", snapshot=snapshot.snapshot_id), claim("fio", "xfs"))
    run_workload("copy", ["python3", "-c", DATABASE])
    run_workload("fio", ["sh", "-c", FIO], "n1")
    assert int(read_records("copy", wait_for_commits("copy"), "found")[0]) >= committed
    ok("the clone of a snapshot of the running database has every committed row")
    for arguments in [], ["--force", "--grace-period=0"], []:
        wait_for_passes("fio")
        restart("cairn-node", "n1", *arguments)
    ok("the plugin was restarted three times under fio --verify")
    expand("fio", "xfs")
    kubectl("delete", "statefulset", "copy", "fio")


def expand(name, file_system):
    apply(claim(name, file_system, "2Gi"))
    wait("the pod sees the size", lambda: int(kubectl("exec", f"{name}-0", "--", "df", "-mP", "/data").split()[-5]) > 1800)
    wait_for_passes(name)
    ok(f"{file_system} has grown while it was being written")


def check_guest():
    subprocess.run(["umoci", "raw", "unpack", "--image", f"{D}/cairn:1", D / "guest"], check=True, capture_output=True)
    kube("guest", 4, ROOT / "artifacts/guest-kernel", D / "guest")
    apply(claim("real", "ext4"))
    verify = ("while dd if=/dev/urandom of=/dev/shm/a bs=64k count=16 status=none && dd if=/dev/shm/a of=/data/a bs=64k conv=fsync "
              "status=none && dd if=/data/a bs=64k iflag=direct status=none | cmp - /dev/shm/a; do echo pass; sleep 1; done; echo failed")
    run_workload("real", ["sh", "-c", verify + "; sleep inf"], "n4")
    wait_for_passes("real")
    ok("a pod writes through the kernel's nbd driver")
    kubectl("exec", "daemonset/cairn-nbd", "--", "sh", "-c", "cairn volume attached | grep nbd0")
    for app in "cairn-nbd", "cairn-node":
        restart(app, "n4")
        wait_for_passes("real")
        ok(f"it had no error while {app} was replaced")
    expand("real", "ext4")
    remove_workloads("real")
    kube("kill", 4)
    kubectl("delete", "node", "n4")


def evict(pod):
    request = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}, "deleteOptions": {"dryRun": ["All"]}}
    return "failed" not in kubectl("create", "--raw", f"/api/v1/namespaces/default/pods/{pod}/eviction", "-f-",
                                   text=json.dumps(request), check=False)


def check_cluster():
    def cairn(*arguments):
        return kubectl("exec", "deploy/cairn-tools", "--", "cairn", *arguments, check=False)
    kube("node", 3)
    subprocess.run(["truncate", "-s", "4G", D / "disk"], check=True)
    device = kube("on", 3, "bash", "-c", f"d=$(losetup -f --show {D}/disk); setsid -f sleep inf <$d &>/dev/null; losetup -d $d; echo $d")
    directory = {"path": "/var/lib/osd", "size": "4GiB"}
    for node in 1, 2, 3:
        kube("on", node, "mkdir", "/var/lib/osd", "/var/lib/ods")
    values = VALUES | {"cluster": {
        "enabled": True, "monitors": [{"node": f"n{n}", "address": f"10.99.0.{n}"} for n in (1, 2, 3)],
        "disks": {"n1": [directory], "n2": [directory], "n3": [{"path": device}, directory]},
        "monResources": {"requests": None}, "osdResources": {"requests": None}}}

    def install_with(**changes):
        install(values | {"cluster": values["cluster"] | changes}, "--wait", "--wait-for-jobs", "--timeout=15m")

    def find_pod(app, node):
        return get("pods", f"-lapp={app}", f"--field-selector=spec.nodeName={node}")[0]["metadata"]["name"]

    def get_quorum():
        return sorted(m["name"] for m in json.loads(cairn("mon", "stat", "-fjson"))["monitors"] if m["in_quorum"] and not m["joining"])
    monitors = values["cluster"]["monitors"]
    install_with(monitors=monitors[:1])
    for node in "n1", "n2", "n3":
        serve_devices(node)
    apply(claim("inner", "ext4"))
    run_workload("inner", ["python3", "-c", DATABASE], "n1")
    wait_for_commits("inner")
    assert "ceph_" in kube("in", "curl", "-s", "10.99.0.1:9283/metrics")
    kube("in", "curl", "-sf", "10.99.0.3:9291/metrics")
    assert kube("on", 1, "stat", "-c%a", "/var/lib/osd", "/var/lib/osd/block").split() == ["700", "600"]
    ok(f"Cairn runs in pods: {cairn('health')}")

    install(values | {"cluster": values["cluster"] | {"monitors": [*monitors[:2], {"node": "n3", "address": "10.99.0.33"}]}})
    wait("the wrong address is known", lambda: "10.99.0.33" in cairn("mon", "stat"))
    install_with()
    assert get_quorum() == ["n1", "n2", "n3"]
    assert "failed" not in cairn("mon", "rm", "n1")
    install_with(monitors=monitors[1:])
    kube("on", 1, "bash", "-c", "rm -r /var/lib/cairn-pods/*/mon")
    install_with()
    assert get_quorum() == ["n1", "n2", "n3"]
    ok("one monitor became three despite a wrong address, and the first was removed and added again")

    kube("on", 3, "touch", "/var/lib/cairn-pods/hold")
    kubectl("delete", "pod", find_pod("cairn-mon", "n3"))
    wait("a monitor is down", lambda: get_quorum() == ["n1", "n2"])
    assert "failed" in install(values, check=False) and "quorum" in kubectl("logs", "job/cairn-ok-to-upgrade")
    ok("an upgrade without a spare monitor was refused")

    for node in 1, 2:
        kube("on", node, "touch", "/var/lib/cairn-pods/hold")
    kubectl("delete", "pod", "-lapp=cairn-mon")
    wait("the monitors wait", lambda: kubectl("logs", "-lapp=cairn-mon", check=False).count("'hold'") == 3)
    kubectl("exec", find_pod("cairn-mon", "n1"), "--", "bash", "-c",
            "cairn-mon promote --id ${NODE//./-} --conf /state/*/mon/cairn.conf --osd $ADDRESS:6801 --yes-i-really-mean-it")
    for node in 2, 3:
        kube("on", node, "bash", "-c", "cd /var/lib/cairn-pods; rm -r */mon/mon.* hold")
    wait("two monitors run without a quorum", lambda: kubectl("logs", "-lapp=cairn-mon", check=False).count("is listening on") == 2)
    kube("on", 1, "rm", "/var/lib/cairn-pods/hold")
    install(values, "--no-hooks", "--wait", "--wait-for-jobs", "--timeout=15m")
    assert get_quorum() == ["n1", "n2", "n3"]
    ok("the quorum was restored from one monitor")

    assert "failed" not in cairn("auth", "revoke", "client.osd-hosts")
    kubectl("delete", "secret/cairn-host")
    install_with()
    wait("the new key is in use", lambda: all(is_ready(p) for p in get("pods", "-lapp in (cairn-mon, cairn-ok-to-stop)")))
    ok("a revoked key was replaced")

    mistyped = values["cluster"]["disks"] | {"n1": [directory | {"path": "/var/lib/ods"}]}
    install(values | {"cluster": values["cluster"] | {"disks": mistyped}})
    wait("the typo is reported", lambda: "on none of the disks" in kubectl("logs", "-lapp=cairn-osd", "-cosd-0", check=False))
    install_with()
    assert sum(len(host["osds"]) for host in json.loads(cairn("host", "ls", "-fjson"))) == 4
    ok("a mistyped directory created no OSD, and was corrected")

    for disks, nodes in ({"n1": [], "n2": [directory], "n3": [directory]}, "n1 n3"), ({"n1": [directory]}, "n2 n3"):
        assert "failed" in install(values | {"cluster": values["cluster"] | {"disks": disks}}, check=False)
        assert f"for the unlisted ones first: {nodes}" in kubectl("logs", "job/cairn-ok-to-upgrade")
    ok("upgrades that leave out disks or nodes were refused")

    for node in "n1", "n2":
        kubectl("exec", find_pod("cairn-osd", node), "-cosd-0", "--", "sh", "-c", "mkdir /tmp/kept; mv /tmp/ready /tmp/osd /tmp/kept")
    wait("two pods are not ready", lambda: sum(map(is_ready, get("pods", "-lapp=cairn-osd"))) == 1)
    assert "failed" in install(values, check=False)
    assert "would be restarted together" in kubectl("logs", "job/cairn-ok-to-upgrade")
    for node in "n1", "n2":
        kubectl("exec", find_pod("cairn-osd", node), "-cosd-0", "--", "sh", "-c", "mv /tmp/kept/* /tmp")
    wait("all pods are ready", lambda: all(map(is_ready, get("pods", "-lapp=cairn-osd"))))
    ok("an upgrade that would restart two nodes together was refused")

    def restart_osds(node, script):
        kube("on", node, "bash", "-c", script)
        kubectl("delete", "pod", "-lapp=cairn-osd", f"--field-selector=spec.nodeName=n{node}")
    osd = next(host["osds"][0] for host in json.loads(cairn("host", "ls", "-fjson")) if host["host"] == "n2")
    cairn("osd", "replace", "--now", osd)
    wait("the former disk is idle", lambda: "have replaced" in kubectl("logs", "-lapp=cairn-osd", "-cosd-0", check=False))
    restart_osds(2, "rm -r /var/lib/osd/*")
    assert "failed" not in cairn("wait", "osd", osd, "up") + cairn("wait", "clean")
    restart_osds(2, "rm -r /var/lib/cairn-pods/*/osd.*")
    wait("the key is missed", lambda: "waiting for the key" in kubectl("logs", "-lapp=cairn-osd", "-cosd-0", check=False))
    key = kubectl("exec", "deploy/cairn-tools", "--", "sh", "-c",
                  f"cd /tmp; cairn auth issue osd.{osd} --output-dir . >/dev/null && tar -c osd.{osd}.crt osd.{osd}.key")
    kubectl("exec", "-i", find_pod("cairn-osd", "n2"), "--", "sh", "-c", f"tar -C /state/*/osd.{osd}/tls -x", text=key)
    assert "failed" not in cairn("wait", "osd", osd, "up") + cairn("wait", "clean")
    ok("a disk was replaced, and its OSD got a new key after the node had lost its state")

    def can_drain():
        return evict(wait("a guard runs", lambda: [p for p in get("pods", "-lapp=cairn-guard") if is_ready(p)])[0]["metadata"]["name"])
    wait("a node can be drained", can_drain)
    cairn("pool", "set", "kubernetes", "min_size", 3)
    wait("no node can be drained", lambda: not can_drain())
    cairn("pool", "set", "kubernetes", "min_size", 2)
    wait("a node can be drained again", can_drain)
    kubectl("drain", "n3", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=5m")
    wait("no second node can be drained", lambda: not can_drain())
    kubectl("uncordon", "n3")
    ok("the disruption budget follows ok-to-stop")

    install(values | {"image": "localhost/cairn:2", "cluster": values["cluster"] | {"encrypt": True, "options": {"ms_mode": "crc"}}})

    def is_upgraded():
        pods = get("pods", "-lapp in (cairn-mon, cairn-osd)")
        assert all(sum(is_ready(p) for p in pods if p["metadata"]["labels"]["app"] == app) >= 2 for app in ("cairn-mon", "cairn-osd"))
        return sum(is_ready(p) and p["spec"]["containers"][0]["image"].endswith(":2") for p in pods) == 6
    wait("all daemons are upgraded", is_upgraded)
    wait_for_commits("inner")
    assert read_records("inner", "n1", "found") == ["0"] and not read_records("inner", "n1", "errors")
    ok("a rolling upgrade replaced one pod at a time, and the database had no error")

    # This kernel may lack dm-crypt, so 'scripts/soak encryption pods' creates the encrypted OSDs.
    wait("the mode has changed", lambda: json.loads(cairn("encryption", "status", "-fjson"))["mode"] == "crc")
    key = kubectl("get", "secret/cairn-recovery-key", '-ogo-template={{index .data "recovery.key" | base64decode}}')
    kubectl("exec", "-i", "deploy/cairn-tools", "--", "cairn", "encryption", "recovery-key", "confirm", "-", text=key)
    assert json.loads(cairn("encryption", "status", "-fjson"))["encrypt_new_osds"]
    ok("that upgrade also changed the connection mode, and created the recovery key")

    remove_workloads("inner")
    helm("uninstall", "cairn")
    wait("all pods have stopped", lambda: not get("pods"))
    install(values, "--wait", "--timeout=15m")
    run_workload("inner", ["python3", "-c", DATABASE], "n2")
    assert int(read_records("inner", wait_for_commits("inner"), "found")[0]) >= int(read_records("inner", "n1", "committed")[-1])
    ok("after uninstalling and installing again, the database has every row")


def check_s3():
    def create_certificate(name):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", D / "s3.key", "-out", D / "s3.crt",
                        "-subj", f"/CN={name}"], check=True, capture_output=True)
        kubectl("apply", "-f-", text=kubectl("create", "secret", "tls", "server", f"--cert={D}/s3.crt", f"--key={D}/s3.key",
                                             "--dry-run=client", "-oyaml"))

    def curl(pod, path, *arguments):
        return kube("in", "curl", "-fksS", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3",
                    "-Hx-amz-content-sha256:UNSIGNED-PAYLOAD", f"-u{key['access_key']}:{key['secret_key']}", *arguments,
                    f"https://{pod['status']['podIP']}:7480/{path}")
    for node in 1, 2:
        kube("on", node, "mkdir", "/var/lib/s3")
    create_certificate("first")
    values = VALUES | {"s3": {"enabled": True, "tlsSecret": "server", "resources": {"requests": None}},
                       "web": {"enabled": True, "resources": {"requests": None}}, "cluster": {
        "enabled": True, "monitors": [{"node": "n1", "address": "10.99.0.1"}], "replicas": 2,
        "disks": {node: [{"path": "/var/lib/s3", "size": "4GiB"}] for node in ("n1", "n2")},
        "monResources": {"requests": None}, "osdResources": {"requests": None}}}
    install(values, "--wait", "--wait-for-jobs", "--timeout=15m")
    key = json.loads(kubectl("exec", "deploy/cairn-tools", "--", "cairn", "s3", "user", "create", "alice", "-fjson"))
    first, second = get("pods", "-lapp=cairn-s3")
    curl(first, "bucket", "-XPUT")
    curl(first, "bucket/key", "-XPUT", "-d", "x" * 9999)
    install(values, "--wait", "--wait-for-jobs", "--timeout=15m", "--no-hooks")
    assert curl(second, "bucket/key") == "x" * 9999
    assert "ceph_rgw_req" in kube("in", "curl", "-s", "--noproxy", "*", f"{first['status']['podIP']}:9284/metrics")
    assert len(get("endpointslices", "-lkubernetes.io/service-name=cairn-s3")[0]["endpoints"]) == 2
    create_certificate("second")
    wait("the new certificate is used", lambda: "second" in curl(first, "", "-w%{certs}"))
    ok("two S3 gateways serve the same bucket over HTTPS, also after an upgrade and with a renewed certificate")

    console = f"https://{get('pods', '-lapp=cairn-web')[0]['status']['podIP']}:7443"
    kubectl("exec", "deploy/cairn-tools", "--", "cairn", "web", "allow", "client.admin")
    token = kubectl("exec", "deploy/cairn-tools", "--", "cairn", "web", "login", console).strip().split("#login=")[1]
    browser = ("in", "curl", "-fksS", "--noproxy", "*", "-b", D / "cookies", "-c", D / "cookies", "-HCairn-Console:1")
    kube(*browser, "-d", json.dumps({"token": token}), f"{console}/api/session")
    assert [bucket["name"] for bucket in json.loads(kube(*browser, f"{console}/api/s3"))["buckets"]] == ["bucket"]
    ok("the console lists the bucket for an administrator who has logged in with a link")


def uninstall():
    helm("uninstall", "cairn", "--ignore-not-found")
    kubectl("delete", "configmap/cairn-cluster", "secret/cairn-controller", "secret/cairn-admin", "secret/cairn-host", "--ignore-not-found")
    wait("all pods have stopped", lambda: not get("pods"))


def run(parts):
    kube("up")
    for node in 1, 2:
        kube("node", node)
    check_definitions()
    Sidecars().start()
    if parts - {"cluster", "s3"}:
        install_driver()
        if "failover" in parts:
            check_failover()
        if "features" in parts:
            check_features()
        remove_workloads("db")
        if "guest" in parts:
            check_guest()
    for part, check in ("s3", check_s3), ("cluster", check_cluster):
        if part in parts:
            uninstall()
            check()


def main():
    parts = ["failover", "features", "guest", "s3", "cluster"]
    parser = argparse.ArgumentParser(prog="scripts/soak kubernetes")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(parts)} (default: all)")
    parser.add_argument("--keep", action="store_true", help="leave the cluster running")
    options, had_modules = parser.parse_args(), os.path.exists("/lib/modules")
    assert set(options.parts) <= set(parts), f"the parts are {parts}"
    try:
        run(set(options.parts or parts))
    except BaseException:
        print(kubectl("get", "pods,pvc,volumeattachments", "-owide", check=False), f"\nfailed: the logs are in {D}")
        raise
    finally:
        if options.keep:
            print(f"to stop the cluster, run: D={D} scripts/soak.lib/kube down")
        else:
            kube("down")
        if not had_modules and os.path.exists("/lib/modules"):
            os.rmdir("/lib/modules")  # containerd has created it for a mount.
    if not options.keep:
        shutil.rmtree(D)


main()
