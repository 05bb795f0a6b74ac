"""Helpers to run a benchmark and its commands, to read the resource usage of processes, and to report results."""
import json
import os
import platform
import re
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BIN = ROOT / "artifacts" / "bin"

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
# The positions of utime and stime in /proc/PID/stat, counted from the field after the command's name.
USER_TICKS_FIELD = 11
SYSTEM_TICKS_FIELD = 12
ERROR_LENGTH_MAX = 400
# A shell reports a process that a signal has ended with this exit code plus the signal's number.
SIGNAL_EXIT_CODE = 128


class BenchError(Exception):
    """The benchmark cannot continue, for the reason in the message."""


def run_benchmark(name, main):
    """Calls a benchmark's main function, and exits with its result or with the message of its BenchError."""
    signal.signal(signal.SIGTERM, _exit_on_signal)
    try:
        sys.exit(main())
    except BenchError as error:
        sys.exit(f"{name}: {error}")
    except KeyboardInterrupt:
        sys.exit(SIGNAL_EXIT_CODE + signal.SIGINT)


def _exit_on_signal(number, _frame):
    """Raises SystemExit, so that the benchmark's daemons, files and firewall rules are cleaned up."""
    sys.exit(SIGNAL_EXIT_CODE + number)


def run(*command, env=None, timeout=120, stdin=None, group=None):
    """Runs a command and returns its standard output. Raises BenchError with its error output if it fails."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, env=env, timeout=timeout, input=stdin, capture_output=True, text=True, group=group)
    except subprocess.TimeoutExpired as error:
        raise BenchError(f"{command[0]} timed out after {timeout} s") from error
    if done.returncode != 0:
        output = (done.stderr or done.stdout).strip()
        raise BenchError(f"'{' '.join(words)}' failed: {output[-ERROR_LENGTH_MAX:]}")
    return done.stdout


@contextmanager
def repeat_in_background(action, *arguments):
    """Calls the action again and again on another thread. The end of the block waits for the current call."""
    done = threading.Event()

    def repeat():
        while not done.is_set():
            action(*arguments)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def build_tree():
    """Builds the executables of this tree, and returns their directory."""
    run(ROOT / "scripts" / "build", timeout=1800)
    return BIN


def find_or_build_executables(programs):
    """Returns the directory that the option --programs specifies. Without that option, builds this tree."""
    if programs:
        return programs
    return build_tree()


def install_packages(packages, executables):
    """Installs Debian packages if any of the executables is missing."""
    if all(shutil.which(executable) for executable in executables):
        return
    log(f"installing {' '.join(packages)}")
    environment = dict(os.environ, DEBIAN_FRONTEND="noninteractive")
    sudo = [] if os.geteuid() == 0 else ["sudo", "-E"]
    options = ["-y", "-qq", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=300"]
    install = [*sudo, "apt-get", "install", *options, *packages]
    try:
        run(*install, env=environment, timeout=900)
    except BenchError:
        # The package lists may be missing or out of date.
        run(*sudo, "apt-get", "update", "-qq", env=environment, timeout=300)
        run(*install, env=environment, timeout=900)


def cpu_seconds(pid):
    """Returns the user and system CPU time of a process, or 0 if it has exited."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return 0.0
    # The command's name is in parentheses, and may contain spaces.
    _, after_name = stat.rsplit(")", 1)
    fields = after_name.split()
    ticks = int(fields[USER_TICKS_FIELD]) + int(fields[SYSTEM_TICKS_FIELD])
    return ticks / TICKS_PER_SECOND


def children_cpu_seconds():
    """Returns the CPU time of all exited children. Two readings around one child differ by that child's time."""
    times = os.times()
    return times.children_user + times.children_system


def peak_memory_mib(pid):
    """Returns the peak resident memory of a process, or 0 if it has exited."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return 0.0
    kibibytes = re.search(r"^VmHWM:\s+(\d+)", status, re.MULTILINE)
    if kibibytes is None:
        return 0.0
    return int(kibibytes.group(1)) / 1024


def peak_osd_memory_mib(cluster):
    """Returns the highest peak memory among the OSDs of a cluster."""
    return max(mib for daemon, mib in cluster.memory().items() if daemon.startswith("osd"))


def describe_machine():
    """Returns the facts about this host that are stored with results."""
    return {"cpus": os.cpu_count(), "kernel": platform.release(), "load": os.getloadavg()[0]}


def write_json(path, value):
    Path(path).write_text(json.dumps(value, indent=1) + "\n")


def parse_fio_job(output):
    """Returns the report of fio's only job. fio may print messages before its JSON document."""
    start = output.index("{")
    return json.loads(output[start:])["jobs"][0]


def describe_verdict(is_met):
    return "met" if is_met else "MISSED"


def describe_goal(ratio, goal):
    """Returns a goal that is a minimum, and whether the ratio meets it."""
    if 0.9 * goal <= ratio < goal:
        return f"{goal}: within 10 %"
    return f"{goal}: {describe_verdict(ratio >= goal)}"


def log(text):
    """Prints progress to standard error, separately from the results."""
    print(text, file=sys.stderr, flush=True)
