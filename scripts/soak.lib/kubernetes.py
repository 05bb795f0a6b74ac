"""The body of 'scripts/soak kubernetes'.

The nodes n1 to n3 share this host's kernel, so Cairn.LoopNbd serves their devices. The node n4 is a virtual machine.
"""

import argparse
import os
import shutil

from kubernetes_cluster import STATE, helm, kube, kubectl, start_node, try_kubectl, wait_until_no_pods
from kubernetes_definitions import check_chart, check_protocol
from kubernetes_driver import check_failover, check_features, check_guest, install_driver
from kubernetes_pods import check_cluster
from kubernetes_s3 import check_s3
from kubernetes_sidecars import start_sidecars
from kubernetes_workloads import remove_workload

DRIVER_PARTS = ["failover", "features", "guest"]
PARTS = [*DRIVER_PARTS, "s3", "cluster"]

# If this directory is missing on the host, containerd creates it for a mount.
MODULES = "/lib/modules"


def uninstall():
    """Removes what an earlier part has installed."""
    helm("uninstall", "cairn", "--ignore-not-found")
    secrets = ["secret/cairn-controller", "secret/cairn-admin", "secret/cairn-host"]
    kubectl("delete", "configmap/cairn-cluster", *secrets, "--ignore-not-found")
    wait_until_no_pods()


def run_driver_parts(parts):
    """Runs the selected parts that use a Cairn cluster outside of Kubernetes."""
    install_driver()
    if "failover" in parts:
        check_failover()
    if "features" in parts:
        check_features()
    remove_workload("db")
    if "guest" in parts:
        check_guest()


def run(parts):
    """Starts Kubernetes, and runs the selected parts."""
    kube("up")
    start_node("n1")
    start_node("n2")
    check_protocol()
    check_chart()
    start_sidecars()

    if any(part in DRIVER_PARTS for part in parts):
        run_driver_parts(parts)
    if "s3" in parts:
        uninstall()
        check_s3()
    if "cluster" in parts:
        uninstall()
        check_cluster()


def parse_arguments():
    parser = argparse.ArgumentParser(prog="scripts/soak kubernetes")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"any of {', '.join(PARTS)} (default: all)")
    parser.add_argument("--keep", action="store_true", help="leave the cluster running")
    options = parser.parse_args()
    assert set(options.parts) <= set(PARTS), f"the parts are {PARTS}"
    return options


def main():
    options = parse_arguments()
    had_modules = os.path.exists(MODULES)
    try:
        run(options.parts or PARTS)
    except BaseException:
        print(try_kubectl("get", "pods,pvc,volumeattachments", "-owide").output)
        print(f"failed: the logs are in {STATE}")
        raise
    finally:
        if options.keep:
            print(f"to stop the cluster, run: D={STATE} scripts/soak.lib/kube down")
        else:
            kube("down")
        if not had_modules and os.path.exists(MODULES):
            os.rmdir(MODULES)

    if not options.keep:
        shutil.rmtree(STATE)


if __name__ == "__main__":
    main()
