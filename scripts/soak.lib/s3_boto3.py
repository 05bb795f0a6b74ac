"""Tests boto3 for 'scripts/soak s3', in the directory that has the file tree/large. Argument: BUCKET"""

import filecmp
import subprocess
import sys
from pathlib import Path

import boto3

SOURCE = "tree/large"


def check_transfer(s3, bucket):
    """Uploads and downloads a file that is large enough for a multipart transfer."""
    s3.upload_file(SOURCE, bucket, "large")
    s3.download_file(bucket, "large", "out")
    assert filecmp.cmp(SOURCE, "out", shallow=False)


def check_presigned_post(s3, bucket):
    """Uploads a file with a signed form, as a browser would."""
    form = s3.generate_presigned_post(bucket, "form")
    fields = [f"-F{name}={value}" for name, value in form["fields"].items()]
    subprocess.check_call(["curl", "-fsS", *fields, f"-Ffile=@{SOURCE}", form["url"]])
    uploaded = s3.get_object(Bucket=bucket, Key="form")["Body"].read()
    assert uploaded == Path(SOURCE).read_bytes()


def main():
    bucket = sys.argv[1]
    s3 = boto3.client("s3")
    check_transfer(s3, bucket)
    check_presigned_post(s3, bucket)


if __name__ == "__main__":
    main()
