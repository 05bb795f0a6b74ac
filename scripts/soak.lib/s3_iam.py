"""Tests IAM and STS with boto3 for 'scripts/soak s3', as a user who has IAMFullAccess. Argument: BUCKET"""

import base64
import functools
import http.server
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

BUCKET = sys.argv[1]
NAME = f"test-{BUCKET}"
PATH = f"/{BUCKET}/"

iam = boto3.client("iam")


def allow(action, **elements):
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, **elements}]}


READ = allow("s3:GetObject", Resource=f"arn:aws:s3:::{BUCKET}/*")
WRITE = allow("s3:*", Resource=f"arn:aws:s3:::{BUCKET}/*")


def error_of(function, **parameters):
    try:
        function(**parameters)
    except ClientError as e:
        return e.response["Error"]["Code"]
    return None


def list_all(action, list_name, field, **parameters):
    pages = iam.get_paginator(action).paginate(PaginationConfig={"PageSize": 1}, **parameters)
    return [item[field] for page in pages for item in page[list_name]]


def connect(service, key, **options):
    return boto3.client(
        service,
        aws_access_key_id=key["AccessKeyId"],
        aws_secret_access_key=key["SecretAccessKey"],
        aws_session_token=key.get("SessionToken"),
        **options,
    )


def create_identities():
    """Creates a user in a group that has a managed policy, and returns the user's key and the policy's ARN."""
    iam.create_user(UserName=NAME, Path=PATH, Tags=[{"Key": "a", "Value": ""}])
    iam.tag_user(UserName=NAME, Tags=[{"Key": "b", "Value": "ü"}])
    iam.untag_user(UserName=NAME, TagKeys=["a"])
    assert iam.get_user(UserName=NAME)["User"]["Tags"] == [{"Key": "b", "Value": "ü"}]
    assert list_all("list_users", "Users", "UserName", PathPrefix=PATH) == [NAME]
    assert error_of(iam.create_user, UserName=NAME) == "EntityAlreadyExists"

    iam.create_group(GroupName=NAME)
    iam.add_user_to_group(GroupName=NAME, UserName=NAME)
    assert list_all("get_group", "Users", "UserName", GroupName=NAME) == [NAME]
    assert list_all("list_groups_for_user", "Groups", "GroupName", UserName=NAME) == [NAME]

    arn = iam.create_policy(PolicyName=NAME, Path=PATH, PolicyDocument=json.dumps(WRITE))["Policy"]["Arn"]
    iam.attach_group_policy(GroupName=NAME, PolicyArn=arn)
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=json.dumps(READ), SetAsDefault=True)
    version = iam.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"]
    assert iam.get_policy_version(PolicyArn=arn, VersionId=version)["PolicyVersion"]["Document"] == READ
    assert list_all("list_policy_versions", "Versions", "VersionId", PolicyArn=arn) == [version]
    assert list_all("list_entities_for_policy", "PolicyGroups", "GroupName", PolicyArn=arn) == [NAME]
    assert list_all("list_attached_group_policies", "AttachedPolicies", "PolicyArn", GroupName=NAME) == [arn]
    assert {arn, "arn:aws:iam::aws:policy/IAMFullAccess"} <= set(list_all("list_policies", "Policies", "Arn"))

    key = iam.create_access_key(UserName=NAME)["AccessKey"]
    assert list_all("list_access_keys", "AccessKeyMetadata", "AccessKeyId", UserName=NAME) == [key["AccessKeyId"]]
    return key, arn


def create_role(trust):
    arn = iam.create_role(RoleName=NAME, Path=PATH, AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    iam.update_role(RoleName=NAME, MaxSessionDuration=7200)
    iam.put_role_policy(RoleName=NAME, PolicyName="write", PolicyDocument=json.dumps(WRITE))
    assert iam.get_role(RoleName=NAME)["Role"]["AssumeRolePolicyDocument"] == trust
    assert iam.get_role_policy(RoleName=NAME, PolicyName="write")["PolicyDocument"] == WRITE
    return arn


def remove_role():
    assert iam.list_instance_profiles_for_role(RoleName=NAME)["InstanceProfiles"] == []
    for policy in iam.list_role_policies(RoleName=NAME)["PolicyNames"]:
        iam.delete_role_policy(RoleName=NAME, PolicyName=policy)
    iam.delete_role(RoleName=NAME)


def curl(*arguments):
    return subprocess.check_output(["curl", "-fsS", *arguments], input=b"data")


def check_assume_role(key):
    """Uses a session in headers, and in URLs and forms of both versions."""
    assert error_of(connect("s3", key).put_object, Bucket=BUCKET, Key="k") == "AccessDenied"
    role = create_role(allow("sts:AssumeRole", Principal={"AWS": f"arn:aws:iam:::user/{NAME}"}))
    session = connect("sts", key).assume_role(RoleArn=role, RoleSessionName="job", DurationSeconds=7200)["Credentials"]
    for version in ["s3", "s3v4"]:
        s3 = connect("s3", session, config=Config(signature_version=version))
        s3.put_object(Bucket=BUCKET, Key="k")
        form = s3.generate_presigned_post(BUCKET, "k")
        curl(*[f"-F{name}={value}" for name, value in form["fields"].items()], "-Ffile=@-", form["url"])
        assert curl(s3.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": "k"})) == b"data"

    remove_role()
    assert error_of(s3.get_object, Bucket=BUCKET, Key="k") == "AccessDenied"


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def check_web_identity(directory):
    """Runs the AWS CLI with only the variables that a pod has. The provider is a static web server."""
    key_file = directory / "key.pem"
    subprocess.check_call(["openssl", "genrsa", "-out", key_file, "2048"])
    modulus = subprocess.check_output(["openssl", "rsa", "-in", key_file, "-noout", "-modulus"], text=True)
    key = {"kty": "RSA", "kid": "1", "e": "AQAB", "n": encode(bytes.fromhex(modulus.split("=")[1]))}

    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=directory)
    server = http.server.HTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    name = f"127.0.0.1:{server.server_port}"
    issuer = f"http://{name}"
    (directory / ".well-known").mkdir()
    configuration = {"issuer": issuer, "jwks_uri": f"{issuer}/keys"}
    (directory / ".well-known/openid-configuration").write_text(json.dumps(configuration))
    (directory / "keys").write_text(json.dumps({"keys": [key]}))

    subject = "system:serviceaccount:shop:web"
    claims = {"iss": issuer, "aud": ["cairn"], "sub": subject, "exp": int(time.time()) + 3600}
    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": "1"}, claims])
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key_file], input=signed.encode())
    (directory / "token").write_text(f"{signed}.{encode(signature)}")

    provider = iam.create_open_id_connect_provider(Url=issuer, ClientIDList=["cairn"])["OpenIDConnectProviderArn"]
    assert iam.get_open_id_connect_provider(OpenIDConnectProviderArn=provider)["Url"] == name
    assert {"Arn": provider} in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"]
    condition = {"StringEquals": {f"{name}:sub": subject}}
    role = create_role(allow("sts:AssumeRoleWithWebIdentity", Principal={"Federated": provider}, Condition=condition))

    pod = {variable: value for variable, value in os.environ.items() if "ACCESS_KEY" not in variable}
    pod.update(AWS_ROLE_ARN=role, AWS_WEB_IDENTITY_TOKEN_FILE=str(directory / "token"), HOME=str(directory))
    subprocess.check_call(["aws", "s3", "cp", directory / "keys", f"s3://{BUCKET}/pod"], env=pod)
    remove_role()
    iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=provider)


def remove_identities(key, policy):
    """Makes the calls with which OpenTofu destroys these resources."""
    assert error_of(iam.delete_user, UserName=NAME) == "DeleteConflict"
    assert error_of(iam.delete_login_profile, UserName=NAME) == "NoSuchEntity"
    assert iam.list_mfa_devices(UserName=NAME)["MFADevices"] == []
    assert iam.list_ssh_public_keys(UserName=NAME)["SSHPublicKeys"] == []
    iam.delete_access_key(UserName=NAME, AccessKeyId=key["AccessKeyId"])
    assert error_of(connect("iam", key).list_roles) == "InvalidClientTokenId"
    iam.remove_user_from_group(GroupName=NAME, UserName=NAME)
    iam.detach_group_policy(GroupName=NAME, PolicyArn=policy)
    iam.delete_policy(PolicyArn=policy)
    iam.delete_group(GroupName=NAME)
    iam.delete_user(UserName=NAME)
    assert error_of(iam.get_user, UserName=NAME) == "NoSuchEntity"


def main():
    key, policy = create_identities()
    check_assume_role(key)
    with tempfile.TemporaryDirectory() as directory:
        check_web_identity(Path(directory))
    remove_identities(key, policy)


main()
