"""Scrapes the cluster in WORK/cluster, and evaluates all queries of Ceph's alerts and dashboards.

Arguments: TOOLS WORK OWN-ALERTS

An expression passes if it returns data. Most alerts return none in a healthy cluster, so an expression also passes if
it returns data when its comparisons use the bool modifier instead of filtering. Finally, an OSD is killed, and Ceph's
alert for that must fire.
"""

import collections
import contextlib
import json
import re
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path

DASHBOARDS = [
    "ceph-cluster",
    "pool-overview",
    "pool-detail",
    "osds-overview",
    "osd-device-details",
    "hosts-overview",
    "host-details",
    "rbd-overview",
    "rbd-details",
]

# Cairn lacks these features. Each key is a pattern that matches their expressions. There are no other exemptions.
ABSENT_FEATURES = {
    r"MDS_|FS_DEGRADED|FS_WITH": "a file system",
    r"BLUESTORE_|ceph_bluestore_|count\(ceph_bluefs_": "BlueStore",
    r"compress": "compression",
    r"CEPHADM_|UPGRADE_EXCEPTION|RECENT_MGR_MODULE_CRASH": "cephadm and manager modules",
    r"DEVICE_HEALTH": "disk failure prediction",
}

SHORT_HOST_NAME = socket.gethostname().split(".")[0]

# The dashboards' variables are set as a user would set them in Grafana.
DASHBOARD_VARIABLES = {
    "job": "ceph",
    "topk": "15",
    "pool_name": "data",
    # All OSDs share one disk here, which is listed under all their names together, as in Ceph.
    "osd": "osd.0.*",
    "__rate_interval": "1m",
    "pool": "data",
    "image": "v",
    "ceph_hosts": SHORT_HOST_NAME,
    "osd_hosts": SHORT_HOST_NAME,
    "mon_hosts": SHORT_HOST_NAME,
    "mds_hosts": SHORT_HOST_NAME,
    "rgw_hosts": SHORT_HOST_NAME,
}

OSD_DOWN_ALERTS = ["CephOSDDown", "CephOSDDownHigh", "CephPGsUnclean", "CephHealthWarning", "CairnOsdDown"]
FAILURE = "FAIL"


@dataclass(frozen=True)
class Expression:
    """A PromQL expression, and the name of the alert or dashboard that it comes from."""

    source: str
    text: str


def find_free_address():
    """Returns a loopback address with a port that is not in use."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def wait_for(what, condition, seconds=90):
    """Returns the condition's first true result. A server that does not accept connections yet is not an error."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            result = condition()
            if result:
                return result
        time.sleep(0.5)
    sys.exit(f"timed out after {seconds} s waiting for {what}")


def cairn(*arguments):
    subprocess.run(["cairn", *arguments], check=True, stdout=subprocess.DEVNULL)


class Prometheus:
    """A client of the HTTP API of Prometheus."""

    def __init__(self, address):
        self.address = address

    def get(self, path, **arguments):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(arguments)}"
        with urllib.request.urlopen(url) as response:
            return json.load(response)["data"]

    def query(self, expression):
        return self.get("query", query=expression)["result"]

    def wait_for_data(self, what, expression):
        wait_for(what, lambda: self.query(expression))

    def rules(self, file):
        """Returns the rules that were loaded from a file, with their current health."""
        rules = []
        for group in self.get("rules")["groups"]:
            if group["file"] == str(file):
                rules += group["rules"]
        return rules

    def find_problem(self, expression):
        """Returns the reason why the expression fails, or None."""
        try:
            if self.query(expression) or self.query(without_filters(expression)):
                return None
            return "no data"
        except urllib.error.HTTPError as error:
            return json.load(error)["error"]


def without_filters(expression):
    """Adds the bool modifier to each comparison outside of label matchers and strings."""
    # The split leaves the matchers and strings at the odd indexes.
    parts = re.split(r'(\{[^}]*\}|"[^"]*")', expression)
    for index in range(0, len(parts), 2):
        parts[index] = re.sub(r"(==|!=|>=|<=|>|<)(?!=|\s*bool)", r"\1 bool", parts[index])
    return "".join(parts)


def find_expressions(element):
    """Yields the values of all properties named expr in an element of a dashboard's JSON."""
    if isinstance(element, dict):
        if element.get("expr"):
            yield element["expr"]
        for value in element.values():
            yield from find_expressions(value)
    elif isinstance(element, list):
        for item in element:
            yield from find_expressions(item)


def substitute_variables(expression):
    return re.sub(r"\$([A-Za-z_]+)", lambda match: DASHBOARD_VARIABLES[match[1].lower()], expression)


def collect_expressions(prometheus, ceph_alerts, tools):
    """Returns the expressions of Ceph's alerts and dashboards."""
    expressions = []
    for rule in prometheus.rules(ceph_alerts):
        if rule["name"] != "PrometheusJobMissing":
            expressions.append(Expression(rule["name"], rule["query"]))

    for dashboard in DASHBOARDS:
        path = tools / f"etc/grafana/dashboards/ceph-dashboard/{dashboard}.json"
        for text in find_expressions(json.loads(path.read_text())):
            expressions.append(Expression(dashboard, substitute_variables(text)))
    return expressions


def classify(expression, problem):
    """Returns the heading under which an expression is counted in the summary."""
    if problem is None:
        return "return data"

    for pattern, feature in ABSENT_FEATURES.items():
        if re.search(pattern, expression):
            return f"refer to a feature that Cairn lacks: {feature}"

    if "node_" in expression and "ceph_" not in expression:
        return "query only node exporter metrics that this host lacks"

    return FAILURE


def count_failed_expressions(prometheus, expressions):
    """Evaluates the expressions, and prints the failures and a summary."""
    counts = collections.Counter()
    for expression in expressions:
        problem = prometheus.find_problem(expression.text)
        outcome = classify(expression.text, problem)
        counts[outcome] += 1
        if outcome == FAILURE:
            one_line = " ".join(expression.text.split())
            print(f"{expression.source}: {problem}: {one_line}")

    for outcome, count in counts.most_common():
        print(f"{count:4} expressions {outcome}")
    return counts[FAILURE]


def count_failed_rules(prometheus, rule_files):
    """Prints and counts the rules that Prometheus could not evaluate."""
    failures = 0
    for file in rule_files:
        for rule in prometheus.rules(file):
            if rule["health"] == "err":
                failures += 1
                print(f"{rule['name']}: {rule['lastError']}")
    return failures


def find_metrics_address(work, monitor):
    """Returns where a monitor serves metrics. A monitor on a loopback address binds any free port, and logs it."""
    log = work / f"cluster/log/{monitor}.log"
    addresses = wait_for(monitor, lambda: re.findall(r"http://([^/]+)/metrics", log.read_text()))
    return addresses[-1]


def write_configuration(work, rule_files, exporter_address):
    """Configures the job from docs/operations.md, and one for the node exporter."""
    discovery = []
    for monitor in "mon.a", "mon.b":
        discovery.append({"url": f"http://{find_metrics_address(work, monitor)}/sd", "refresh_interval": "2s"})

    exporter = {"targets": [exporter_address], "labels": {"instance": socket.gethostname()}}
    configuration = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(file) for file in rule_files],
        "scrape_configs": [
            {"job_name": "ceph", "honor_labels": True, "http_sd_configs": discovery},
            {"job_name": "node", "static_configs": [exporter]},
        ],
    }
    (work / "prometheus.yml").write_text(json.dumps(configuration))


def start_process(cleanup, command, **streams):
    """Starts a process, which is killed when the ExitStack ends."""
    process = cleanup.enter_context(subprocess.Popen(command, **streams))
    cleanup.callback(process.kill)


def start_servers(cleanup, tools, work, prometheus_address, exporter_address):
    """Starts the node exporter and Prometheus, each with a log in the work directory."""
    servers = {
        "prometheus-node-exporter": [f"--web.listen-address={exporter_address}", "--no-collector.systemd"],
        "prometheus": [
            f"--config.file={work}/prometheus.yml",
            f"--storage.tsdb.path={work}/tsdb",
            f"--web.listen-address={prometheus_address}",
        ],
    }
    for name, arguments in servers.items():
        log = cleanup.enter_context(open(work / f"{name}.log", "w"))
        start_process(cleanup, [tools / "usr/bin" / name, *arguments], stdout=log, stderr=log)


def generate_load(cleanup, prometheus):
    """Reads and writes a volume and objects, so that the expressions with rates have data."""
    cairn("volume", "create", "data/v", "64M")
    for mode in ["write", "--yes-i-really-mean-it"], ["read"]:
        command = ["cairn", "volume", "bench", *mode, "data/v", "--in-flight", "1", "--duration", "10m"]
        start_process(cleanup, command, stdout=subprocess.DEVNULL)
    prometheus.wait_for_data(
        "the volume's load", "rate(ceph_rbd_read_ops[1m]) > 0 and rate(ceph_rbd_write_ops[1m]) > 0"
    )

    cairn("bench", "mixed", "-p", "data", "--size", "4KiB", "--in-flight", "2", "--duration", "6s")
    prometheus.wait_for_data("the pool's load", "rate(ceph_pool_rd[1m]) > 0 and rate(ceph_pool_wr[1m]) > 0")


def check_alerts_fire(prometheus, work):
    """Kills an OSD, and waits for the alerts that report it."""
    cairn("dev", "kill", "osd.3", "--dir", str(work / "cluster"))
    for alert in OSD_DOWN_ALERTS:
        prometheus.wait_for_data(alert, f'ALERTS{{alertname="{alert}"}}')
    print("the expected alerts fired after osd.3 was killed")


def main():
    tools, work, own_alerts = map(Path, sys.argv[1:])
    ceph_alerts = tools / "etc/prometheus/ceph/ceph_default_alerts.yml"
    rule_files = [ceph_alerts, own_alerts]
    prometheus = Prometheus(find_free_address())
    exporter_address = find_free_address()
    write_configuration(work, rule_files, exporter_address)
    # In a development cluster, each OSD has its own CRUSH host. The dashboards need one with this host's name.
    cairn("osd", "crush", "rename-bucket", "host0", SHORT_HOST_NAME)

    with contextlib.ExitStack() as cleanup:
        start_servers(cleanup, tools, work, prometheus.address, exporter_address)
        prometheus.wait_for_data("all 7 daemons to be scraped", 'count(up{job="ceph"} == 1) == 7')
        generate_load(cleanup, prometheus)

        expressions = collect_expressions(prometheus, ceph_alerts, tools)
        failures = count_failed_expressions(prometheus, expressions)
        failures += count_failed_rules(prometheus, rule_files)
        check_alerts_fire(prometheus, work)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
