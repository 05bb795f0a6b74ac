"""Builds and runs test projects, and reports their results and their cost. scripts/test calls this.

The longest chain of steps is to compile the solution, to compile the product to a native executable, and to run the
tests that need that executable. The tools are installed beside the first step, and the in-process tests run beside the
other two.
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
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
LOGS = ROOT / "artifacts/test-logs"
ALLOWED_SKIPS = ROOT / "tests/allowed-skips.txt"
CPU_BUDGETS = ROOT / "tests/cpu-budgets.txt"

# These projects run the native executable.
PROCESS_TESTS = ["Cairn.Cluster.Tests", "Cairn.Monitor.Tests"]
# A complete run divides the other projects between three instances of Cairn.TestHost. The first group never waits for
# real time, so it runs whenever a core is idle. The second group tests the I/O layer. The third consists of the
# remaining projects: the clients and the services.
PURE_TESTS = [
    # This project mostly uses one core, so it must not be left for the end of the run.
    "Cairn.Simulation.Tests",
    "Cairn.Architecture.Tests",
    "Cairn.Crush.Tests",
    "Cairn.Erasure.Tests",
    "Cairn.Fuzz.Tests",
    "Cairn.Maps.Tests",
    "Cairn.Metrics.Tests",
    "Cairn.Monitor.State.Tests",
    "Cairn.Objects.Tests",
    "Cairn.Pg.Tests",
    "Cairn.Volumes.Tests",
]
IO_TESTS = ["Cairn.Messaging.Tests", "Cairn.Nbd.Tests", "Cairn.Osd.Tests", "Cairn.Store.Tests"]
TEST_HOST = ROOT / "tests/Cairn.TestHost/bin/Release/net11.0/Cairn.TestHost"
NATIVE_BUILD = "native executable"
FORMAT_CHECK = "formatting"
LOW_PRIORITY = ["nice", "-n", "10"]
IDLE_PRIORITY = ["nice", "-n", "19"]
# The in-process tests use the settings of collect_garbage_rarely and use_huge_pages in lib.sh. The process tests do
# not, because their daemons would inherit them.
FAST_HEAP = ["env", "DOTNET_GCgen0size=8000000", f"LD_PRELOAD={os.environ.get('HUGE_PAGE_LIBRARY', '')}"]
# The regular tests make many TLS connections within this host, and use OpenSSL's own defaults for them. A host's
# configuration may prefer a curve such as P-384, with which a handshake takes several times as long in OpenSSL 3.0.
DEFAULT_TLS = ["env", f"OPENSSL_CONF={os.devnull}"]
# The filters that select tests by their [Soak] attribute.
REGULAR_TESTS = ["--filter-not-trait", "Suite=Soak"]
SOAK_TESTS = ["--filter-trait", "Suite=Soak"]
# More process tests run at once in a soak run, because they mostly wait for timers, and no other tests fill that time.
SOAK_THREADS = 4
TOTAL_SECONDS_MAX = 15 * 60
# The supervisor stops a step after this time, which only a step that hangs can reach.
HANG_SECONDS = 3600
SUPERVISOR = [sys.executable, Path(__file__).with_name("supervise.py"), str(HANG_SECONDS)]
NO_TESTS_RAN = 8  # An exit code of Microsoft.Testing.Platform.
# Cairn.TestHost prints this marker and a JSON object when a project has finished.
RESULT_MARKER = b"result: {"

# The values of the attribute 'result' in xunit's report.
PASSED = "Pass"
FAILED = "Fail"
SKIPPED = "Skip"

# These limits keep the summary short.
LOG_LINES_MAX = 150
SLOWEST_TESTS_MAX = 20
TEST_NAME_LENGTH_MAX = 160
FAILURE_MESSAGE_LINES_MAX = 6
FAILURE_FRAMES_MAX = 3
FAILURE_LINE_LENGTH_MAX = 400


@dataclass
class Result:
    """The outcome and the cost of a test project or another step."""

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
    """Returns the CPU seconds that a step may use. Ends the run if the step has no budget."""
    budgets = read_table(CPU_BUDGETS)
    if name not in budgets:
        sys.exit(f"{name} has no budget: add it to {CPU_BUDGETS.relative_to(ROOT)}")
    return int(budgets[name])


def select_tests(tests, outcome):
    """Returns the tests that have this outcome: PASSED, FAILED or SKIPPED."""
    return [test for test in tests if test.get("result") == outcome]


def count_tests(tests, outcome):
    return len(select_tests(tests, outcome))


def execute(name, command, directory):
    """Runs a step under the supervisor, with its output in a log file, and returns its result."""
    log = LOGS / f"{name.replace(' ', '-')}.log"
    started = time.monotonic()
    with log.open("w") as output:
        process = subprocess.Popen(
            SUPERVISOR + command, cwd=directory, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT
        )

    # Unlike Popen.wait, wait4 also returns the CPU time of the process.
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    seconds = time.monotonic() - started
    cpu_seconds = usage.ru_utime + usage.ru_stime
    return Result(name, log, process.returncode, seconds, cpu_seconds)


def print_result(result):
    """Prints one line for a step, followed by the end of its log if it has failed."""
    counts = ""
    if result.tests:
        passed = count_tests(result.tests, PASSED)
        failed = count_tests(result.tests, FAILED)
        skipped = count_tests(result.tests, SKIPPED)
        counts = f"{passed:5} passed {failed:4} failed {skipped:4} skipped"
    cost = f"{result.seconds:5.0f} s  {result.cpu_seconds:4.0f} s of CPU (budget: {get_budget(result.name)})"
    lines = [f"{result.name:<28}{counts:<38}{cost}"]
    if result.exit_code != 0:
        log_lines = result.log.read_text(errors="replace").splitlines()
        lines += log_lines[-LOG_LINES_MAX:]
    print("\n    ".join(lines), flush=True)


def run_script(label, script, *arguments):
    """Runs a script of this directory, and returns whether it has succeeded."""
    started = time.monotonic()
    exit_code = subprocess.call([Path(__file__).with_name(script), *arguments])
    if exit_code != 0:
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
    """Installs the tools while the projects compile, and ends the run if either step fails.

    A failed compilation waits for the installation, so that apt is not interrupted.
    """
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
    """Builds the executable for the process tests. Only a soak run takes the time to optimize it."""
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


def get_report(name):
    """Returns the path of a project's xunit report."""
    return LOGS / f"{name}.xml"


def finish_project(result):
    """Adds the tests in the project's report to its result, prints the result, and returns it."""
    report = get_report(result.name)
    if report.exists():
        result.tests = list(ElementTree.parse(report).iter("test"))
    print_result(result)
    return result


def get_filters(name, options):
    """Returns the arguments that select the tests of a project."""
    if not options.soak:
        return options.test_arguments or REGULAR_TESTS
    if name in PROCESS_TESTS:
        # The regular process tests are repeated, because they have not yet run on the optimized executable.
        return options.test_arguments
    return SOAK_TESTS + options.test_arguments


def run_project(name, options):
    """Runs the test executable of one project."""
    directory = ROOT / "tests" / name
    filters = get_filters(name, options)
    command = [directory / "bin/Release/net11.0" / name]
    command += ["--progress", "off", "--ansi", "off", "--long-running", "120", "--xunit-diagnostics", "on"]
    command += ["--results-directory", LOGS, "--report-xunit-xml", "--report-xunit-xml-filename", get_report(name).name]
    if name not in PROCESS_TESTS:
        command = LOW_PRIORITY + FAST_HEAP + command
    elif options.soak:
        command += ["--max-threads", str(SOAK_THREADS)]
    if filters and filters != REGULAR_TESTS:
        # A selection may match nothing in some of the projects.
        command += ["--ignore-exit-code", str(NO_TESTS_RAN)]
    if filters == REGULAR_TESTS:
        command = DEFAULT_TLS + command
    result = execute(name, command + filters, directory)
    return finish_project(result)


def read_host_results(output):
    """Reads the output of Cairn.TestHost to its end. Prints each project's result as it arrives, and returns all."""
    results = []
    for line in output:
        # The marker may follow other text, because the tools that a test starts can write to the same pipe.
        _, marker, text = line.partition(RESULT_MARKER)
        if not marker:
            continue
        values = json.loads(b"{" + text)
        result = Result(log=LOGS / f"{values['name']}.log", **values)
        results.append(finish_project(result))
    return results


def report_host_crash(name, exit_code, host_log):
    """Fails the project that was running when Cairn.TestHost exited, even if the exit code is 0."""
    failure = Result(name, LOGS / f"{name}.log", exit_code or 1, seconds=0, cpu_seconds=0)
    with failure.log.open("ab") as output:
        output.write(host_log.read_bytes())
    print_result(failure)
    return failure


def run_in_host(names, priority=()):
    """Runs projects in one process. If it dies, the current project fails, and the others continue in a new process."""
    log = LOGS / f"host-{names[0]}.log"
    command = [*SUPERVISOR, *priority, *DEFAULT_TLS, *FAST_HEAP, TEST_HOST, LOGS, *names]
    with log.open("w") as errors:
        process = subprocess.Popen(command, cwd=LOGS, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors)
    results = read_host_results(process.stdout)
    exit_code = process.wait()

    unfinished = names[len(results) :]
    if not unfinished:
        return results

    crashed, *not_started = unfinished
    results.append(report_host_crash(crashed, exit_code, log))
    if not_started:
        results += run_in_host(not_started, priority)
    return results


def is_complete_run(options):
    """Returns whether this is the run that CI makes: all regular tests of all projects."""
    return not (options.project or options.soak or options.test_arguments)


def run_separately(names, options):
    """Runs each project in its own process, as many at once as there are cores."""
    cores = len(os.sched_getaffinity(0))
    with ThreadPoolExecutor(cores) as pool:
        return list(pool.map(partial(run_project, options=options), names))


def list_projects(options):
    """Returns the projects to run. The most expensive come first, so that none is left running alone at the end."""
    names = options.project
    if not names:
        names = [path.name for path in ROOT.glob("tests/*.Tests")]
    return sorted(names, key=get_budget, reverse=True)


def run_real_time_groups(in_process_tests, pool):
    """Runs the two groups of in-process tests that wait for real time, each in one instance of Cairn.TestHost."""
    remaining_tests = [name for name in in_process_tests if name not in PURE_TESTS + IO_TESTS]
    io_run = pool.submit(run_in_host, IO_TESTS)
    results = run_in_host(remaining_tests)
    return results + io_run.result()


def build_and_run(options):
    """Runs all steps, and returns their results."""
    names = list_projects(options)
    process_tests = [name for name in names if name in PROCESS_TESTS]
    in_process_tests = [name for name in names if name not in PROCESS_TESTS]
    for name in names:
        get_report(name).unlink(missing_ok=True)

    compiled_at = time.time()
    install_and_compile(options)

    with ThreadPoolExecutor() as pool:
        native_build = None
        if process_tests:
            native_build = pool.submit(build_native, compiled_at, options.soak)

        if is_complete_run(options):
            # These two steps never wait for real time, and use the CPU time that the others leave. Each mostly needs
            # one core, so they run side by side.
            pure_run = pool.submit(run_in_host, PURE_TESTS, IDLE_PRIORITY)
            format_check = pool.submit(check_formatting)
            results = run_real_time_groups(in_process_tests, pool)
        else:
            results = run_separately(in_process_tests, options)

        # The process tests do not start earlier, because their many daemons would starve the other tests that run in
        # real time.
        if native_build:
            build_result = native_build.result()
            results.append(build_result)
            if build_result.exit_code == 0:
                results += run_separately(process_tests, options)
        if is_complete_run(options):
            results += pure_run.result()
            results.append(format_check.result())
    return results


def get_seconds(test):
    return float(test.get("time"))


def print_slowest_tests(tests):
    print("\nThe slowest tests:")
    slowest_first = sorted(tests, key=get_seconds, reverse=True)
    for test in slowest_first[:SLOWEST_TESTS_MAX]:
        name = test.get("name")[:TEST_NAME_LENGTH_MAX]
        print(f"{get_seconds(test):6.1f} s  {name}")
    print()


def print_skipped_tests(tests):
    for test in select_tests(tests, SKIPPED):
        reason = test.findtext("reason", "").strip()
        print(f"skipped {test.get('name')}: {reason}")


def describe_failure(test):
    """Returns the test's name, its message and its own stack frames. CI shows only the end of the output."""
    message = test.findtext("failure/message", "").strip()
    details = message.splitlines()[:FAILURE_MESSAGE_LINES_MAX]

    stack_trace = test.findtext("failure/stack-trace", "")
    test_frames = [frame.strip() for frame in stack_trace.splitlines() if ".Tests/" in frame]
    for frame in test_frames[:FAILURE_FRAMES_MAX]:
        file_and_line = frame.rsplit("/", 1)[-1]
        details.append(file_and_line)

    lines = [test.get("name")]
    lines += [detail[:FAILURE_LINE_LENGTH_MAX] for detail in details]
    return "\n    ".join(lines)


def find_test_problems(tests):
    """Returns a description of each test that has failed, or was skipped without permission."""
    problems = []
    allowed_classes = read_table(ALLOWED_SKIPS)
    for test in select_tests(tests, SKIPPED):
        if test.get("type") not in allowed_classes:
            table = ALLOWED_SKIPS.relative_to(ROOT)
            problems.append(f"{test.get('name')} was skipped, but its class is not in {table}")
    for test in select_tests(tests, FAILED):
        problems.append(describe_failure(test))
    return problems


def find_failed_steps(results):
    """Returns a description of each step that has exited with an error."""
    failures = [result for result in results if result.exit_code != 0]
    return [f"{failure.name} exited with code {failure.exit_code}: see {failure.log}" for failure in failures]


def find_empty_projects(results):
    """Returns a description of each test project that has run no tests."""
    projects = [result for result in results if result.name not in (NATIVE_BUILD, FORMAT_CHECK)]
    return [f"{project.name} ran no tests" for project in projects if not project.tests]


def warn_about_cost(results, total_seconds):
    """Prints the budgets that were exceeded. Times depend on the machine, so this does not fail the run."""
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


def print_totals(tests, total_seconds):
    minutes, seconds = divmod(total_seconds, 60)
    print(f"total time: {minutes} min {seconds} s")
    passed = count_tests(tests, PASSED)
    failed = count_tests(tests, FAILED)
    skipped = count_tests(tests, SKIPPED)
    print(f"{passed} passed, {failed} failed, {skipped} skipped")


def main():
    options = parse_arguments()
    started = time.monotonic() - options.setup_seconds
    LOGS.mkdir(parents=True, exist_ok=True)
    # What the commands under test remember, such as unfinished imports, must not end up in the user's home directory.
    os.environ["XDG_STATE_HOME"] = str(ROOT / "artifacts/test-state")
    # Ctrl+C ends the run at once. KeyboardInterrupt would wait for the threads, which would start further steps.
    signal.signal(signal.SIGINT, signal.SIG_DFL)

    results = build_and_run(options)
    tests = []
    for result in results:
        tests += result.tests

    print_slowest_tests(tests)
    print_skipped_tests(tests)

    problems = find_test_problems(tests) + find_failed_steps(results)
    if is_complete_run(options):
        problems += find_empty_projects(results)
    for problem in problems:
        print(f"FAILED: {problem}")

    total_seconds = round(time.monotonic() - started)
    if is_complete_run(options):
        warn_about_cost(results, total_seconds)
    print_totals(tests, total_seconds)

    if problems or count_tests(tests, PASSED) == 0:
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
