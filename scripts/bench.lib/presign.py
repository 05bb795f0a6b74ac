"""Prints the paths of presigned S3 requests for many keys in a bucket: presign.py METHOD BUCKET-URL COUNT

The credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The signature is AWS Signature Version 4.
"""
import hashlib
import hmac
import os
import sys
import time
from urllib.parse import urlencode, urlsplit

ALGORITHM = "AWS4-HMAC-SHA256"
VALID_SECONDS = 3600


class Presigner:
    """Signs requests with the current time."""

    def __init__(self, access_key, secret_key):
        now = time.gmtime()
        self.timestamp = time.strftime("%Y%m%dT%H%M%SZ", now)
        self.scope = time.strftime("%Y%m%d/us-east-1/s3/aws4_request", now)
        self.signing_key = f"AWS4{secret_key}".encode()
        for part in self.scope.split("/"):
            self.signing_key = hmac.digest(self.signing_key, part.encode(), "sha256")
        parameters = {
            "X-Amz-Algorithm": ALGORITHM,
            "X-Amz-Credential": f"{access_key}/{self.scope}",
            "X-Amz-Date": self.timestamp,
            "X-Amz-Expires": VALID_SECONDS,
            "X-Amz-SignedHeaders": "host",
        }
        self.query = urlencode(parameters)

    def presign(self, method, host, path):
        """Returns the path with a query that authorizes the request."""
        canonical_request = f"{method}\n{path}\n{self.query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD"
        request_digest = hashlib.sha256(canonical_request.encode()).hexdigest()
        string_to_sign = f"{ALGORITHM}\n{self.timestamp}\n{self.scope}\n{request_digest}"
        signature = hmac.digest(self.signing_key, string_to_sign.encode(), "sha256").hex()
        return f"{path}?{self.query}&X-Amz-Signature={signature}"


def main():
    method, bucket_url, count = sys.argv[1:]
    bucket = urlsplit(bucket_url)
    presigner = Presigner(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
    for number in range(int(count)):
        # Hashing puts the keys in a random order that is the same in every run.
        key = hashlib.md5(str(number).encode()).hexdigest()
        print(presigner.presign(method, bucket.netloc, f"{bucket.path}/{key}"))


if __name__ == "__main__":
    main()
