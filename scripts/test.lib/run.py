"""Builds and runs test projects, and reports their results and their cost. scripts/test calls this.

The longest chain of steps is to compile the solution, to compile the product to a native executable, and to run the tests that need that
executable. The tools are installed beside the first step, and the in-process tests run beside the other two.
"""
import argparse
import json
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
LOGS = ROOT / "artifacts/test-logs"
ALLOWED_SKIPS = ROOT / "tests/allowed-skips.txt"
CPU_BUDGETS = ROOT / "tests/cpu-budgets.txt"

# These projects run the native executable.
PROCESS_TESTS = ["Cairn.Cluster.Tests", "Cairn.Monitor.Tests"]
# A complete run divides the other projects between three instances of Cairn.TestHost. The first group never waits for real time, so it runs
# whenever a core is idle. The second group tests the I/O layer. The third consists of the remaining projects: the clients and the services.
PURE_TESTS = [
    f"Cairn.{name}.Tests"
    for name in [
        "Architecture",
        "Crush",
        "Erasure",
        "Maps",
        "Metrics",
        "Monitor.State",
        "Objects",
        "Pg",
        "Simulation",
        "Volumes",
    ]
]
IO_TESTS = [f"Cairn.{name}.Tests" for name in ["Messaging", "Nbd", "Osd", "Store"]]
TEST_HOST = ROOT / "tests/Cairn.TestHost/bin/Release/net10.0/Cairn.TestHost"
NATIVE_BUILD = "native executable"
FORMAT_CHECK = "formatting"
LOW_PRIORITY = ["nice", "-n", "10"]
IDLE_PRIORITY = ["nice", "-n", "19"]
# The in-process tests use the setting of collect_garbage_rarely in lib.sh. Real daemons would inherit it from the process tests.
RARE_COLLECTIONS = ["env", "DOTNET_GCgen0size=8000000"]
# The filters that select tests by their [Soak] attribute.
REGULAR_TESTS = ["--filter-not-trait", "Suite=Soak"]
SOAK_TESTS = ["--filter-trait", "Suite=Soak"]
# More process tests run at once in a soak run, because they mostly wait for timers, and no other tests fill that time.
SOAK_THREADS = 4
TOTAL_SECONDS_MAX = 15 * 60
# This is only a limit against hangs.
HANG_SECONDS = 3600
SUPERVISOR = [sys.executable, Path(__file__).with_name("supervise.py"), str(HANG_SECONDS)]
NO_TESTS_RAN = 8  # An exit code of Microsoft.Testing.Platform.


@dataclass
class Result:
    name: str
    log: Path
    exit_code: int
    seconds: float
    cpu_seconds: float
    tests: list = field(default_factory=list)  # The <test> elements of xunit's report.


def read_table(path):
    """Reads lines of the form 'KEY | VALUE'."""
    table = {}
    for line in path.read_text().splitlines():
        if line and not line.startswith("#"):
            key, value = line.split("|", 1)
            table[key.strip()] = value.strip()
    return table


def get_budget(name):
    budgets = read_table(CPU_BUDGETS)
    if name not in budgets:
        sys.exit(f"{name} has no budget: add it to {CPU_BUDGETS.relative_to(ROOT)}")
    return int(budgets[name])


def count(tests):
    return [sum(test.get("result") == result for test in tests) for result in ("Pass", "Fail", "Skip")]


def execute(name, command, directory):
    log = LOGS / f"{name.replace(' ', '-')}.log"
    started = time.monotonic()
    with log.open("w") as output:
        process = subprocess.Popen(
            SUPERVISOR + command, cwd=directory, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT
        )
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    return Result(name, log, process.returncode, time.monotonic() - started, usage.ru_utime + usage.ru_stime)


def print_result(result):
    counts = ""
    if result.tests:
        counts = "{:5} passed {:4} failed {:4} skipped".format(*count(result.tests))
    cost = f"{result.seconds:5.0f} s  {result.cpu_seconds:4.0f} s of CPU (budget: {get_budget(result.name)})"
    lines = [f"{result.name:<28}{counts:<38}{cost}"]
    if result.exit_code != 0:
        lines += result.log.read_text(errors="replace").splitlines()[-150:]
    print("\n    ".join(lines), flush=True)


def run_script(label, script, *arguments):
    """Runs a script of this directory, and returns whether it has succeeded."""
    started = time.monotonic()
    if subprocess.call([Path(__file__).with_name(script), *arguments]) != 0:
        print(f"FAILED: {label}", flush=True)
        return False
    print(f"{label:<66}{time.monotonic() - started:5.0f} s", flush=True)
    return True


def compile_projects(names):
    """Compiles these test projects, or the whole solution if there are none. Returns whether it has succeeded."""
    if not names:
        return run_script("compile the solution", "compile", ROOT / "Cluster.sln")
    for name in names:
        if not run_script(f"compile {name}", "compile", ROOT / "tests" / name):
            return False
    return True


def install_and_compile(options):
    """Ends the run if either fails. A failed compilation waits for the installation, so that apt is not interrupted."""
    may_run_soak_tests = options.soak or options.test_arguments
    runs_cluster_tests = not options.project or "Cairn.Cluster.Tests" in options.project
    tool_options = []
    if may_run_soak_tests and runs_cluster_tests:
        tool_options.append("--soak")

    with ThreadPoolExecutor() as pool:
        installation = pool.submit(run_script, "install the tools", "install-tools", *tool_options)
        is_compiled = compile_projects(options.project)
    if not is_compiled or not installation.result():
        sys.exit(1)


def build_native(compiled_at, is_soak):
    command = [ROOT / "scripts/build", "--compiled-at", str(compiled_at)]
    if not is_soak:
        command.append("--quick")
    result = execute(NATIVE_BUILD, command, ROOT)
    print_result(result)
    return result


def check_formatting():
    result = execute(FORMAT_CHECK, IDLE_PRIORITY + [ROOT / "scripts/format", "--check"], ROOT)
    print_result(result)
    return result


def run_when_idle():
    """Runs the steps that never wait for real time. They use the CPU time that the other steps leave."""
    results = run_in_host(PURE_TESTS, IDLE_PRIORITY)
    results.append(check_formatting())
    return results


def get_report(name):
    return LOGS / f"{name}.xml"


def finish_project(result):
    report = get_report(result.name)
    if report.exists():
        result.tests = list(ElementTree.parse(report).iter("test"))
    print_result(result)
    return result


def get_filters(name, options):
    if not options.soak:
        return options.test_arguments or REGULAR_TESTS
    if name in PROCESS_TESTS:
        # The regular process tests are repeated, because they have not yet run on the optimized executable.
        return options.test_arguments
    return SOAK_TESTS + options.test_arguments


def run_project(name, options):
    directory = ROOT / "tests" / name
    filters = get_filters(name, options)
    command = [
        directory / "bin/Release/net10.0" / name,
        "--progress",
        "off",
        "--ansi",
        "off",
        "--long-running",
        "120",
        "--xunit-diagnostics",
        "on",
        "--results-directory",
        LOGS,
        "--report-xunit-xml",
        "--report-xunit-xml-filename",
        get_report(name).name,
    ]
    if name not in PROCESS_TESTS:
        command = LOW_PRIORITY + RARE_COLLECTIONS + command
    elif options.soak:
        command += ["--max-threads", str(SOAK_THREADS)]
    if filters and filters != REGULAR_TESTS:
        # A selection may match nothing in some of the projects.
        command += ["--ignore-exit-code", str(NO_TESTS_RAN)]
    return finish_project(execute(name, command + filters, directory))


def run_in_host(names, priority=()):
    """Runs projects in one process. If that process dies, the current project fails, and the others continue in a new process."""
    results = []
    log = LOGS / f"host-{names[0]}.log"
    command = [*SUPERVISOR, *priority, *RARE_COLLECTIONS, TEST_HOST, LOGS, *names]
    with log.open("w") as errors:
        process = subprocess.Popen(command, cwd=LOGS, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors)
    for line in process.stdout:
        # The tools that a test starts may write to the same pipe.
        _, marker, text = line.partition(b"result: {")
        if marker:
            values = json.loads(b"{" + text)
            results.append(finish_project(Result(log=LOGS / f"{values['name']}.log", **values)))
    exit_code = process.wait()

    unfinished = names[len(results) :]
    if unfinished:
        name = unfinished.pop(0)
        failure = Result(name, LOGS / f"{name}.log", exit_code or 1, seconds=0, cpu_seconds=0)
        with failure.log.open("ab") as output:
            output.write(log.read_bytes())
        print_result(failure)
        results.append(failure)
    if unfinished:
        results += run_in_host(unfinished, priority)
    return results


def is_complete_run(options):
    return not (options.project or options.soak or options.test_arguments)


def run_separately(names, options):
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        return list(pool.map(lambda name: run_project(name, options), names))


def build_and_run(options):
    # The most expensive projects start first, so that none of them is left running alone at the end.
    names = sorted(options.project or [path.name for path in ROOT.glob("tests/*.Tests")], key=get_budget, reverse=True)
    process_tests = [name for name in names if name in PROCESS_TESTS]
    for name in names:
        get_report(name).unlink(missing_ok=True)

    compiled_at = time.time()
    install_and_compile(options)

    with ThreadPoolExecutor() as pool:
        native_build = None
        if process_tests:
            native_build = pool.submit(build_native, compiled_at, options.soak)

        idle_run = None
        in_process_tests = [name for name in names if name not in PROCESS_TESTS]
        if not is_complete_run(options):
            results = run_separately(in_process_tests, options)
        else:
            idle_run = pool.submit(run_when_idle)
            io_run = pool.submit(run_in_host, IO_TESTS)
            results = run_in_host([name for name in in_process_tests if name not in PURE_TESTS + IO_TESTS])
            results += io_run.result()

        # The process tests do not start earlier, because their many daemons would starve the other tests that run in real time.
        if native_build:
            results.append(native_build.result())
            if native_build.result().exit_code == 0:
                results += run_separately(process_tests, options)
        if idle_run:
            results += idle_run.result()
    return results


def check_skips(tests):
    allowed = read_table(ALLOWED_SKIPS)
    for test in tests:
        if test.get("result") == "Skip":
            reason = test.findtext("reason", "").strip()
            print(f"skipped {test.get('name')}: {reason}")
            if test.get("type") not in allowed:
                yield f"{test.get('name')} was skipped, but its class is not in {ALLOWED_SKIPS.relative_to(ROOT)}"


def describe_failure(test):
    """CI shows only the end of the output, so the summary repeats the message and the lines of the test that threw it."""
    frames = [line.strip() for line in test.findtext("failure/stack-trace", "").splitlines() if ".Tests/" in line]
    lines = test.findtext("failure/message", "").strip().splitlines()[:6] + [
        frame.rsplit("/", 1)[-1] for frame in frames[:3]
    ]
    return test.get("name") + "".join(f"\n    {line[:400]}" for line in lines)


def warn_about_cost(results, total_seconds):
    """Times depend on the machine, so exceeding them does not fail the run."""
    warnings = []
    for result in results:
        budget = get_budget(result.name)
        if result.cpu_seconds > budget:
            warnings.append(f"{result.name} used {result.cpu_seconds:.0f} s of CPU, but its budget is {budget} s")
    if total_seconds > TOTAL_SECONDS_MAX:
        warnings.append(f"the run took {total_seconds} s, but the limit is {TOTAL_SECONDS_MAX} s")
    if not warnings:
        return

    print("!" * 100)
    for warning in warnings:
        print(f"!!! OVER BUDGET: {warning}")
    print("!!! See 'Keep the tests fast' in docs/contributing.md.")
    print("!" * 100)


def parse_arguments():
    parser = argparse.ArgumentParser()
    parser.add_argument("--setup-seconds", type=int, required=True)
    parser.add_argument("--soak", action="store_true")
    parser.add_argument("--project", action="append", default=[])
    parser.add_argument("test_arguments", nargs="*")
    return parser.parse_args()


def main():
    options = parse_arguments()
    started = time.monotonic() - options.setup_seconds
    LOGS.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGINT, signal.SIG_DFL)

    results = build_and_run(options)

    tests = [test for result in results for test in result.tests]
    print("\nThe slowest tests:")
    for test in sorted(tests, key=lambda t: -float(t.get("time")))[:20]:
        print(f"{float(test.get('time')):6.1f} s  {test.get('name')[:160]}")
    print()

    problems = list(check_skips(tests))
    problems += [describe_failure(test) for test in tests if test.get("result") == "Fail"]
    problems += [
        f"{result.name} exited with code {result.exit_code}: see {result.log}"
        for result in results
        if result.exit_code != 0
    ]
    if is_complete_run(options):
        projects = [result for result in results if result.name not in (NATIVE_BUILD, FORMAT_CHECK)]
        problems += [f"{project.name} ran no tests" for project in projects if not project.tests]
    for problem in problems:
        print(f"FAILED: {problem}")

    total_seconds = round(time.monotonic() - started)
    if is_complete_run(options):
        warn_about_cost(results, total_seconds)
    passed, failed, skipped = count(tests)
    print("total time: {} min {} s".format(*divmod(total_seconds, 60)))
    print(f"{passed} passed, {failed} failed, {skipped} skipped")
    return 0 if passed and not problems else 1


sys.exit(main())
