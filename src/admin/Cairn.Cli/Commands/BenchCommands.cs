using Cairn.Admin.Volumes;
using Cairn.Bench;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;
using Cairn.Hosting;

namespace Cairn.Cli.Commands;

/// <summary>`cairn bench` and `cairn volume bench`.</summary>
internal static class BenchCommands
{
    private const string DefaultName = "bench";
    private const int MaxInFlightForPool = 4096;
    private const int MaxInFlightForVolume = 1024;
    private const long MaxObjectSize = 64 << 20;
    private const long MaxVolumeOpSize = 32 << 20;

    public static Command OnVolumes => Group("bench", "Benchmark a volume.", DefineVolumeRead(), DefineVolumeWrite());

    private static Parameter<string> Pool => Text("--pool -p", "Pool name.").Required();

    private static Parameter<string> Name =>
        Text(
            "--name",
            "Object name prefix. Objects are named NAME.0, NAME.1 and so on. By default, the prefix is 'bench' if the "
                + "objects are kept after the run; otherwise, each run uses a unique prefix."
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
                MaxVolumeOpSize
            );
            var inFlight = InFlight(MaxInFlightForVolume);
            var duration = Duration("--duration", "Duration of the run. Default: 10s.", "10s");
            var warmUp = WarmUp;
            var pattern = Pattern("random or sequential.", BenchPattern.Random);

            // A volume benchmark creates no objects, so the required Name and Size are placeholders.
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
        Group("bench", "Benchmark a pool.", DefineWrite(), DefineRead(), DefineMixed(), DefineCleanup());

    private static Command DefineWrite() =>
        Define(
            "write",
            "Run a write benchmark.",
            Pool,
            WriteOptions(),
            Verify,
            Histogram,
            Flag(
                "--keep",
                "Keep the objects for 'cairn bench read'. Partially written objects are completed after the run."
            ),
            WriteAsync
        );

    private static async Task WriteAsync(
        Invocation cli,
        string pool,
        BenchOptions options,
        bool verify,
        bool histogram,
        bool keep
    )
    {
        options = WithName(options, isKept: keep);
        BenchReport report = await CreateBench(cli).WriteAsync(pool, options, verify, keep, cli.Token);
        await ShowReport(cli, report, histogram);
    }

    private static Command DefineRead() =>
        Define(
            "read",
            "Run a read benchmark on the objects written by 'cairn bench write --keep'.",
            Pool,
            Options(objects: null, Pattern("random or sequential.", BenchPattern.Random)),
            Verify,
            Histogram,
            ReadAsync
        );

    private static async Task ReadAsync(Invocation cli, string pool, BenchOptions options, bool verify, bool histogram)
    {
        options = WithName(options, isKept: true);
        BenchReport report = await CreateBench(cli).ReadAsync(pool, options, verify, cli.Token);
        await ShowReport(cli, report, histogram);
    }

    private static Command DefineMixed() =>
        Define(
            "mixed",
            "Run a benchmark of mixed reads and overwrites.",
            Pool,
            MixedOptions(),
            Integer("--read-percent", "Percentage of operations that are reads.", defaultValue: 70, min: 0, max: 100),
            Verify,
            Histogram,
            MixAsync
        );

    private static async Task MixAsync(
        Invocation cli,
        string pool,
        BenchOptions options,
        int readPercent,
        bool verify,
        bool histogram
    )
    {
        options = WithName(options, isKept: false);
        BenchReport report = await CreateBench(cli).MixAsync(pool, options, readPercent, verify, cli.Token);
        await ShowReport(cli, report, histogram);
    }

    private static Command DefineCleanup() =>
        Define(
            "cleanup",
            "Remove the objects left behind by 'cairn bench write --keep' or by an interrupted benchmark.",
            Pool,
            InFlight(MaxInFlightForPool),
            Name,
            CleanUpAsync
        );

    private static Task CleanUpAsync(Invocation cli, string pool, int inFlight, string? name) =>
        CreateBench(cli).CleanUpAsync(pool, name ?? DefaultName, isPrefix: name is null, inFlight, cli.Token);

    private static Command DefineVolumeRead() =>
        Define("read", "Run a read benchmark on a volume.", VolumeCommands.Volume, VolumeOptions, ReadVolumeAsync);

    private static async Task ReadVolumeAsync(Invocation cli, VolumePath path, BenchOptions options)
    {
        BenchReport report = await CreateBench(cli).RunOnVolumeAsync(path, options, isWrite: false, cli.Token);
        await ShowReport(cli, report, histogram: false);
    }

    private static Command DefineVolumeWrite() =>
        Define(
            "write",
            "Run a write benchmark on a volume, destroying its contents.",
            VolumeCommands.Volume,
            VolumeOptions,
            Confirm("Confirm that the volume's contents may be overwritten.").Required(),
            WriteVolumeAsync
        );

    private static async Task WriteVolumeAsync(Invocation cli, VolumePath path, BenchOptions options, bool confirm)
    {
        if (!confirm)
        {
            throw Usage("this benchmark overwrites the volume; pass --yes-i-really-mean-it to proceed");
        }

        BenchReport report = await CreateBench(cli).RunOnVolumeAsync(path, options, isWrite: true, cli.Token);
        await ShowReport(cli, report, histogram: false);
    }

    private static Parameter<int> InFlight(int max) =>
        Integer("--in-flight -t", "Number of concurrent operations.", defaultValue: 16, min: 1, max);

    private static Parameter<BenchPattern> Pattern(string choices, BenchPattern defaultPattern)
    {
        string defaultName = defaultPattern.ToString().ToLowerInvariant();
        string description = $"Access pattern: {choices} Default: {defaultName}.";
        return Value<BenchPattern>("--pattern", description).Default(defaultPattern);
    }

    private static Parameter<BenchOptions> WriteOptions()
    {
        var objects = Integer(
            "--objects",
            "Number of objects to overwrite repeatedly until the run ends. By default, each operation writes new data.",
            defaultValue: 0,
            min: 1
        );
        var pattern = Pattern(
            "sequential, random, or overwrite (random, after prefilling all objects). The last two require --objects.",
            BenchPattern.Sequential
        );
        return Options(objects, pattern);
    }

    private static Parameter<BenchOptions> MixedOptions()
    {
        var objects = Integer(
            "--objects",
            "Number of objects. They are prefilled before the run and removed afterwards.",
            defaultValue: 1000,
            min: 1
        );
        return Options(objects, pattern: null);
    }

    /// <summary>Declares the command-line options of a pool benchmark, and combines their values into one.</summary>
    /// <param name="objects">
    /// The option for the number of objects, or null for a benchmark of objects that exist.
    /// </param>
    /// <param name="pattern">The option for the access pattern, or null if access is always random.</param>
    private static Parameter<BenchOptions> Options(Parameter<int>? objects, Parameter<BenchPattern>? pattern)
    {
        // Only a benchmark that creates its objects can choose their size and namespaces.
        bool createsObjects = objects is not null;
        Parameter<long>? size = createsObjects ? CreateObjectSizeOption() : null;
        Parameter<int>? namespaces = createsObjects ? CreateNamespacesOption() : null;

        var opSize = Value(
            "--op-size BYTES",
            "Size of each operation; must divide the object size. Default: the object size.",
            ParseOpSize
        );
        var threads = CreateThreadsOption();
        var duration = CreatePoolDurationOption();
        var inFlight = InFlight(MaxInFlightForPool);
        var warmUp = WarmUp;
        var name = Name;

        // The help text lists the options in this order. Those that this benchmark does not offer are null.
        Parameter?[] all = [size, opSize, inFlight, threads, duration, warmUp, objects, pattern, namespaces, name];
        Parameter[] offered = [.. all.OfType<Parameter>()];

        // Combine makes one parameter of the offered options. The callback builds its value from the command line.
        return Combine(offered, cli => new BenchOptions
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

    private static Parameter<long> CreateObjectSizeOption() => Bytes("--size", "Object size.", "4MiB", MaxObjectSize);

    private static Parameter<int> CreateNamespacesOption() =>
        Integer(
            "--namespaces",
            "Number of namespaces to spread the objects over.",
            defaultValue: 1,
            min: 1,
            max: 10_000
        );

    private static Parameter<int> CreateThreadsOption() =>
        Integer(
            "--threads",
            "Number of client instances that issue the operations. Each client has its own connections.",
            defaultValue: 1,
            min: 1,
            max: 1024
        );

    private static Parameter<TimeSpan> CreatePoolDurationOption() =>
        Duration("--duration", "Duration of the run; 0s makes a single pass over the data. Default: 10s.", "10s");

    /// <summary>Returns -1 for an invalid size, which the benchmark rejects when it validates its options.</summary>
    private static int ParseOpSize(string text)
    {
        long? bytes = QuantityParser.ParseBytes(text);
        return bytes is > 0 and <= int.MaxValue ? (int)bytes.Value : -1;
    }

    /// <summary>
    /// Chooses a name if the user gave none. Objects that are not kept get a unique name, because two concurrent runs
    /// with the same name would overwrite each other's objects, and report that as corruption.
    /// </summary>
    private static BenchOptions WithName(BenchOptions options, bool isKept)
    {
        if (options.Name.Length > 0)
        {
            return options;
        }

        string name = isKept ? DefaultName : $"{DefaultName}.{Random.Shared.Next():x8}";
        return options with { Name = name };
    }

    private static Task ShowReport(Invocation cli, BenchReport report, bool histogram)
    {
        cli.HasFailed = report.Errors > 0 || report.Mismatches > 0;
        return cli.Show(report, histogram ? BenchReportFormatter.FormatWithHistogram : BenchReportFormatter.Format);
    }

    private static BenchAdmin CreateBench(Invocation cli) => new(cli.Admin);
}
