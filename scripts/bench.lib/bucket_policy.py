"""Prints a bucket policy with 20 statements that Cairn and MinIO both accept: bucket_policy.py BUCKET READER WRITER

It refuses none of the benchmark's requests. Its ten denials match their principal, action and resource, and differ only in
their conditions, so none can be skipped.
"""
import json
import sys

TEAMS = 5


def allow(user, action, resource):
    return {
        "Effect": "Allow",
        "Principal": {"AWS": [f"arn:aws:iam:::user/{user}"]},
        "Action": [action],
        "Resource": [resource],
    }


def deny(resource, condition):
    return {
        "Effect": "Deny",
        "Principal": "*",
        "Action": ["s3:GetObject", "s3:PutObject"],
        "Resource": [resource],
        "Condition": condition,
    }


def main():
    bucket, reader, writer = sys.argv[1:]
    arn = f"arn:aws:s3:::{bucket}"
    statements = []
    for team in range(TEAMS):
        statements.append(allow(reader, "s3:GetObject", f"{arn}/team{team}/*"))
        statements.append(allow(writer, "s3:PutObject", f"{arn}/team{team}/*"))
        statements.append(deny(f"{arn}/*", {"IpAddress": {"aws:SourceIp": f"192.0.2.{16 * team}/28"}}))
        statements.append(deny(f"{arn}/*", {"StringLike": {"aws:UserAgent": f"*crawler{team}*"}}))
    print(json.dumps({"Version": "2012-10-17", "Statement": statements}))


if __name__ == "__main__":
    main()
