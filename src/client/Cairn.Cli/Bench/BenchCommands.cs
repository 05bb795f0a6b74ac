using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Bench;

/// <summary>`cairn bench`.</summary>
internal static class BenchCommands
{
    private const int SizeMax = 64 << 20;
    private const int InFlightMax = 4096;
    private const int ThreadsMax = 1024;
    private const long BytesInFlightMax = 4L << 30;

    /// <summary>This must stay below the five seconds after which an interrupted program is ended.</summary>
    private static readonly TimeSpan PatienceWhenInterrupted = TimeSpan.FromSeconds(3);

    private static readonly Option<string> PoolName = new("--pool", "-p") { Description = "The pool.", Required = true };
    private static readonly Option<int> InFlight = Arguments.Number(
        "--in-flight", "Operations at a time.", 16, n => n is >= 1 and <= InFlightMax, $"1 to {InFlightMax}", "-t");
    private static readonly Option<int> Threads = Arguments.Number(
        "--threads", "Clients that share them, each with connections of its own.",
        1, n => n is >= 1 and <= ThreadsMax, $"1 to {ThreadsMax}");

    private static readonly Option<TimeSpan> Seconds = Arguments.Duration(
        "--seconds", "How long; 0s: until each piece had its turn. Default 10s.", "10s");
    private static readonly Option<TimeSpan> WarmUp = Arguments.Duration("--warm-up", "Do the same this long before measuring.");
    private static readonly Option<string> Name = new("--name")
    {
        Description = "Objects are called NAME.0, NAME.1, ... Without it, a run that keeps nothing takes a name of its own.",
        DefaultValueFactory = _ => "bench",
    };
    private static readonly Option<int> Namespaces = Arguments.Number(
        "--namespaces", "Namespaces that the objects are spread over.", 1, n => n is >= 1 and <= 10_000, "1 to 10000");
    private static readonly Option<long> Size = Arguments.Bytes("--size", "Bytes of an object.", "4MiB", SizeMax);
    private static readonly Option<long> OpSize = new("--op-size")
    {
        Description = "Bytes of an operation, a divisor of the object's. Else whole objects.",
        HelpName = "BYTES",
        CustomParser = static result => Quantity.ParseBytes(result.Tokens[0].Value) ?? -1,
    };

    private static readonly Option<bool> Verify =
        new("--verify") { Description = "Check every byte that is read; after writing, read back all that was acknowledged." };
    private static readonly Option<bool> Histogram = new("--histogram") { Description = "Show how the latencies spread." };

    public static Command Create() => new("bench", "Measures a pool.") { Write(), Read(), Mixed(), Clean() };

    private static Command Write()
    {
        Option<int> objects = Arguments.Number(
            "--objects", "Work on this many objects, again and again while time is left. Else each write is new.",
            0, static n => n >= 1, "at least 1");
        Option<bool> keep =
            new("--keep") { Description = "Leave the objects for 'cairn bench read'; those not written whole by then are afterwards." };
        Option<BenchPattern> pattern = PatternOption(
            BenchPattern.Sequential, "sequential, random (of --objects), or overwrite: random, after all were written whole.");
        Command command = new("write", "Writes objects.")
        {
            PoolName, Size, OpSize, InFlight, Threads, Seconds, WarmUp, objects, pattern, Namespaces, Name, Verify, Histogram, keep,
        };
        return command.Runs(async (cli, cancellationToken) =>
        {
            string name = cli.Get(keep) ? cli.Get(Name)! : NameForOnce(cli);
            BenchOptions options = Parse(
                cli, (int)cli.Get(Size), cli.Get(objects), cli.Get(pattern), cli.Get(Namespaces)) with { Name = name };
            if (options.Objects == 0 && (options.Pattern != BenchPattern.Sequential || options.Duration == TimeSpan.Zero))
            {
                throw new CliException(ErrorCode.InvalidArgument, "--objects is needed: how many there are to choose from");
            }

            await using BenchClients clients = await BenchClients.ConnectAsync(cli, options.Threads, cli.Get(PoolName)!, cancellationToken);
            BenchWork work = new(clients.Pools, options, (ulong)Random.Shared.NextInt64());
            long old = await MakeWayAsync(clients, options, cancellationToken);
            return Show(cli, await RememberIfInterruptedAsync(cli, work, old, options.Name, cancellationToken, async () =>
            {
                (BenchReport report, IReadOnlyList<long> written, long count) = await work.WriteAsync(
                    clients.NewMeter(), cancellationToken);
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
                    await work.CompleteAsync(written, count, cancellationToken);
                    await work.RemoveAsync(count, old, cancellationToken);
                    await work.SaveAsync(count, cancellationToken);
                }
                else
                {
                    await work.RemoveAsync(0, Math.Max(count, old), cancellationToken);
                }

                return report;
            }));
        });
    }

    private static Command Read()
    {
        Option<BenchPattern> pattern = PatternOption(BenchPattern.Random, "random or sequential.");
        Command command = new("read", "Reads what 'cairn bench write --keep' wrote.")
        {
            PoolName, OpSize, InFlight, Threads, Seconds, WarmUp, pattern, Name, Verify, Histogram,
        };
        return command.Runs(async (cli, cancellationToken) =>
        {
            await using BenchClients clients = await BenchClients.ConnectAsync(
                cli, cli.Get(Threads), cli.Get(PoolName)!, cancellationToken);
            (long objects, int size, ulong seed, int namespaces) = await BenchWork.LoadAsync(
                clients.Pools[0], cli.Get(Name)!, cancellationToken)
                ?? throw new CliException(
                    ErrorCode.ObjectNotFound, $"nothing to read: run 'cairn bench write --keep --name {cli.Get(Name)}' first");
            BenchOptions options = Parse(cli, size, objects, cli.Get(pattern), namespaces);
            return Show(
                cli, await new BenchWork(clients.Pools, options, seed).ReadAsync(cli.Get(Verify), clients.NewMeter(), cancellationToken));
        });
    }

    private static Command Mixed()
    {
        Option<int> reads = Arguments.Number("--read-percent", "Share of reads.", 70, static n => n is >= 0 and <= 100, "0 to 100");
        Option<int> objects = Arguments.Number(
            "--objects", "Objects to work on: written whole first, removed afterwards.", 1000, static n => n >= 1, "at least 1");
        Command command = new("mixed", "Reads and overwrites pieces of objects.")
        {
            PoolName, Size, OpSize, InFlight, Threads, Seconds, WarmUp, objects, reads, Namespaces, Name, Verify, Histogram,
        };
        return command.Runs(async (cli, cancellationToken) =>
        {
            BenchOptions options =
                Parse(cli, (int)cli.Get(Size), cli.Get(objects), BenchPattern.Random, cli.Get(Namespaces)) with { Name = NameForOnce(cli) };
            await using BenchClients clients = await BenchClients.ConnectAsync(cli, options.Threads, cli.Get(PoolName)!, cancellationToken);
            BenchWork work = new(clients.Pools, options, (ulong)Random.Shared.NextInt64());
            long old = await MakeWayAsync(clients, options, cancellationToken);
            return Show(cli, await RememberIfInterruptedAsync(cli, work, old, options.Name, cancellationToken, async () =>
            {
                BenchReport report = await work.MixedAsync(cli.Get(reads), cli.Get(Verify), clients.NewMeter(), cancellationToken);
                await work.RemoveAsync(0, options.Objects, cancellationToken);
                return report;
            }));
        });
    }

    private static Command Clean() =>
        new Command("clean", "Removes what 'cairn bench write --keep' left, or one that was interrupted.")
        {
            PoolName, InFlight, Name,
        }.Runs(async (cli, cancellationToken) =>
        {
            await using BenchClients clients = await BenchClients.ConnectAsync(cli, 1, cli.Get(PoolName)!, cancellationToken);
            bool isAny = false;
            foreach (string name in cli.IsGiven(Name) ? [cli.Get(Name)!] : await BenchWork.FindAsync(
                clients.Pools[0], cli.Get(Name)!, cancellationToken))
            {
                if (await BenchWork.LoadAsync(clients.Pools[0], name, cancellationToken) is { } left)
                {
                    await RemoveAsync(clients, name, cli.Get(InFlight), left, from: 0, cancellationToken);
                    isAny = true;
                }
            }

            if (!isAny)
            {
                throw new CliException(
                    ErrorCode.ObjectNotFound, $"nothing is left in pool '{cli.Get(PoolName)}' under the name '{cli.Get(Name)}'");
            }
        });

    /// <summary>
    /// Removes the objects of an earlier run with this name that this run won't overwrite. They would be forgotten otherwise.
    /// </summary>
    /// <returns>How many objects stay.</returns>
    private static async Task<long> MakeWayAsync(BenchClients clients, BenchOptions options, CancellationToken cancellationToken)
    {
        if (await BenchWork.LoadAsync(clients.Pools[0], options.Name, cancellationToken) is not { } left)
        {
            return 0;
        }

        long old = (left.Size, left.Namespaces) == (options.Size, options.Namespaces) ? Math.Min(left.Objects, options.Objects) : 0;
        await RemoveAsync(clients, options.Name, options.InFlight, left, from: old, cancellationToken);
        return old;
    }

    private static async Task RemoveAsync(
        BenchClients clients, string name, int inFlight, (long Objects, int Size, ulong Seed, int Namespaces) left,
        long from, CancellationToken cancellationToken)
    {
        BenchOptions options = new()
        {
            Name = name, Size = left.Size, OpSize = left.Size, InFlight = inFlight,
            Duration = TimeSpan.Zero, Objects = left.Objects, Namespaces = left.Namespaces,
        };
        await new BenchWork(clients.Pools, options, left.Seed).RemoveAsync(from, left.Objects, cancellationToken);
        if (from == 0)
        {
            await BenchWork.ForgetAsync(clients.Pools[0], name, cancellationToken);
        }
    }

    /// <summary>
    /// Picks a unique name. Two concurrent runs with one name would overwrite and remove each other's objects, and report that as damage.
    /// </summary>
    private static string NameForOnce(Invocation cli) =>
        cli.IsGiven(Name) ? cli.Get(Name)! : string.Create(CultureInfo.InvariantCulture, $"{cli.Get(Name)}.{Random.Shared.Next():x8}");

    /// <summary>
    /// An interrupted command leaves its objects, and a record of them for <c>cairn bench clean</c>. Removing them could take as long as
    /// writing them did.
    /// </summary>
    /// <param name="old">Objects of an earlier run that were there when it began.</param>
    private static async Task<BenchReport> RememberIfInterruptedAsync(
        Invocation cli, BenchWork work, long old, string name, CancellationToken cancellationToken, Func<Task<BenchReport>> measure)
    {
        try
        {
            return await measure();
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            using var patience = new CancellationTokenSource(PatienceWhenInterrupted, cli.Time);
            try
            {
                await work.SaveAsync(Math.Max(work.Objects, old), patience.Token);
            }
            catch (OperationCanceledException)
            {
                throw new CliException(
                    ErrorCode.Interrupted,
                    $"interrupted, and the pool takes nothing now: what was written ('{name}.0' and so on) stays");
            }

            throw new CliException(
                ErrorCode.Interrupted,
                $"interrupted: 'cairn bench clean -p {cli.Get(PoolName)} --name {name}' removes what was written");
        }
    }

    private static BenchOptions Parse(Invocation cli, int size, long objects, BenchPattern pattern, int namespaces)
    {
        long opSize = cli.IsGiven(OpSize) ? cli.Get(OpSize) : size;
        if (opSize < 1 || opSize > size || size % opSize != 0)
        {
            throw new CliException(ErrorCode.InvalidArgument, $"--op-size must divide the object's {Units.Bytes(size)}");
        }

        if (cli.Get(WarmUp) > TimeSpan.Zero && cli.Get(Seconds) == TimeSpan.Zero)
        {
            throw new CliException(ErrorCode.InvalidArgument, "--warm-up needs --seconds: else it does what is to be measured");
        }

        // A client without an operation would measure nothing.
        int inFlight = Math.Max(cli.Get(InFlight), cli.Get(Threads));
        if (inFlight * opSize > BytesInFlightMax)
        {
            throw new CliException(
                ErrorCode.LimitExceeded,
                $"{inFlight} operations of {Units.Bytes(opSize)} at a time: at most {Units.Bytes(BytesInFlightMax)} together, since each "
                + "has its data in memory");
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

    private static Option<BenchPattern> PatternOption(BenchPattern usual, string description) => new("--pattern")
    {
        Description = $"Order of the operations: {description} Default {usual.ToString().ToLowerInvariant()}.",
        DefaultValueFactory = _ => usual,
    };

    private static int Show(Invocation cli, BenchReport report)
    {
        cli.Show(report, output =>
        {
            report.Write(output);
            if (cli.Get(Histogram))
            {
                report.WriteHistogram(output);
            }
        });
        return report.Errors == 0 && report.Mismatches is null or 0 ? ExitCode.Done : ExitCode.Failed;
    }
}
