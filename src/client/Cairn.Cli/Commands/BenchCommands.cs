using Cairn.Admin;
using Cairn.Admin.Bench;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;

namespace Cairn.Cli.Commands;

/// <summary>`cairn bench` and `cairn volume bench`.</summary>
internal static class BenchCommands
{
    public static Command OnVolumes =>
        Group(
            "bench",
            "Benchmark a volume.",
            Define(
                "read",
                "Run a read benchmark on a volume.",
                VolumeCommands.Volume,
                VolumeOptions,
                (cli, path, options) =>
                    ShowAsync(
                        cli,
                        cli.Admin.Bench.RunOnVolumeAsync(path, options, isWrite: false, cli.Token),
                        histogram: false
                    )
            ),
            Define(
                "write",
                "Run a write benchmark on a volume, destroying its contents.",
                VolumeCommands.Volume,
                VolumeOptions,
                Confirm("Confirm that the volume's contents may be overwritten.").Required(),
                (cli, path, options, confirm) =>
                    confirm
                        ? ShowAsync(
                            cli,
                            cli.Admin.Bench.RunOnVolumeAsync(path, options, isWrite: true, cli.Token),
                            histogram: false
                        )
                        : throw Usage("this benchmark overwrites the volume; pass --yes-i-really-mean-it to proceed")
            )
        );

    private static Parameter<string> Pool => Text("--pool -p", "Pool name.").Required();

    private static Parameter<string> Name =>
        Text(
            "--name",
            "Object name prefix. Objects are named NAME.0, NAME.1 and so on. By default, "
                + "the prefix is 'bench' if the objects are kept after the run; otherwise, each run uses a unique prefix."
        );

    private static Parameter<TimeSpan> WarmUp => Duration("--warm-up", "Warm-up time before measurement starts.");

    private static Parameter<bool> Verify =>
        Flag("--verify", "Verify all data that is read. After writing, read back every acknowledged write.");

    private static Parameter<bool> Histogram => Flag("--histogram", "Show a latency histogram.");

    private static Parameter<BenchOptions> VolumeOptions
    {
        get
        {
            var opSize = Bytes(
                "--op-size",
                "Size of each operation; must divide the volume's object size.",
                "4KiB",
                32 << 20
            );
            var (inFlight, duration, warmUp) = (
                InFlight(1024),
                Duration("--duration", "Duration of the run. Default: 10s.", "10s"),
                WarmUp
            );
            var pattern = Pattern("random or sequential.", BenchPattern.Random);
            return Combine([opSize, inFlight, duration, warmUp, pattern], cli => new BenchOptions
            {
                Name = "",
                Size = 0,
                OpSize = (int)opSize.Get(cli),
                InFlight = inFlight.Get(cli),
                Duration = duration.Get(cli),
                WarmUp = warmUp.Get(cli),
                Pattern = pattern.Get(cli),
            });
        }
    }

    public static Command Create() =>
        Group(
            "bench",
            "Benchmark a pool.",
            Define(
                "write",
                "Run a write benchmark.",
                Pool,
                Options(
                    Integer(
                        "--objects",
                        "Number of objects to overwrite repeatedly until the run ends. By default, each operation writes new data.",
                        0,
                        1
                    ),
                    Pattern(
                        "sequential, random, or overwrite (random, after prefilling all objects). The last two require --objects.",
                        BenchPattern.Sequential
                    )
                ),
                Verify,
                Histogram,
                Flag(
                    "--keep",
                    "Keep the objects for 'cairn bench read'. Partially written objects are completed after the run."
                ),
                (cli, pool, options, verify, histogram, keep) =>
                    ShowAsync(
                        cli,
                        cli.Admin.Bench.WriteAsync(pool, WithName(options, keep), verify, keep, cli.Token),
                        histogram
                    )
            ),
            Define(
                "read",
                "Run a read benchmark on the objects written by 'cairn bench write --keep'.",
                Pool,
                Options(null, Pattern("random or sequential.", BenchPattern.Random)),
                Verify,
                Histogram,
                (cli, pool, options, verify, histogram) =>
                    ShowAsync(
                        cli,
                        cli.Admin.Bench.ReadAsync(pool, WithName(options, isKept: true), verify, cli.Token),
                        histogram
                    )
            ),
            Define(
                "mixed",
                "Run a benchmark of mixed reads and overwrites.",
                Pool,
                Options(
                    Integer(
                        "--objects",
                        "Number of objects. They are prefilled before the run and removed afterwards.",
                        1000,
                        1
                    ),
                    null
                ),
                Integer("--read-percent", "Percentage of operations that are reads.", 70, 0, 100),
                Verify,
                Histogram,
                (cli, pool, options, reads, verify, histogram) =>
                    ShowAsync(
                        cli,
                        cli.Admin.Bench.MixAsync(pool, WithName(options, isKept: false), reads, verify, cli.Token),
                        histogram
                    )
            ),
            Define(
                "cleanup",
                "Remove the objects left behind by 'cairn bench write --keep' or by an interrupted benchmark.",
                Pool,
                InFlight(4096),
                Name,
                (cli, pool, inFlight, name) =>
                    cli.Admin.Bench.CleanUpAsync(pool, name ?? "bench", name is null, inFlight, cli.Token)
            )
        );

    private static Parameter<int> InFlight(int max) =>
        Integer("--in-flight -t", "Number of concurrent operations.", 16, 1, max);

    private static Parameter<BenchPattern> Pattern(string choices, BenchPattern preset) =>
        Value<BenchPattern>("--pattern", $"Access pattern: {choices} Default: {$"{preset}".ToLowerInvariant()}.")
            .Default(preset);

    /// <param name="objects">
    /// The option for the number of objects, or null for a benchmark of objects that exist.
    /// </param>
    private static Parameter<BenchOptions> Options(Parameter<int>? objects, Parameter<BenchPattern>? pattern)
    {
        var size = objects is null ? null : Bytes("--size", "Object size.", "4MiB", 64 << 20);
        var namespaces = objects is null
            ? null
            : Integer("--namespaces", "Number of namespaces to spread the objects over.", 1, 1, 10_000);
        var opSize = Value(
            "--op-size BYTES",
            "Size of each operation; must divide the object size. Default: the object size.",
            static text => QuantityParser.ParseBytes(text) is > 0 and <= int.MaxValue and var bytes ? (int)bytes : -1
        );
        var threads = Integer(
            "--threads",
            "Number of client instances that issue the operations. Each client has its own connections.",
            1,
            1,
            1024
        );
        var duration = Duration(
            "--duration",
            "Duration of the run; 0s makes a single pass over the data. Default: 10s.",
            "10s"
        );
        var (inFlight, warmUp, name) = (InFlight(4096), WarmUp, Name);
        Parameter?[] parts = [size, opSize, inFlight, threads, duration, warmUp, objects, pattern, namespaces, name];
        return Combine([.. parts.OfType<Parameter>()], cli => new BenchOptions
        {
            Name = name.Get(cli) ?? "",
            Size = (int)(size?.Get(cli) ?? 0),
            OpSize = opSize.Get(cli),
            InFlight = inFlight.Get(cli),
            Duration = duration.Get(cli),
            WarmUp = warmUp.Get(cli),
            Objects = objects?.Get(cli) ?? 0,
            Pattern = pattern?.Get(cli) ?? BenchPattern.Random,
            Threads = threads.Get(cli),
            Namespaces = namespaces?.Get(cli) ?? 1,
        });
    }

    /// <summary>
    /// Two concurrent runs with the same name would overwrite each other's objects, and report that as corruption.
    /// </summary>
    private static BenchOptions WithName(BenchOptions options, bool isKept) =>
        options.Name.Length > 0
            ? options
            : options with
            {
                Name = isKept ? "bench" : $"bench.{Random.Shared.Next():x8}",
            };

    private static async Task ShowAsync(Invocation cli, Task<BenchReport> run, bool histogram)
    {
        BenchReport report = await run;
        long most = Math.Max(1, report.Histogram.Select(static b => b.Count).DefaultIfEmpty().Max());
        cli.HasFailed = report.Errors > 0 || report.Mismatches > 0;
        await cli.Show(report, r =>
            Format(r)
                .OfType<string>()
                .Concat(
                    (histogram ? r.Histogram : []).Select(b =>
                        $"  < {b.BelowMs, 9:0.###} ms {b.Count, 9} {new string('#', (int)(b.Count * 50 / most))}"
                    )
                )
        );
    }

    private static IEnumerable<string?> Format(BenchReport r)
    {
        static string Ms(double ms) => ms < 10 ? $"{ms:0.000} ms" : $"{ms:0.0} ms";
        return
        [
            $"{r.Work}, {r.Pattern}, object size "
                + $"{FormatBytes(r.Size)}{(r.OpSize == r.Size ? "" : $", {FormatBytes(r.OpSize)} per operation")}, "
                + $"{r.InFlight} in flight{(r.Threads > 1 ? $" from {r.Threads} clients" : "")}, {r.Seconds:0.0} s",
            $"  ops        {r.Ops}{(r.Errors > 0 ? $", {r.Errors} failed: {r.FirstError}" : "")}",
            $"  rate       {r.OpsPerSecond:0} ops/s, {r.MibPerSecond:0.0} MiB/s",
            $"  latency    mean {Ms(r.MeanMs)}  p50 {Ms(r.P50Ms)}  p90 {Ms(r.P90Ms)}  p99 {Ms(r.P99Ms)}  p99.9 {Ms(r.P999Ms)}  max "
                + $"{Ms(r.MaxMs)}",
            $"  stall      {Ms(r.LongestStallMs)} (longest interval without a completed operation)",
            r.Threads > 1
                ? $"  fairness   the slowest client reached {100 * r.SlowestThreadShare:0}% of the mean rate"
                : null,
            $"  CPU        {r.CpuUsPerOp:0.0} us per operation, total for all processes",
            .. r.Processes.Select(static p =>
                $"    {p.Name, -8} {p.CpuSPer1000Ops:0.0000} s per 1000 ops, {p.PeakMemoryMib:0} MiB peak, {p.Collections} GCs "
                + $"({p.FullCollections} full) paused {p.PauseMs:0} ms; per operation: {p.AllocatedBytesPerOp:0} B allocated, "
                + $"{p.SendsPerOp:0.00} sends, {p.ReceivesPerOp:0.00} receives, {p.WakesPerOp:0.00} wakeups"
            ),
            r.Verified is null
                ? null
                : $"  verified   {r.Verified} chunks, {r.Mismatches} mismatches{(r.Mismatches > 0 ? $": {r.FirstError}" : "")}",
        ];
    }
}
