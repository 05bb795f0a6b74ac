"""The body of 'scripts/soak policies'. Arguments: SEED POLICIES

Each random policy is stored in Cairn and in MinIO, and the same random requests are then sent to both. Half of the
policies are bucket policies, which MinIO applies only to anonymous requests. The others belong to a user.
"""

import collections
import http.client
import json
import os
import random
import subprocess
import sys
import urllib.parse

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

BUCKET = "shared"
ARN = f"arn:aws:s3:::{BUCKET}"
USER = "tester"
REQUESTS_PER_POLICY = 30
OWNER_KEY = Credentials(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
USER_KEY = Credentials(USER, "the-secret-of-the-tester")
KEYS = ["a", "ab", "pub/a", "pub/b.txt", "pub/x/a.txt", "tester/a"]

# Only these are deleted, so that the others remain. A policy may keep even the owner from writing them again.
MISSING_KEYS = ["ac", "b", "pub/c", "pub/c.txt", "pub/x/ac.txt", "tester/c"]
TAGGING = b"<Tagging><TagSet><Tag><Key>team</Key><Value>red</Value></Tag></TagSet></Tagging>"

OBJECT_ACTIONS = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:GetObjectTagging", "s3:PutObjectTagging"]
BUCKET_ACTIONS = ["s3:ListBucket", "s3:ListBucketMultipartUploads", "s3:GetBucketLocation"]
OBJECT_PATTERNS = ["*", "a", "a*", "a?", "pub/*", "*.txt", "*/a*", "pub/?", "p*/*/*", "${aws:username}/*"]
STRING_OPERATORS = [
    "StringEquals",
    "StringNotEquals",
    "StringEqualsIgnoreCase",
    "StringNotEqualsIgnoreCase",
    "StringLike",
    "StringNotLike",
    "ForAnyValue:StringEquals",
    "ForAllValues:StringEquals",
    "ForAnyValue:StringLike",
    "ForAllValues:StringLike",
]
NUMBER_OPERATORS = [
    "NumericEquals",
    "NumericNotEquals",
    "NumericLessThan",
    "NumericLessThanEquals",
    "NumericGreaterThan",
    "NumericGreaterThanEquals",
]
DATE_OPERATORS = ["DateNotEquals", "DateLessThan", "DateGreaterThanEquals"]

Request = collections.namedtuple("Request", "action method key query headers body")


class Server:
    """Sends requests on one connection, and never retries them."""

    def __init__(self, url):
        self.url = url
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=60)

    def send(self, key, method, target, headers=None, body=b""):
        """Returns the status and the body. Without a key, the request is anonymous."""
        request = AWSRequest(method, self.url + target, headers or {}, body)
        if key is not None:
            S3SigV4Auth(key, "s3", "us-east-1").add_auth(request)
        self.connection.request(method, target, body, dict(request.headers))
        response = self.connection.getresponse()
        return response.status, response.read()

    def require(self, method, target, body=b""):
        status, text = self.send(OWNER_KEY, method, target, body=body)
        assert status < 300, f"{self.url}: {method} {target}: {status} {text}"

    def set_bucket_policy(self, policy):
        status, _ = self.send(OWNER_KEY, "PUT", f"/{BUCKET}?policy=", body=json.dumps(policy).encode())
        return status < 300

    def is_allowed(self, key, request):
        path = f"/{BUCKET}/{request.key}" if request.key else f"/{BUCKET}"
        query = urllib.parse.urlencode(request.query)
        status, text = self.send(key, request.method, f"{path}?{query}".rstrip("?"), request.headers, request.body)
        assert status < 300 or status == 403, f"{self.url}: {request}: {status} {text}"
        return status < 300


class Cairn(Server):
    def create_user(self):
        run("cairn", "s3", "user", "create", USER, "--policy-only", "--no-key")
        run("cairn", "s3", "key", "import", USER, USER, stdin=USER_KEY.secret_key)
        write_policy({"Statement": [{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": ARN}]})
        run("cairn", "s3", "policy", "create", "random", "policy.json")
        run("cairn", "s3", "policy", "attach", "random", f"user/{USER}")

    def set_user_policy(self, policy):
        write_policy(policy)
        command = ["cairn", "s3", "policy", "set", "random", "policy.json"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


class Minio(Server):
    def send(self, key, method, target, headers=None, body=b""):
        # MinIO closes the connection after some refusals, without announcing it.
        self.connection.close()
        return super().send(key, method, target, headers, body)

    def create_user(self):
        run("mc", "admin", "user", "add", "minio", USER, USER_KEY.secret_key)
        self.set_user_policy({"Statement": [{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": ARN}]})
        run("mc", "admin", "policy", "attach", "minio", "random", "--user", USER)

    def set_user_policy(self, policy):
        body = json.dumps({"Version": "2012-10-17", **policy}).encode()
        status, _ = self.send(OWNER_KEY, "PUT", "/minio/admin/v3/add-canned-policy?name=random", body=body)
        return status < 300


def run(*command, stdin=None):
    subprocess.run(command, input=stdin, text=True, stdout=subprocess.DEVNULL, check=True)


def write_policy(policy):
    with open("policy.json", "w", encoding="utf-8") as file:
        json.dump(policy, file)


def pick_some(items):
    return random.sample(items, random.randint(1, 2))


def create_condition(actions):
    """Returns an operator, a key that the actions have, and values."""
    choices = [
        (random.choice(STRING_OPERATORS), "aws:Referer", pick_some(["one", "ONE", "t*o", "o?e", "*"])),
        (random.choice(STRING_OPERATORS), "aws:UserAgent", pick_some(["red", "Blue", "*e*", "b*"])),
        (random.choice(["IpAddress", "NotIpAddress"]), "aws:SourceIp", pick_some(["127.0.0.0/8", "10.0.0.0/8"])),
        (random.choice(DATE_OPERATORS), "aws:CurrentTime", random.choice(["2001", "2101"]) + "-01-01T00:00:00Z"),
        ("Bool", "aws:SecureTransport", random.choice(["true", "false"])),
        ("Null", "aws:Referer", random.choice(["true", "false"])),
    ]
    if actions == ["s3:ListBucket"]:
        choices += [
            (random.choice(STRING_OPERATORS), "s3:prefix", pick_some(["pub/", "pub/*", "a", "${aws:username}/*"])),
            (random.choice(STRING_OPERATORS), "s3:delimiter", ["/"]),
            (random.choice(NUMBER_OPERATORS), "s3:max-keys", "10"),
        ] * 3
    if actions == ["s3:PutObject"]:
        choices += [(random.choice(STRING_OPERATORS), "s3:x-amz-storage-class", pick_some(["STANDARD", "RED*"]))] * 4
    return random.choice(choices)


def create_statement(has_principal):
    object_resources = [f"{ARN}/{pattern}" for pattern in pick_some(OBJECT_PATTERNS)]
    actions, resources = random.choice(
        [
            (pick_some(OBJECT_ACTIONS), object_resources),
            (pick_some(OBJECT_ACTIONS), object_resources),
            (pick_some(BUCKET_ACTIONS), [ARN]),
            (["s3:ListBucket"], [ARN]),
            ([random.choice(["s3:*", "s3:Get*", "s3:*Object"])], [ARN, *object_resources]),
        ]
    )
    statement = {"Effect": random.choice(["Allow", "Allow", "Deny"])}
    if has_principal:
        statement["Principal"] = random.choice(["*", {"AWS": "*"}])

    is_negated = random.random() < 0.1
    statement["NotAction" if is_negated else "Action"] = actions
    statement["Resource"] = [ARN, *object_resources] if is_negated else resources
    for _ in range(random.choice([0, 1, 1, 2])):
        operator, key, values = create_condition([] if is_negated else actions)
        statement.setdefault("Condition", {}).setdefault(operator, {})[key] = values
    return statement


def create_policy(has_principal):
    statements = [create_statement(has_principal) for _ in range(random.randint(1, 4))]

    # Denials show only where something is allowed.
    if random.random() < 0.4:
        principal = {"Principal": "*"} if has_principal else {}
        statements.append({"Effect": "Allow", **principal, "Action": "s3:*", "Resource": [ARN, f"{ARN}/*"]})
    return {"Version": "2012-10-17", "Statement": statements}


def pick_optional(**choices):
    """Picks a value for each name, or leaves the name out."""
    picked = {name.replace("_", "-"): random.choice([None, *values]) for name, values in choices.items()}
    return {name: value for name, value in picked.items() if value is not None}


def create_request():
    key = random.choice(KEYS)
    headers = pick_optional(referer=["one", "One", "two"], user_agent=["red", "blue"])
    storage_class = pick_optional(x_amz_storage_class=["STANDARD", "REDUCED_REDUNDANCY"])
    listing = pick_optional(prefix=["pub/", "pub/x", "a", "tester/"], delimiter=["/"], max_keys=["5", "10", "20"])
    return random.choice(
        [
            Request("s3:GetObject", "GET", key, {}, headers, b""),
            Request("s3:PutObject", "PUT", key, {}, {**headers, **storage_class}, b"data"),
            Request("s3:DeleteObject", "DELETE", random.choice(MISSING_KEYS), {}, headers, b""),
            Request("s3:GetObjectTagging", "GET", key, {"tagging": ""}, headers, b""),
            Request("s3:PutObjectTagging", "PUT", key, {"tagging": ""}, headers, TAGGING),
            Request("s3:ListBucket", "GET", "", listing, headers, b""),
            Request("s3:ListBucket", "GET", "", listing, headers, b""),
            Request("s3:ListBucketMultipartUploads", "GET", "", {"uploads": ""}, headers, b""),
            Request("s3:GetBucketLocation", "GET", "", {"location": ""}, headers, b""),
        ]
    )


def explain(statement, request):
    """Returns how MinIO departs from AWS's documentation in applying a statement to a request, or None."""
    # IAM User Guide, "Condition operators": for a key that is absent, Null and ForAllValues are true, a negated
    # operator is true, and any other is false.
    for operator, conditions in statement.get("Condition", {}).items():
        tests_absence = operator == "Null" or operator.startswith("ForAllValues:")
        for key, header in [("aws:Referer", "referer"), ("aws:UserAgent", "user-agent")]:
            if key not in conditions or header in request.headers:
                continue
            matches_empty = operator.endswith("Like") and "*" in conditions[key]
            if tests_absence or matches_empty:
                return "MinIO treats a missing header as an empty one"
        if operator == "NumericNotEquals" and "max-keys" not in request.query:
            return "MinIO's NumericNotEquals is false for a missing key"
    return None


def has_statement_without_actions(policy):
    """Whether a statement excludes all actions on its resources. Cairn refuses that, because it can never apply."""
    return any(statement.get("NotAction") == ["s3:*"] for statement in policy["Statement"])


class Comparison:
    def __init__(self, servers):
        self.servers = servers
        self.counts = collections.Counter()

    def store(self, policy, key):
        """Returns whether each server has accepted a policy."""
        if key is None:
            return [server.set_bucket_policy(policy) for server in self.servers]
        return [server.set_user_policy(policy) for server in self.servers]

    def decide(self, key, request):
        return [server.is_allowed(key, request) for server in self.servers]

    def try_policy(self, key):
        policy = create_policy(has_principal=key is None)
        is_ours_accepted, is_theirs_accepted = self.store(policy, key)
        if not is_ours_accepted and has_statement_without_actions(policy):
            self.counts["policies that Cairn refuses, because a statement can never apply"] += 1
            return
        if not is_ours_accepted:
            self.counts["UNEXPLAINED refusals"] += 1
            print(f"Cairn refuses {json.dumps(policy)}")
            return
        if not is_theirs_accepted:
            self.counts["policies that only MinIO refuses"] += 1
            return

        requests = [create_request() for _ in range(REQUESTS_PER_POLICY)]
        decisions = [self.decide(key, request) for request in requests]
        for request, (ours, theirs) in zip(requests, decisions):
            if ours == theirs:
                self.counts["requests that both allow" if ours else "requests that both deny"] += 1
            else:
                self.examine(policy, key, request)

    def examine(self, policy, key, request):
        """Finds the statements that the servers apply differently, by storing each of them alone as an Allow."""
        reasons = []
        for statement in policy["Statement"]:
            alone = {"Version": "2012-10-17", "Statement": [{**statement, "Effect": "Allow"}]}
            assert all(self.store(alone, key)), f"a server refuses {json.dumps(alone)}"
            ours, theirs = self.decide(key, request)
            if ours != theirs:
                reasons.append(explain(statement, request))
                if reasons[-1] is None:
                    print(f"only {'Cairn' if ours else 'MinIO'} applies {json.dumps(statement)} to {request[:5]}")

        if not reasons:
            print(f"the servers combine the statements of {json.dumps(policy)} differently for {request[:5]}")
        is_explained = reasons and None not in reasons
        self.counts[f"differences: {reasons[0]}" if is_explained else "UNEXPLAINED differences"] += 1


def main():
    seed, policy_count = int(sys.argv[1]), int(sys.argv[2])
    random.seed(seed)
    minio_url = os.environ["MINIO_URL"]
    os.environ["MC_HOST_minio"] = minio_url.replace("//", f"//{OWNER_KEY.access_key}:{OWNER_KEY.secret_key}@")
    run("mc", "ready", "minio")

    servers = [Cairn(os.environ["AWS_ENDPOINT_URL"]), Minio(minio_url)]
    for server in servers:
        server.require("PUT", f"/{BUCKET}")
        server.create_user()
        for key in KEYS:
            server.require("PUT", f"/{BUCKET}/{key}", b"data")

    # The bucket has no policy while those of the user are tried.
    comparison = Comparison(servers)
    for number in range(policy_count):
        comparison.try_policy(USER_KEY if number < policy_count // 2 else None)

    for what, count in sorted(comparison.counts.items()):
        print(f"{count:6} {what}")
    if any(what.startswith("UNEXPLAINED") for what in comparison.counts):
        sys.exit(f"failed with seed {seed}")


main()
