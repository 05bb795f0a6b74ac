using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Bench;

/// <summary>`cairn bench`.</summary>
internal static class BenchCommands
{
    private const int MaxSize = 64 << 20;
    private const int MaxInFlight = 4096;
    private const int MaxThreads = 1024;
    private const long MaxBytesInFlight = 4L << 30;

    /// <summary>Must be less than the five seconds after which an interrupted command is terminated.</summary>
    private static readonly TimeSpan InterruptTimeout = TimeSpan.FromSeconds(3);

    private static readonly Option<string> PoolName = new("--pool", "-p") { Description = "Pool name.", Required = true };
    private static readonly Option<int> InFlight = ArgumentFactory.CreateIntOption(
        "--in-flight", "Number of concurrent operations.", 16, n => n is >= 1 and <= MaxInFlight, $"1 to {MaxInFlight}", "-t");
    private static readonly Option<int> Threads = ArgumentFactory.CreateIntOption(
        "--threads", "Number of client instances that issue the operations. Each client has its own connections.",
        1, n => n is >= 1 and <= MaxThreads, $"1 to {MaxThreads}");

    private static readonly Option<TimeSpan> Seconds = ArgumentFactory.CreateDurationOption(
        "--duration", "Duration of the run; 0s makes a single pass over the data. Default: 10s.", "10s");
    private static readonly Option<TimeSpan> WarmUp = ArgumentFactory.CreateDurationOption(
        "--warm-up", "Warm-up time before measurement starts.");
    private static readonly Option<string> Name = new("--name")
    {
        Description =
            "Object name prefix. Objects are named NAME.0, NAME.1 and so on. By default, "
            + "the prefix is 'bench' if the objects are kept after the run; otherwise, each run uses a unique prefix.",
        DefaultValueFactory = _ => "bench",
    };
    private static readonly Option<int> Namespaces = ArgumentFactory.CreateIntOption(
        "--namespaces", "Number of namespaces to spread the objects over.", 1, n => n is >= 1 and <= 10_000, "1 to 10000");
    private static readonly Option<long> Size = ArgumentFactory.CreateBytesOption("--size", "Object size.", "4MiB", MaxSize);
    private static readonly Option<long> OpSize = new("--op-size")
    {
        Description = "Size of each operation; must divide the object size. Default: the object size.",
        HelpName = "BYTES",
        CustomParser = static result => QuantityParser.ParseBytes(result.Tokens[0].Value) ?? -1,
    };

    private static readonly Option<bool> Verify =
        new("--verify") { Description = "Verify all data that is read. After writing, read back every acknowledged write." };
    private static readonly Option<bool> Histogram = new("--histogram") { Description = "Show a latency histogram." };

    public static Command Create() =>
        new("bench", "Benchmark a pool.") { CreateWriteCommand(), CreateReadCommand(), CreateMixedCommand(), CreateCleanupCommand() };

    private static Command CreateWriteCommand()
    {
        Option<int> objects = ArgumentFactory.CreateIntOption(
            "--objects", "Number of objects to overwrite repeatedly until the run ends. By default, each operation writes new data.",
            0, static n => n >= 1, "at least 1");
        Option<bool> keep =
            new("--keep")
                { Description = "Keep the objects for 'cairn bench read'. Partially written objects are completed after the run." };
        Option<BenchPattern> pattern = CreatePatternOption(
            BenchPattern.Sequential,
            "Access pattern: sequential, random, or overwrite (random, after prefilling all objects). The last two require --objects.");
        Command command = new("write", "Run a write benchmark.")
        {
            PoolName, Size, OpSize, InFlight, Threads, Seconds, WarmUp, objects, pattern, Namespaces, Name, Verify, Histogram, keep,
        };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            string name = cli.Get(keep) ? cli.Get(Name)! : GetUniqueRunName(cli);
            BenchOptions options = ParseOptions(
                cli, (int)cli.Get(Size), cli.Get(objects), cli.Get(pattern), cli.Get(Namespaces)) with { Name = name };
            if (options.Objects == 0 && (options.Pattern != BenchPattern.Sequential || options.Duration == TimeSpan.Zero))
            {
                throw new CliException(
                    ErrorCode.InvalidArgument, "--objects is required if --pattern is not sequential or --duration is 0s");
            }

            await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
                cli, options.Threads, cli.Get(PoolName)!, cancellationToken);
            BenchWorkload work = new(clients.Pools, options, (ulong)Random.Shared.NextInt64());
            long old = await RemoveStaleObjectsAsync(clients, options, cancellationToken);
            return ShowReport(cli, await RunInterruptibleAsync(cli, work, old, options.Name, cancellationToken, async () =>
            {
                (BenchReport report, IReadOnlyList<long> written, long count) = await work.RunWritesAsync(
                    clients.CreateUsageMeter(), cancellationToken);
                if (cli.Get(Verify))
                {
                    BenchReport verified = await work.VerifyAsync(written, cancellationToken);
                    report = report with
                    {
                        Verified = written.Count,
                        Mismatches = verified.Errors,
                        FirstError = report.FirstError ?? verified.FirstError,
                    };
                }

                if (cli.Get(keep))
                {
                    await work.FillPartialObjectsAsync(written, count, cancellationToken);
                    await work.RemoveObjectsAsync(count, old, cancellationToken);
                    await work.SaveMetadataAsync(count, cancellationToken);
                }
                else
                {
                    await work.RemoveObjectsAsync(0, Math.Max(count, old), cancellationToken);
                }

                return report;
            }));
        });
    }

    private static Command CreateReadCommand()
    {
        Option<BenchPattern> pattern = CreatePatternOption(BenchPattern.Random, "Access pattern: random or sequential.");
        Command command = new("read", "Run a read benchmark on the objects written by 'cairn bench write --keep'.")
        {
            PoolName, OpSize, InFlight, Threads, Seconds, WarmUp, pattern, Name, Verify, Histogram,
        };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
                cli, cli.Get(Threads), cli.Get(PoolName)!, cancellationToken);
            (long objects, int size, ulong seed, int namespaces) = await BenchWorkload.LoadMetadataAsync(
                clients.Pools[0], cli.Get(Name)!, cancellationToken)
                ?? throw new CliException(
                    ErrorCode.ObjectNotFound, $"no benchmark objects to read; run 'cairn bench write --keep --name {cli.Get(Name)}' first");
            BenchOptions options = ParseOptions(cli, size, objects, cli.Get(pattern), namespaces);
            return ShowReport(
                cli,
                await new BenchWorkload(clients.Pools, options, seed).RunReadsAsync(
                    cli.Get(Verify), clients.CreateUsageMeter(), cancellationToken));
        });
    }

    private static Command CreateMixedCommand()
    {
        Option<int> reads = ArgumentFactory.CreateIntOption(
            "--read-percent", "Percentage of operations that are reads.", 70, static n => n is >= 0 and <= 100, "0 to 100");
        Option<int> objects = ArgumentFactory.CreateIntOption(
            "--objects", "Number of objects. They are prefilled before the run and removed afterwards.", 1000, static n => n >= 1,
            "at least 1");
        Command command = new("mixed", "Run a benchmark of mixed reads and overwrites.")
        {
            PoolName, Size, OpSize, InFlight, Threads, Seconds, WarmUp, objects, reads, Namespaces, Name, Verify, Histogram,
        };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            BenchOptions options =
                ParseOptions(cli, (int)cli.Get(Size), cli.Get(objects), BenchPattern.Random,
                    cli.Get(Namespaces)) with { Name = GetUniqueRunName(cli) };
            await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
                cli, options.Threads, cli.Get(PoolName)!, cancellationToken);
            BenchWorkload work = new(clients.Pools, options, (ulong)Random.Shared.NextInt64());
            long old = await RemoveStaleObjectsAsync(clients, options, cancellationToken);
            return ShowReport(cli, await RunInterruptibleAsync(cli, work, old, options.Name, cancellationToken, async () =>
            {
                BenchReport report = await work.RunMixedAsync(
                    cli.Get(reads), cli.Get(Verify), clients.CreateUsageMeter(), cancellationToken);
                await work.RemoveObjectsAsync(0, options.Objects, cancellationToken);
                return report;
            }));
        });
    }

    private static Command CreateCleanupCommand() =>
        new Command("cleanup", "Remove the objects left behind by 'cairn bench write --keep' or by an interrupted benchmark.")
        {
            PoolName, InFlight, Name,
        }.WithAction(async (cli, cancellationToken) =>
        {
            await using BenchClientSet clients = await BenchClientSet.ConnectAsync(cli, 1, cli.Get(PoolName)!, cancellationToken);
            bool found = false;
            foreach (string name in cli.IsSpecified(Name) ? [cli.Get(Name)!] : await BenchWorkload.FindRunsAsync(
                clients.Pools[0], cli.Get(Name)!, cancellationToken))
            {
                if (await BenchWorkload.LoadMetadataAsync(clients.Pools[0], name, cancellationToken) is { } leftover)
                {
                    await RemoveRunObjectsAsync(clients, name, cli.Get(InFlight), leftover, from: 0, cancellationToken);
                    found = true;
                }
            }

            if (!found)
            {
                throw new CliException(
                    ErrorCode.ObjectNotFound,
                    $"no benchmark objects with the prefix '{cli.Get(Name)}' found in pool '{cli.Get(PoolName)}'");
            }
        });

    /// <summary>
    /// Removes the objects of an earlier run with this name that this run will not overwrite. Otherwise they would be leaked.
    /// </summary>
    /// <returns>The number of objects that remain.</returns>
    private static async Task<long> RemoveStaleObjectsAsync(
        BenchClientSet clients, BenchOptions options, CancellationToken cancellationToken)
    {
        if (await BenchWorkload.LoadMetadataAsync(clients.Pools[0], options.Name, cancellationToken) is not { } leftover)
        {
            return 0;
        }

        long old = (leftover.Size, leftover.Namespaces) == (options.Size, options.Namespaces)
            ? Math.Min(leftover.Objects, options.Objects)
            : 0;
        await RemoveRunObjectsAsync(clients, options.Name, options.InFlight, leftover, from: old, cancellationToken);
        return old;
    }

    private static async Task RemoveRunObjectsAsync(
        BenchClientSet clients, string name, int inFlight, (long Objects, int Size, ulong Seed, int Namespaces) leftover,
        long from, CancellationToken cancellationToken)
    {
        BenchOptions options = new()
        {
            Name = name, Size = leftover.Size, OpSize = leftover.Size, InFlight = inFlight,
            Duration = TimeSpan.Zero, Objects = leftover.Objects, Namespaces = leftover.Namespaces,
        };
        await new BenchWorkload(clients.Pools, options, leftover.Seed).RemoveObjectsAsync(from, leftover.Objects, cancellationToken);
        if (from == 0)
        {
            await BenchWorkload.RemoveMetadataAsync(clients.Pools[0], name, cancellationToken);
        }
    }

    /// <summary>
    /// Picks a unique name. Two concurrent runs with the same name would overwrite and remove each other's objects, and report that as
    /// corruption.
    /// </summary>
    private static string GetUniqueRunName(Invocation cli) =>
        cli.IsSpecified(Name) ? cli.Get(Name)! : string.Create(CultureInfo.InvariantCulture, $"{cli.Get(Name)}.{Random.Shared.Next():x8}");

    /// <summary>
    /// An interrupted command leaves its objects, and a record of them for <c>cairn bench cleanup</c>. Removing them could take as long as
    /// writing them did.
    /// </summary>
    /// <param name="old">The number of objects from an earlier run that existed when this run began.</param>
    private static async Task<BenchReport> RunInterruptibleAsync(
        Invocation cli, BenchWorkload work, long old, string name, CancellationToken cancellationToken, Func<Task<BenchReport>> measure)
    {
        try
        {
            return await measure();
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            using var timeout = new CancellationTokenSource(InterruptTimeout, cli.Time);
            try
            {
                await work.SaveMetadataAsync(Math.Max(work.Objects, old), timeout.Token);
            }
            catch (OperationCanceledException)
            {
                throw new CliException(
                    ErrorCode.Interrupted,
                    $"interrupted; the benchmark objects ('{name}.0' and so on) could not be removed; remove them "
                    + "manually once the pool accepts writes again");
            }

            throw new CliException(
                ErrorCode.Interrupted,
                $"interrupted; run 'cairn bench cleanup -p {cli.Get(PoolName)} --name {name}' to remove the benchmark objects");
        }
    }

    private static BenchOptions ParseOptions(Invocation cli, int size, long objects, BenchPattern pattern, int namespaces)
    {
        long opSize = cli.IsSpecified(OpSize) ? cli.Get(OpSize) : size;
        if (opSize < 1 || opSize > size || size % opSize != 0)
        {
            throw new CliException(ErrorCode.InvalidArgument, $"--op-size must divide the object size ({UnitFormatter.FormatBytes(size)})");
        }

        if (cli.Get(WarmUp) > TimeSpan.Zero && cli.Get(Seconds) == TimeSpan.Zero)
        {
            throw new CliException(ErrorCode.InvalidArgument, "--warm-up requires a nonzero --duration");
        }

        // Every client needs at least one operation in flight.
        int inFlight = Math.Max(cli.Get(InFlight), cli.Get(Threads));
        if (inFlight * opSize > MaxBytesInFlight)
        {
            throw new CliException(
                ErrorCode.LimitExceeded,
                $"{inFlight} concurrent operations of {UnitFormatter.FormatBytes(opSize)} exceed the memory limit of "
                + $"{UnitFormatter.FormatBytes(MaxBytesInFlight)}; reduce --in-flight or --op-size");
        }

        return new BenchOptions
        {
            Name = cli.Get(Name)!,
            Size = size,
            OpSize = (int)opSize,
            InFlight = inFlight,
            Duration = cli.Get(Seconds),
            WarmUp = cli.Get(WarmUp),
            Objects = objects,
            Pattern = pattern,
            Threads = cli.Get(Threads),
            Namespaces = namespaces,
        };
    }

    private static Option<BenchPattern> CreatePatternOption(BenchPattern defaultPattern, string description) => new("--pattern")
    {
        Description = $"Access pattern: {description} Default: {defaultPattern.ToString().ToLowerInvariant()}.",
        DefaultValueFactory = _ => defaultPattern,
    };

    private static int ShowReport(Invocation cli, BenchReport report)
    {
        cli.Show(report, output =>
        {
            report.Write(output);
            if (cli.Get(Histogram))
            {
                report.WriteHistogram(output);
            }
        });
        return report.Errors == 0 && report.Mismatches is null or 0 ? ExitCode.Success : ExitCode.Failed;
    }
}
