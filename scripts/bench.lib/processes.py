"""Helpers to run commands and to read the resource usage of processes from /proc."""
import os
import re
import shutil
import signal
import subprocess
import sys

TICKS = os.sysconf("SC_CLK_TCK")

# Turn SIGTERM into an exception, so that the benchmark's daemons, files and firewall rules are cleaned up.
signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))


class BenchError(Exception):
    """The benchmark cannot continue, for the reason in the message."""


def run(*command, env=None, timeout=120, stdin=None, group=None):
    """Runs a command and returns its standard output. Raises BenchError with its error output if it fails."""
    try:
        done = subprocess.run(
            [str(c) for c in command],
            env=env,
            timeout=timeout,
            input=stdin,
            capture_output=True,
            text=True,
            group=group,
        )
    except subprocess.TimeoutExpired as e:
        raise BenchError(f"{command[0]} timed out after {timeout} s") from e
    if done.returncode != 0:
        raise BenchError(f"'{' '.join(str(c) for c in command)}' failed: {(done.stderr or done.stdout).strip()[-400:]}")
    return done.stdout


def install_packages(packages, executables):
    """Installs Debian packages if any of the executables is missing."""
    if all(shutil.which(executable) for executable in executables):
        return
    log(f"installing {' '.join(packages)}")
    env = dict(os.environ, DEBIAN_FRONTEND="noninteractive")
    sudo = [] if os.geteuid() == 0 else ["sudo", "-E"]
    options = ["-y", "-qq", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=300"]
    try:
        run(*sudo, "apt-get", "install", *options, *packages, env=env, timeout=900)
    except BenchError:
        run(*sudo, "apt-get", "update", "-qq", env=env, timeout=300)
        run(*sudo, "apt-get", "install", *options, *packages, env=env, timeout=900)


def cpu_seconds(pid):
    """Returns the user and system CPU time of a process, or 0 if it has exited."""
    try:
        fields = open(f"/proc/{pid}/stat").read().rsplit(")", 1)[1].split()
    except OSError:
        return 0.0
    return (int(fields[11]) + int(fields[12])) / TICKS


def children_cpu_seconds():
    """Returns the CPU time of all exited children. The difference between two readings around one child is that child's time."""
    times = os.times()
    return times.children_user + times.children_system


def memory_mib(pid, key="VmHWM"):
    """Returns the peak (VmHWM) or current (VmRSS) resident memory of a process."""
    try:
        found = re.search(rf"^{key}:\s+(\d+)", open(f"/proc/{pid}/status").read(), re.M)
    except OSError:
        return 0.0
    return int(found.group(1)) / 1024 if found else 0.0


def log(text):
    """Prints progress to standard error, separately from the results."""
    print(text, file=sys.stderr, flush=True)
