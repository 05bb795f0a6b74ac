"""Tests the chart's S3 gateways and its console: the part s3."""

import json
import subprocess

from kubernetes_cluster import (
    BASE_VALUES,
    STATE,
    WAIT_FOR_JOBS,
    cairn,
    get,
    install,
    kube,
    kubectl,
    on_node,
    query_cairn,
    report,
    wait,
)

DIRECTORY = {"path": "/var/lib/s3", "size": "4GiB"}
VALUES = BASE_VALUES | {
    "s3": {"enabled": True, "tlsSecret": "server", "resources": {"requests": None}},
    "web": {"enabled": True, "resources": {"requests": None}},
    "cluster": {
        "enabled": True,
        "monitors": [{"node": "n1", "address": "10.99.0.1"}],
        "replicas": 2,
        "disks": {"n1": [DIRECTORY], "n2": [DIRECTORY]},
        "monResources": {"requests": None},
        "osdResources": {"requests": None},
    },
}
CONTENT = "x" * 9999


def create_certificate(common_name):
    """Creates or replaces the secret with the gateways' self-signed certificate."""
    key = STATE / "s3.key"
    certificate = STATE / "s3.crt"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate]
    subprocess.run([*command, "-subj", f"/CN={common_name}"], check=True, capture_output=True)
    files = [f"--cert={certificate}", f"--key={key}"]
    secret = kubectl("create", "secret", "tls", "server", *files, "--dry-run=client", "-oyaml")
    kubectl("apply", "-f-", stdin=secret)


def curl(*arguments):
    """Sends a request from the control plane's network, and accepts any certificate."""
    return kube("in", "curl", "-fksS", "--noproxy", "*", *arguments)


def s3_request(pod, user, path, *options):
    """Sends a request to the gateway in a pod, signed with the user's key."""
    signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "-Hx-amz-content-sha256:UNSIGNED-PAYLOAD"]
    credentials = f"-u{user['access_key']}:{user['secret_key']}"
    return curl(*signature, credentials, *options, f"https://{pod['status']['podIP']}:7480/{path}")


def console_request(*arguments):
    """Sends a request as a browser would, with its cookies."""
    return curl("-b", STATE / "cookies", "-c", STATE / "cookies", "-HCairn-Console:1", *arguments)


def check_gateways():
    user = query_cairn("s3", "user", "create", "alice")
    first, second = get("pods", "-lapp=cairn-s3")
    s3_request(first, user, "bucket", "-XPUT")
    s3_request(first, user, "bucket/key", "-XPUT", "-d", CONTENT)
    install(VALUES, *WAIT_FOR_JOBS, "--no-hooks")
    assert s3_request(second, user, "bucket/key") == CONTENT

    metrics = kube("in", "curl", "-s", "--noproxy", "*", f"{first['status']['podIP']}:9284/metrics")
    assert "ceph_rgw_req" in metrics
    endpoints = get("endpointslices", "-lkubernetes.io/service-name=cairn-s3")[0]["endpoints"]
    assert len(endpoints) == 2

    create_certificate("second")
    wait("the new certificate is used", lambda: "second" in s3_request(first, user, "", "-w%{certs}"))
    report("two S3 gateways serve the same bucket over HTTPS, also after an upgrade and with a renewed certificate")


def check_console():
    pod = get("pods", "-lapp=cairn-web")[0]
    console = f"https://{pod['status']['podIP']}:7443"
    cairn("auth", "add", "client.web-alice", "mon", "profile operator", "osd", "allow rw pool=s3")
    token = cairn("web", "login", console, "--user", "client.web-alice").split("#login=")[1]
    console_request("-d", json.dumps({"token": token}), f"{console}/api/session")
    buckets = json.loads(console_request(f"{console}/api/s3"))["buckets"]
    assert [bucket["name"] for bucket in buckets] == ["bucket"]
    report("the console lists the bucket for an operator who has logged in with a link")


def check_s3():
    for node in "n1", "n2":
        on_node(node, "mkdir", DIRECTORY["path"])
    create_certificate("first")
    install(VALUES, *WAIT_FOR_JOBS)
    check_gateways()
    check_console()
