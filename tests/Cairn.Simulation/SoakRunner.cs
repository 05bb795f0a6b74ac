using System.Diagnostics;
using System.Globalization;
using Cairn.Simulation.Backups;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.Remedies;
using Cairn.Simulation.VolumeLosses;

namespace Cairn.Simulation;

/// <summary>Runs many seeds, one at a time on each thread, and adds up their results.</summary>
internal sealed class SoakRunner(SoakArguments arguments)
{
    private const int RunsPerProgressLine = 250;
    private const int ThreadStackBytes = 16 << 20;
    private const double UsPerHour = 3.6e9;

    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly CoverageCounts _coverage = new();

    /// <summary>Guards the next seed, the totals and the console while the threads run.</summary>
    private readonly Lock _gate = new();

    private ulong _nextSeed = arguments.FirstSeed;
    private long _runs;
    private long _operations;
    private long _failures;
    private long _simulatedUs;
    private bool _isStopped;

    public bool HasFailures => _failures > 0;

    /// <summary>Runs seeds until a limit of the command line is reached or <see cref="Stop"/> is called.</summary>
    public void Run()
    {
        List<Thread> threads =
        [
            .. Enumerable.Range(0, arguments.Threads).Select(_ => new Thread(Work, ThreadStackBytes)),
        ];
        foreach (Thread thread in threads)
        {
            thread.Start();
        }

        foreach (Thread thread in threads)
        {
            thread.Join();
        }
    }

    /// <summary>Lets the current runs finish, and starts no more.</summary>
    public void Stop() => _isStopped = true;

    public void PrintSummary()
    {
        double minutes = _clock.Elapsed.TotalMinutes;
        if (arguments.WithCoverage)
        {
            PrintCoverage();
        }

        double simulatedHours = _simulatedUs / UsPerHour;
        double runsPerMinute = _runs / minutes;
        string summary = string.Create(
            CultureInfo.InvariantCulture,
            $"{_runs} runs, {_operations} operations, {simulatedHours:F1} simulated hours in {minutes:F1} min "
                + $"({runsPerMinute:F0} runs per minute); {_failures} failed"
        );
        Console.WriteLine(summary);
    }

    private void PrintCoverage()
    {
        if (arguments.Limits.Administrator)
        {
            PrintCounts(RemedyCoverage.Kinds.Contains);
            PrintUncovered(RemedyCoverage.FindUncovered(_coverage));
            return;
        }

        if (arguments.Limits.Backups)
        {
            PrintCounts(BackupSimulation.CoverageKinds.Contains);
            return;
        }

        if (arguments.Limits.VolumeLosses)
        {
            PrintCounts(VolumeLossSimulation.CoverageKinds.Contains);
            return;
        }

        PrintCounts(static _ => true);
        PrintUncovered(ExpectedPaths.FindUncovered(_coverage, commonOnly: false));
    }

    private void PrintCounts(Func<string, bool> showsKind)
    {
        foreach (var (kind, name, count) in _coverage.Counts)
        {
            if (showsKind(kind))
            {
                Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{kind, -8} {count, 12} {name}"));
            }
        }
    }

    private static void PrintUncovered(IEnumerable<string> uncovered)
    {
        foreach (string path in uncovered)
        {
            Console.WriteLine($"NOT COVERED {path}");
        }
    }

    private void Work()
    {
        // Messages and operations are traced, and thus part of the checksum, only if the trace retains lines.
        int traceLines = arguments.WithChecksums ? 1 : 0;
        while (TryTakeSeed(out ulong seed))
        {
            SimulationResult result = Simulation.Run(seed, arguments.Limits, traceLines);
            Record(seed, result);
        }
    }

    private bool TryTakeSeed(out ulong seed)
    {
        lock (_gate)
        {
            seed = _nextSeed;
            bool areSeedsExhausted = _nextSeed - arguments.FirstSeed >= arguments.Seeds;
            bool isTimeUp = _clock.Elapsed.TotalMinutes >= arguments.Minutes;
            bool hasTooManyFailures = _failures >= arguments.FailuresMax;
            if (_isStopped || areSeedsExhausted || isTimeUp || hasTooManyFailures)
            {
                return false;
            }

            _nextSeed++;
            return true;
        }
    }

    private void Record(ulong seed, SimulationResult result)
    {
        lock (_gate)
        {
            if (arguments.WithChecksums)
            {
                Console.WriteLine($"seed {seed}: {result.Events} events, checksum {result.Trace.Checksum:x8}");
            }

            _runs++;
            _operations += result.Operations;
            _simulatedUs += result.SimulatedUs;
            _coverage.Add(result.Coverage);
            if (result.Violations.Count > 0)
            {
                _failures++;
                SeedReport.Write(result, arguments.Limits, arguments.ReportDirectory);
            }

            if (_runs % RunsPerProgressLine == 0)
            {
                Console.Error.WriteLine($"{_runs} runs after {_clock.Elapsed.TotalSeconds:F0} s; {_failures} failed");
            }
        }
    }
}
