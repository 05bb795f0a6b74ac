using System.CommandLine;
using Cairn.Cli.Bench;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume bench`: measures the performance of an application that accesses a volume through the client library.</summary>
internal static class VolumeBenchCommands
{
    private const int MaxInFlight = 1024;

    private static readonly Argument<VolumePath> Path = VolumeArguments.CreateVolumeArgument();
    private static readonly Option<long> OpSize = ArgumentFactory.CreateBytesOption(
        "--op-size", "Size of each operation; must divide the volume's object size.", "4KiB", 32 << 20);
    private static readonly Option<int> InFlight = ArgumentFactory.CreateIntOption(
        "--in-flight", "Number of concurrent operations.", 16, static n => n is >= 1 and <= MaxInFlight, $"1 to {MaxInFlight}", "-t");
    private static readonly Option<TimeSpan> Seconds = ArgumentFactory.CreateDurationOption(
        "--duration", "Duration of the run. Default: 10s.", "10s");
    private static readonly Option<TimeSpan> WarmUp = ArgumentFactory.CreateDurationOption(
        "--warm-up", "Warm-up time before measurement starts.");
    private static readonly Option<BenchPattern> Pattern = new("--pattern")
    {
        Description = "Access pattern: random or sequential. Default: random.",
        DefaultValueFactory = static _ => BenchPattern.Random,
    };

    public static Command Create() => new("bench", "Benchmark a volume.")
    {
        CreateReadCommand(), CreateWriteCommand(),
    };

    private static Command CreateReadCommand() =>
        new Command("read", "Run a read benchmark on a volume.") { Path, OpSize, InFlight, Seconds, WarmUp, Pattern }
            .WithAction((cli, ct) => RunAsync(cli, isWrite: false, ct));

    private static Command CreateWriteCommand()
    {
        Option<bool> confirm = new("--yes-i-really-mean-it")
            { Description = "Confirm that the volume's contents may be overwritten.", Required = true };
        return new Command("write", "Run a write benchmark on a volume, destroying its contents.") { Path, OpSize, InFlight, Seconds,
            WarmUp, Pattern, confirm }
            .WithAction((cli, ct) => cli.Get(confirm)
                ? RunAsync(cli, isWrite: true, ct)
                : throw new CliException(ErrorCode.Usage, "this benchmark overwrites the volume; pass --yes-i-really-mean-it to proceed"));
    }

    private static async Task RunAsync(Invocation cli, bool isWrite, CancellationToken cancellationToken)
    {
        VolumePath path = cli.Get(Path);
        await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(
            CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
        VolumePool volumes = await VolumePool.OpenAsync(client, path.Pool, cancellationToken);
        await using Volume volume = await volumes.OpenAsync(path.Name, readOnly: !isWrite, cancellationToken);
        int opSize = (int)cli.Get(OpSize);
        if (volume.Info.ObjectSize % opSize != 0 || volume.Size < opSize)
        {
            throw new CliException(
                ErrorCode.InvalidArgument,
                $"--op-size must divide the volume's object size ({UnitFormatter.FormatBytes(volume.Info.ObjectSize)})");
        }

        BenchOptions options = new()
        {
            Name = path.ToString(),
            Size = opSize,
            OpSize = opSize,
            InFlight = cli.Get(InFlight),
            Duration = cli.Get(Seconds),
            WarmUp = cli.Get(WarmUp),
            Objects = volume.Size / opSize,
            Pattern = cli.Get(Pattern),
        };
        BenchPlan plan = new(options, (ulong)Random.Shared.NextInt64());
        byte[][] buffers = [.. Enumerable.Range(0, options.InFlight).Select(_ => new byte[opSize])];
        Array.ForEach(buffers, Random.Shared.NextBytes);
        using OsdAdminClients osds = new(cli.Config, cli.Time);
        BenchReport report = await new BenchRun(options, cli.Time).RunAsync(
            isWrite ? "write" : "read",
            long.MaxValue,
            (worker, operation) =>
            {
                long offset = plan.GetChunkNumber(operation) * opSize;
                return isWrite
                    ? volume.WriteAsync(offset, buffers[worker], CancellationToken.None).AsTask()
                    : volume.ReadAsync(offset, buffers[worker], CancellationToken.None).AsTask();
            },
            new ResourceUsageMeter(client.Map, osds, cli.Monitors),
            cancellationToken);
        cli.Show(report, report.Write);
    }
}
