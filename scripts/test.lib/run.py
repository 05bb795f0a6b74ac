"""Runs built test projects side by side and reports their results: run.py ELAPSED_SECONDS PROJECT... -- [TEST_ARGUMENT]..."""
import contextlib
import os
import signal
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
LOGS = ROOT / "artifacts/test-logs"
ALLOWED_SKIPS = ROOT / "tests/allowed-skips.txt"

# These run the native executable, which is compiled while the other projects run.
PROCESS_TESTS = ["Cairn.Cluster.Tests", "Cairn.Monitor.Tests"]
# The slowest in-process projects start first, so that none of them is left running alone at the end.
SLOW_TESTS = ["Cairn.Store.Tests", "Cairn.Simulation.Tests"]
# Only a limit against hangs.
HANG_SECONDS = 1800
NO_TESTS_RAN = 8  # An exit code of Microsoft.Testing.Platform.
# Every process of this run inherits the variable, including the daemons that test clusters start in sessions of their own.
RUN_VARIABLE, RUN_ID = "TEST_RUN_ID", str(uuid.uuid4())


@dataclass
class Result:
    tests: list = field(default_factory=list)  # The <test> elements of xunit's report.
    problems: list = field(default_factory=list)


def count(tests):
    return [sum(test.get("result") == result for test in tests) for result in ("Pass", "Fail", "Skip")]


def execute(command, directory, log):
    """Returns the exit code, and the elapsed and CPU time as text. Daemons in sessions of their own are not in the CPU time."""
    started = time.monotonic()
    with log.open("w") as output:
        process = subprocess.Popen(["timeout", "-k", "10", str(HANG_SECONDS), *command], cwd=directory, stdin=subprocess.DEVNULL,
                                   stdout=output, stderr=subprocess.STDOUT, env={**os.environ, RUN_VARIABLE: RUN_ID})
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    return process.returncode, f"{time.monotonic() - started:5.0f} s ({usage.ru_utime + usage.ru_stime:.0f} s of CPU)"


def excerpt(log):
    return "".join(f"\n    {line}" for line in log.read_text(errors="replace").splitlines()[-150:])


def run_project(project, arguments):
    name = project.name
    log, report = LOGS / f"{name}.log", LOGS / f"{name}.xml"
    report.unlink(missing_ok=True)
    status, times = execute(
        [project / "bin/Release/net10.0" / name, "--progress", "off", "--ansi", "off", "--long-running", "120", "--xunit-diagnostics", "on",
         "--results-directory", LOGS, "--report-xunit-xml", "--report-xunit-xml-filename", report.name, *arguments], project, log)
    result = Result(list(ElementTree.parse(report).iter("test")) if report.exists() else [])
    passed, failed, skipped = count(result.tests)
    # A filter may match nothing in some of the projects.
    succeeded = status == 0 or (status == NO_TESTS_RAN and arguments)
    if not succeeded and not failed:
        result.problems.append(f"{name} exited with code {status}: see {log}")
    print(f"{name:<34} {passed:5} passed {failed:4} failed {skipped:4} skipped {times}{'' if succeeded else excerpt(log)}", flush=True)
    return result


def build_native():
    log = LOGS / "build.log"
    status, times = execute([ROOT / "scripts/build"], ROOT, log)
    print(f"{'native executable':<73}{times}{excerpt(log) if status else ''}", flush=True)
    return status == 0


def check_skips(tests):
    lines = [line for line in ALLOWED_SKIPS.read_text().splitlines() if line and not line.startswith("#")]
    allowed = {line.split("|")[0].strip() for line in lines}
    for test in tests:
        if test.get("result") == "Skip":
            reason = test.findtext("reason", "").strip()
            print(f"skipped {test.get('name')}: {reason}")
            if test.get("type") not in allowed:
                yield f"{test.get('name')} was skipped, but its class is not in {ALLOWED_SKIPS.relative_to(ROOT)}"


def describe_failure(test):
    """CI shows only the end of the output, so the summary repeats the message and the lines of the test that threw it."""
    frames = [line.strip() for line in test.findtext("failure/stack-trace", "").splitlines() if ".Tests/" in line]
    lines = test.findtext("failure/message", "").strip().splitlines()[:6] + [frame.rsplit("/", 1)[-1] for frame in frames[:3]]
    return test.get("name") + "".join(f"\n    {line[:400]}" for line in lines)


def kill_descendants():
    """A test project that is killed cannot stop its clusters."""
    for environment in Path("/proc").glob("[0-9]*/environ"):
        with contextlib.suppress(OSError):
            if RUN_ID.encode() in environment.read_bytes():
                os.kill(int(environment.parent.name), signal.SIGKILL)


def stop(number, _):
    kill_descendants()
    os._exit(128 + number)


def main():
    started = time.monotonic() - int(sys.argv[1])
    separator = sys.argv.index("--")
    projects, arguments = [Path(p) for p in sys.argv[2:separator]], sys.argv[separator + 1:]
    projects.sort(key=lambda p: p.name not in SLOW_TESTS)
    LOGS.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGINT, stop)
    signal.signal(signal.SIGTERM, stop)

    # Process tests mostly wait for timers and disks, so in-process tests fill the CPUs beside them.
    with ThreadPoolExecutor(max(1, len(os.sched_getaffinity(0)) // 2)) as pool:
        in_process = {p: pool.submit(run_project, p, arguments) for p in projects if p.name not in PROCESS_TESTS}
        external = [p for p in projects if p.name in PROCESS_TESTS]
        if not external or build_native():
            results = [run_project(p, arguments) for p in external]
        else:
            results = [Result(problems=["the native executable could not be built"])]
        # Once the process tests have ended, their share of the CPUs goes to the projects that have not started.
        results += [run_project(p, arguments) for p, future in reversed(in_process.items()) if external and future.cancel()]
        results += [future.result() for future in in_process.values() if not future.cancelled()]
    kill_descendants()

    tests = [test for result in results for test in result.tests]
    print("\nThe slowest tests:")
    for test in sorted(tests, key=lambda t: -float(t.get("time")))[:20]:
        print(f"{float(test.get('time')):6.1f} s  {test.get('name')[:160]}")
    print()
    problems = [problem for result in results for problem in result.problems] + list(check_skips(tests))
    for problem in [describe_failure(test) for test in tests if test.get("result") == "Fail"] + problems:
        print(f"FAILED: {problem}")
    passed, failed, skipped = count(tests)
    print("total time: {} min {} s".format(*divmod(round(time.monotonic() - started), 60)))
    print(f"{passed} passed, {failed} failed, {skipped} skipped")
    return 0 if passed and not failed and not problems else 1


sys.exit(main())
