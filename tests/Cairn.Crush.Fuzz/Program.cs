using System.Diagnostics;
using System.Globalization;
using Cairn.Crush.Fuzz;

// Usage: --cases N --minutes M --seed S --first N. A failing case prints its number and is saved to a file. A case that
// takes too long stops the run.
long cases = 10_000_000;
double minutes = double.PositiveInfinity;
int seed = 1;
long first = 0;
for (int i = 0; i + 1 < args.Length; i += 2)
{
    switch (args[i])
    {
        case "--cases":
            cases = long.Parse(args[i + 1], CultureInfo.InvariantCulture);
            break;
        case "--minutes":
            minutes = double.Parse(args[i + 1], CultureInfo.InvariantCulture);
            break;
        case "--seed":
            seed = int.Parse(args[i + 1], CultureInfo.InvariantCulture);
            break;
        case "--first":
            first = long.Parse(args[i + 1], CultureInfo.InvariantCulture);
            break;
        default:
            Console.Error.WriteLine($"unknown option {args[i]}: expected --cases N, --minutes M, --seed S, --first N");
            return 2;
    }
}

// The limit for one case is in CPU time, because the host may be busy with other work.
TimeSpan caseMax = TimeSpan.FromSeconds(60);
var run = new FuzzRun(seed);
long running = first;
long began = Environment.CpuUsage.TotalTime.Ticks;
long start = Stopwatch.GetTimestamp();
using var watchdog = new Timer(
    _ =>
    {
        if (Environment.CpuUsage.TotalTime.Ticks - Volatile.Read(ref began) > caseMax.Ticks)
        {
            Console.Error.WriteLine($"seed {seed} case {Volatile.Read(ref running)} hangs");
            Environment.Exit(1);
        }
    },
    null,
    TimeSpan.FromSeconds(5),
    TimeSpan.FromSeconds(5)
);

int failures = 0;
TimeSpan slowest = TimeSpan.Zero;
for (long number = first; number < first + cases; number++)
{
    const int FailuresMax = 10;
    bool isTimeUp = Stopwatch.GetElapsedTime(start).TotalMinutes >= minutes;
    if (isTimeUp || failures >= FailuresMax)
    {
        break;
    }

    Volatile.Write(ref running, number);
    Volatile.Write(ref began, Environment.CpuUsage.TotalTime.Ticks);
    try
    {
        run.Run(number);
    }
    catch (FuzzFailureException e)
    {
        failures++;
        string file = string.Create(CultureInfo.InvariantCulture, $"crush-fuzz-{seed}-{number}.bin");
        File.WriteAllBytes(file, run.CreateCase(number).Bytes);
        Console.Error.WriteLine($"{e.Message}\nsaved as {file}");
    }

    TimeSpan took = Environment.CpuUsage.TotalTime - TimeSpan.FromTicks(began);
    if (took > slowest)
    {
        slowest = took;
    }

    if ((number + 1 - first) % 100_000 == 0)
    {
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"{number + 1 - first} cases, {run.Accepted} accepted, {failures} failed, slowest {slowest.TotalMilliseconds:F0} ms, "
                    + $"{Environment.WorkingSet >> 20} MiB, {Stopwatch.GetElapsedTime(start):hh\\:mm\\:ss}"
            )
        );
    }
}

Console.WriteLine(
    FormattableString.Invariant(
        $"{running + 1 - first} cases, {run.Accepted} accepted as maps, {failures} failed, slowest {slowest.TotalMilliseconds:F0} ms"
    )
);
return failures == 0 ? 0 : 1;
