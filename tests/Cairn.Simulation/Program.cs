using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Cairn.Simulation;
using Cairn.Simulation.Coverage;

// scripts/soak sim: runs many seeds, one at a time on each thread.
SoakArguments? arguments = SoakArguments.Parse(args, out string error);
if (arguments is null)
{
    Console.Error.WriteLine(error);
    return 2;
}

const int RunsPerProgressLine = 250;

var clock = Stopwatch.StartNew();
var coverage = new CoverageCounts();
ulong next = arguments.FirstSeed;
long histories = 0,
    operations = 0,
    failures = 0,
    simulatedUs = 0;
object gate = new();

// If stopped early, still print the results so far.
bool isStopped = false;
void Stop(PosixSignalContext signal) => signal.Cancel = isStopped = true;
using PosixSignalRegistration interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Stop);
using PosixSignalRegistration terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Stop);

var threads = Enumerable.Range(0, arguments.Threads).Select(_ => new Thread(Work, 16 << 20)).ToList();
threads.ForEach(static t => t.Start());
threads.ForEach(static t => t.Join());

double minutes = clock.Elapsed.TotalMinutes;
if (arguments.WithCoverage)
{
    foreach (var (kind, name, count) in coverage.Counts)
    {
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{kind, -8} {count, 12} {name}"));
    }

    foreach (string path in ExpectedPaths.FindUncovered(coverage, commonOnly: false))
    {
        Console.WriteLine($"NOT COVERED {path}");
    }
}

Console.WriteLine(
    string.Create(
        CultureInfo.InvariantCulture,
        $"{histories} runs, {operations} operations, {simulatedUs / 3.6e9:F1} simulated hours in {minutes:F1} min ({histories / minutes:F0} "
            + $"runs per minute); {failures} failed"
    )
);
return failures == 0 ? 0 : 1;

void Work()
{
    while (true)
    {
        ulong seed;
        lock (gate)
        {
            if (
                isStopped
                || next - arguments.FirstSeed >= arguments.Seeds
                || clock.Elapsed.TotalMinutes >= arguments.Minutes
                || failures >= arguments.FailuresMax
            )
            {
                return;
            }

            seed = next++;
        }

        // Messages and operations are traced, and thus part of the checksum, only if the trace retains lines.
        int traceLines = arguments.WithChecksums ? 1 : 0;
        SimulationResult result = Simulation.Run(seed, arguments.Limits, traceLines);
        lock (gate)
        {
            if (arguments.WithChecksums)
            {
                Console.WriteLine($"seed {seed}: {result.Events} events, checksum {result.Trace.Checksum:x8}");
            }

            histories++;
            operations += result.Operations;
            simulatedUs += result.SimulatedUs;
            coverage.Add(result.Coverage);
            if (result.Violations.Count > 0)
            {
                failures++;
                SeedReport.Write(result, arguments.Limits, arguments.ReportDirectory);
            }

            if (histories % RunsPerProgressLine == 0)
            {
                Console.Error.WriteLine($"{histories} runs after {clock.Elapsed.TotalSeconds:F0} s; {failures} failed");
            }
        }
    }
}
