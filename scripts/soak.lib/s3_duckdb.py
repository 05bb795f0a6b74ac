"""Tests DuckDB for 'scripts/soak s3', by writing and querying partitioned Parquet files. Arguments: TOOLS BUCKET"""

import os
import sys

import duckdb

ROWS = 1_000_000


def connect(tools):
    """Returns a database that can reach the gateway at AWS_ENDPOINT_URL."""
    scheme, endpoint = os.environ["AWS_ENDPOINT_URL"].split("://")
    settings = {"extension_directory": f"{tools}/duckdb/extensions", "allow_unsigned_extensions": True}
    database = duckdb.connect(config=settings)
    database.execute("load httpfs")
    database.execute(f"set ca_cert_file = '{os.environ['AWS_CA_BUNDLE']}'")
    database.execute(
        f"""create secret (
            type s3,
            key_id '{os.environ["AWS_ACCESS_KEY_ID"]}',
            secret '{os.environ["AWS_SECRET_ACCESS_KEY"]}',
            endpoint '{endpoint}',
            url_style 'path',
            use_ssl {scheme == "https"}
        )"""
    )
    return database


def main():
    tools, bucket = sys.argv[1:]
    database = connect(tools)
    rows = f"select range i, range % 3 p from range({ROWS})"
    database.execute(f"copy ({rows}) to 's3://{bucket}/t' (format parquet, partition_by p)")
    total = database.execute(f"select sum(i) from 's3://{bucket}/t/*/*.parquet'").fetchone()[0]
    assert total == sum(range(ROWS))


if __name__ == "__main__":
    main()
