"""Controls the Kubernetes cluster of scripts/soak.lib/kube.

A function whose name begins with try_ returns a Result. The others fail if their command does, and return its output.
"""

import json
import os
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from csi import ROOT

STATE = Path(os.environ["D"])
CHART = ROOT / "scripts/kubernetes"
STARTED = time.monotonic()

# These values of the chart are common to all scenarios. Only the virtual machine n4 can run the real cairn-nbd.
BASE_VALUES = {
    "image": "localhost/cairn:1",
    "sidecars": {"enabled": False},
    "nbd": {"nodeSelector": {"kubernetes.io/hostname": "n4"}},
}
WAIT_FOR_JOBS = ["--wait", "--wait-for-jobs", "--timeout=15m"]


@dataclass(frozen=True)
class Result:
    """The outcome of a command. If the command has failed, the output includes its standard error."""

    succeeded: bool
    output: str

    def require(self, command):
        """Returns the output of a command that must have succeeded."""
        assert self.succeeded, f"{command} failed: {self.output}"
        return self.output


def report(message):
    """Prints a message with the time since the start."""
    print(f"{time.monotonic() - STARTED:5.0f} s  {message}", flush=True)


def wait(what, condition, seconds=600):
    """Calls a function every second until its result is true, and returns that result."""
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if result:
            return result
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(1)


def try_kube(*arguments, stdin=""):
    """Runs scripts/soak.lib/kube."""
    command = [ROOT / "scripts/soak.lib/kube", *map(str, arguments)]
    process = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if process.returncode != 0:
        return Result(succeeded=False, output=process.stdout + process.stderr)
    return Result(succeeded=True, output=process.stdout.strip())


def kube(*arguments, stdin=""):
    return try_kube(*arguments, stdin=stdin).require(arguments)


def node_number(node):
    """Returns the number by which scripts/soak.lib/kube knows a node, such as 1 for n1."""
    return node.removeprefix("n")


def start_node(node):
    kube("node", node_number(node))


def kill_node(node):
    kube("kill", node_number(node))


def on_node(node, *command):
    """Runs a command on a node."""
    return kube("on", node_number(node), *command)


def try_kubectl(*arguments, stdin=""):
    return try_kube("in", "kubectl", *arguments, stdin=stdin)


def kubectl(*arguments, stdin=""):
    return try_kubectl(*arguments, stdin=stdin).require(["kubectl", *arguments])


def try_helm(*arguments, stdin=""):
    return try_kube("in", "env", f"HOME={STATE}", "helm", *arguments, stdin=stdin)


def helm(*arguments):
    return try_helm(*arguments).require(["helm", *arguments])


def try_install(values, *options):
    """Installs or upgrades the chart."""
    return try_helm("upgrade", "--install", "cairn", CHART, "-f-", *options, stdin=json.dumps(values))


def install(values, *options):
    try_install(values, *options).require("helm upgrade")


def try_cairn(*arguments):
    """Runs the command-line tool in the chart's pod for administrators."""
    return try_kubectl("exec", "deploy/cairn-tools", "--", "cairn", *arguments)


def cairn(*arguments):
    return try_cairn(*arguments).require(["cairn", *arguments])


def query_cairn(*arguments):
    """Runs the command-line tool, and returns its parsed JSON output."""
    return json.loads(cairn(*arguments, "-fjson"))


def get(kinds, *options):
    """Returns the API objects of these kinds."""
    return json.loads(kubectl("get", kinds, *options, "-ojson"))["items"]


def apply(*items):
    """Creates or updates API objects."""
    kubectl("apply", "-f-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def read_logs(*selection):
    """Returns the logs of the selected pods, or nothing while one of them cannot be read."""
    result = try_kubectl("logs", *selection)
    return result.output if result.succeeded else ""


def is_ready(pod):
    """Returns whether a pod is ready and is not being deleted."""
    if "deletionTimestamp" in pod["metadata"]:
        return False
    conditions = pod["status"].get("conditions", [])
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)


def get_ready_pods(*selection):
    return [pod for pod in get("pods", *selection) if is_ready(pod)]


def are_all_ready(*selection):
    return all(is_ready(pod) for pod in get("pods", *selection))


def select_pod(app, node):
    """Returns the options of kubectl that select an application's pod on a node."""
    return [f"-lapp={app}", f"--field-selector=spec.nodeName={node}"]


def find_pod(app, node):
    """Returns the name of an application's pod on a node."""
    return get("pods", *select_pod(app, node))[0]["metadata"]["name"]


def wait_until_no_pods():
    wait("all pods have stopped", lambda: not get("pods"))
