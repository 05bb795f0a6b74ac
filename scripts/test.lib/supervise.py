"""Runs a command, and then ends every process that it has left behind: supervise.py LIMIT_SECONDS COMMAND...

Daemons detach from the process that starts them. The supervisor adopts them and waits for them, so the CPU time that
the kernel reports for the supervisor includes theirs. The exit code is that of the command, or 124 if the command has
exceeded the limit.
"""
import contextlib
import ctypes
import os
import signal
import subprocess
import sys
from pathlib import Path

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
TIMED_OUT = 124
STOP_SIGNALS = [signal.SIGALRM, signal.SIGHUP, signal.SIGINT, signal.SIGTERM]


def set_process_option(option, value):
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(option, value, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "prctl failed")


def list_children():
    """Returns the IDs of the supervisor's child processes. Skips any process that exits during the search."""
    children = []
    for status in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{os.getpid()}\n" in status.read_text(errors="replace"):
                children.append(int(status.parent.name))
    return children


def kill_descendants():
    """Kills children until none is left. The children of a killed process become children of the supervisor."""
    while True:
        children = list_children()
        if not children:
            return
        for child in children:
            os.kill(child, signal.SIGKILL)
        os.wait()


def wait_for(process):
    """Returns the exit code of the process. Meanwhile, reaps the adopted processes that exit."""
    while True:
        pid, status = os.wait()
        if pid == process.pid:
            return os.waitstatus_to_exitcode(status)


def stop(number, _frame):
    """Handles a signal by raising SystemExit, so that main kills the remaining processes."""
    if number == signal.SIGALRM:
        print(f"stopped after the limit of {sys.argv[1]} s", flush=True)
        sys.exit(TIMED_OUT)
    sys.exit(128 + number)


def main():
    for number in STOP_SIGNALS:
        signal.signal(number, stop)
    set_process_option(PR_SET_CHILD_SUBREAPER, 1)
    set_process_option(PR_SET_PDEATHSIG, signal.SIGTERM)
    signal.alarm(int(sys.argv[1]))
    try:
        process = subprocess.Popen(sys.argv[2:])
        return wait_for(process)
    finally:
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        kill_descendants()


if __name__ == "__main__":
    sys.exit(main())
