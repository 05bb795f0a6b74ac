"""The database workload of 'scripts/soak kubernetes'. It runs in a pod, with a volume at /data.

It records each commit in a directory that outlives the node. At startup, it records how many rows the database has.
"""

import os
import sqlite3
import time


def record(kind, value):
    """Appends a line to this node's file of the given kind."""
    with open(f"/records/{os.environ['NODE']}.{kind}", "a") as file:
        print(value, file=file)


def run():
    """Checks the database, and then inserts rows until an error occurs."""
    database = sqlite3.connect("/data/db", isolation_level=None)
    database.execute("pragma synchronous = extra")
    database.execute("create table if not exists t (i integer primary key, data blob)")
    assert database.execute("pragma integrity_check").fetchone() == ("ok",)
    rows, highest = database.execute("select count(*), max(i) from t").fetchone()
    assert rows == (highest or 0)
    record("found", rows)

    while True:
        rows += 1
        database.execute("insert into t values (?, ?)", (rows, os.urandom(3000)))
        record("committed", rows)
        time.sleep(0.05)


def main():
    try:
        run()
    except Exception as error:
        record("errors", repr(error))
        # The pod stays up, so that it is not restarted.
        time.sleep(3600)


if __name__ == "__main__":
    main()
