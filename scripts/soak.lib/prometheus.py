"""Scrapes the dev cluster in WORK/cluster and evaluates all queries of Ceph's alerts and dashboards. Arguments: TOOLS WORK OWN-ALERTS.

An expression passes if it returns data. Most alerts return none in a healthy cluster, so an expression also passes if it returns data
when its comparisons use the bool modifier instead of filtering. Finally, an OSD is killed, and Ceph's alert for that must fire.
"""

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
from pathlib import Path

DASHBOARDS = [
    "ceph-cluster", "pool-overview", "pool-detail", "osds-overview", "osd-device-details", "hosts-overview", "host-details",
    "rbd-overview", "rbd-details"]

# Features that Cairn lacks, keyed by a pattern that matches their expressions. There are no other exemptions.
ABSENT = {
    r"MDS_|FS_DEGRADED|FS_WITH": "a file system",
    r"BLUESTORE_|ceph_bluestore_|count\(ceph_bluefs_": "BlueStore",
    r"compress": "compression",
    r"CEPHADM_|UPGRADE_EXCEPTION|RECENT_MGR_MODULE_CRASH": "cephadm and manager modules",
    r"DEVICE_HEALTH": "disk failure prediction",
}


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def wait_for(what, condition, seconds=90):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            if result := condition():
                return result
        time.sleep(0.5)
    sys.exit(f"timed out after {seconds} s waiting for {what}")


def cairn(*arguments):
    subprocess.run(["cairn", *arguments], check=True, stdout=subprocess.DEVNULL)


class Prometheus:
    def __init__(self):
        self.address = f"127.0.0.1:{free_port()}"

    def get(self, path, **arguments):
        with urllib.request.urlopen(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(arguments)}") as response:
            return json.load(response)["data"]

    def query(self, expression):
        return self.get("query", query=expression)["result"]

    def rules(self, file):
        return [rule for group in self.get("rules")["groups"] if group["file"] == str(file) for rule in group["rules"]]

    def find_problem(self, expression):
        """Returns the reason why the expression fails, or None."""
        try:
            return None if self.query(expression) or self.query(without_filters(expression)) else "no data"
        except urllib.error.HTTPError as error:
            return json.load(error)["error"]


def without_filters(expression):
    parts = re.split(r'(\{[^}]*\}|"[^"]*")', expression)
    parts[::2] = [re.sub(r"(==|!=|>=|<=|>|<)(?!=|\s*bool)", r"\1 bool", part) for part in parts[::2]]
    return "".join(parts)


def find_expressions(panel):
    if isinstance(panel, dict):
        if panel.get("expr"):
            yield panel["expr"]
        panel = list(panel.values())
    if isinstance(panel, list):
        for part in panel:
            yield from find_expressions(part)


def dashboard_expressions(tools):
    """Yields the dashboards' expressions, with the variables set as a user would set them in Grafana."""
    host = socket.gethostname().split(".")[0]
    variables = {
        # All OSDs share one disk here, which is listed under all their names together, as in Ceph.
        "job": "ceph", "topk": "15", "pool_name": "data", "osd": "osd.0.*", "__rate_interval": "1m", "pool": "data", "image": "v",
        "ceph_hosts": host, "osd_hosts": host, "mon_hosts": host, "mds_hosts": host, "rgw_hosts": host,
    }
    for dashboard in DASHBOARDS:
        for expression in find_expressions(json.loads((tools / f"etc/grafana/dashboards/ceph-dashboard/{dashboard}.json").read_text())):
            yield dashboard, re.sub(r"\$([A-Za-z_]+)", lambda name: variables[name[1].lower()], expression)


def evaluate(prometheus, expressions):
    counts, failed = {}, 0
    for source, expression in expressions:
        problem = prometheus.find_problem(expression)
        absent = next((what for pattern, what in ABSENT.items() if re.search(pattern, expression)), None)
        outcome = (
            "return data" if problem is None
            else f"refer to a feature that Cairn lacks: {absent}" if absent
            else "query only node exporter metrics that this host lacks" if "node_" in expression and "ceph_" not in expression
            else "FAIL")
        counts[outcome] = counts.get(outcome, 0) + 1
        if outcome == "FAIL":
            failed += 1
            print(f"{source}: {problem}: {' '.join(expression.split())}")
    for outcome, count in sorted(counts.items(), key=lambda c: -c[1]):
        print(f"{count:4} expressions {outcome}")
    return failed


def configure(work, rule_files, node):
    """Configures the job from operations.md. Monitors on loopback bind any free port and log it."""
    def find_address(monitor):
        return wait_for(monitor, lambda: re.findall(r"http://([^/]+)/metrics", (work / f"cluster/log/{monitor}.log").read_text()))[-1]

    discovery = [{"url": f"http://{find_address(monitor)}/sd", "refresh_interval": "2s"} for monitor in ("mon.a", "mon.b")]
    (work / "prometheus.yml").write_text(json.dumps({
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(file) for file in rule_files],
        "scrape_configs": [
            {"job_name": "ceph", "honor_labels": True, "http_sd_configs": discovery},
            {"job_name": "node", "static_configs": [{"targets": [node], "labels": {"instance": socket.gethostname()}}]},
        ],
    }))


def main(tools, work, own_alerts):
    ceph_alerts = tools / "etc/prometheus/ceph/ceph_default_alerts.yml"
    prometheus, node = Prometheus(), f"127.0.0.1:{free_port()}"
    configure(work, [ceph_alerts, own_alerts], node)
    # In a dev cluster, each OSD has its own CRUSH host. The dashboards need one with this host's name.
    cairn("osd", "crush", "rename-bucket", "host0", socket.gethostname().split(".")[0])
    with contextlib.ExitStack() as servers:
        def start(executable, *arguments):
            log = servers.enter_context(open(work / f"{executable}.log", "w"))
            server = servers.enter_context(subprocess.Popen([tools / "usr/bin" / executable, *arguments], stdout=log, stderr=log))
            servers.callback(server.kill)

        start("prometheus-node-exporter", f"--web.listen-address={node}", "--no-collector.systemd")
        start(
            "prometheus", f"--config.file={work}/prometheus.yml", f"--storage.tsdb.path={work}/tsdb",
            f"--web.listen-address={prometheus.address}")
        wait_for("all 7 daemons to be scraped", lambda: prometheus.query('count(up{job="ceph"} == 1) == 7'))
        cairn("volume", "create", "data/v", "64M")
        for kind in ["write", "--yes-i-really-mean-it"], ["read"]:
            bench = ["cairn", "volume", "bench", *kind, "data/v", "--in-flight", "1", "--duration", "10m"]
            servers.callback(servers.enter_context(subprocess.Popen(bench, stdout=subprocess.DEVNULL)).kill)
        wait_for("the volume's load", lambda: prometheus.query("rate(ceph_rbd_read_ops[1m]) > 0 and rate(ceph_rbd_write_ops[1m]) > 0"))
        cairn("bench", "mixed", "-p", "data", "--size", "4KiB", "--in-flight", "2", "--duration", "6s")
        wait_for("the load to appear in the metrics", lambda: prometheus.query("rate(ceph_pool_rd[1m]) > 0 and rate(ceph_pool_wr[1m]) > 0"))

        alerts = [(rule["name"], rule["query"]) for rule in prometheus.rules(ceph_alerts) if rule["name"] != "PrometheusJobMissing"]
        failed = evaluate(prometheus, [*alerts, *dashboard_expressions(tools)])
        for rule in prometheus.rules(ceph_alerts) + prometheus.rules(own_alerts):
            if rule["health"] == "err":
                failed += 1
                print(f"{rule['name']}: {rule['lastError']}")

        cairn("dev", "kill", "osd.3", "--dir", str(work / "cluster"))
        for alert in ("CephOSDDown", "CephOSDDownHigh", "CephPGsUnclean", "CephHealthWarning", "CairnOsdDown"):
            wait_for(alert, lambda: prometheus.query(f'ALERTS{{alertname="{alert}"}}'))
        print("the expected alerts fired after osd.3 was killed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:])))
