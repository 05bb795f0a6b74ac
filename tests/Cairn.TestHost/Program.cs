using System.Diagnostics;
using System.Globalization;
using System.Reflection;
using System.Text.Json;
using Xunit.Runner.InProc.SystemConsole;

// Runs the regular tests of several projects, one project after another: Cairn.TestHost LOG_DIRECTORY PROJECT... In a
// process of its own, each project would spend much of its time on JIT-compiling xunit, the simulator and the product
// again. After each project, one line of JSON reports its result and its cost to scripts/test.
string logs = args[0];
TextWriter results = Console.Out;
foreach (string project in args[1..])
{
    long started = Stopwatch.GetTimestamp();
    double cpuSecondsBefore = GetCpuSeconds();
    int exitCode = await RunAsync(project);
    var result = new
    {
        name = project,
        exit_code = exitCode,
        seconds = Stopwatch.GetElapsedTime(started).TotalSeconds,
        cpu_seconds = GetCpuSeconds() - cpuSecondsBefore,
    };
    results.WriteLine($"result: {JsonSerializer.Serialize(result)}");
}

// A test may have left a foreground thread behind, such as that of a store whose crash it has simulated.
Environment.Exit(0);

async Task<int> RunAsync(string project)
{
    string prefix = Path.Combine(logs, project);
    var log = new StreamWriter($"{prefix}.log") { AutoFlush = true };
    Console.SetOut(log);
    Console.SetError(Console.Out);

    string[] arguments =
    [
        "-trait-",
        "Suite=Soak",
        "-noColor",
        "-diagnostics",
        "-longRunning",
        "120",
        "-result-xml",
        $"{prefix}.xml",
    ];
    using var runner = new ConsoleRunner(arguments, Assembly.Load(project));
    return await runner.EntryPoint();
}

// The sum of utime, stime, cutime and cstime in proc_pid_stat(5) includes the tools that the tests have run.
static double GetCpuSeconds()
{
    const double TicksPerSecond = 100;
    string[] fields = File.ReadAllText("/proc/self/stat").Split(' ');
    return fields[13..17].Sum(static ticks => long.Parse(ticks, CultureInfo.InvariantCulture)) / TicksPerSecond;
}
