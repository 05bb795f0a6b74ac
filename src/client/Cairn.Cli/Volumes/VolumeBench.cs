using System.CommandLine;
using Cairn.Cli.Bench;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume bench`: what a program gets that uses a volume through the library.</summary>
internal static class VolumeBench
{
    private const int InFlightMax = 1024;

    private static readonly Argument<VolumePath> s_path = VolumeArguments.Volume();
    private static readonly Option<long> s_opSize = Arguments.Bytes(
        "--op-size", "Bytes of an operation, a divisor of the volume's objects.", "4KiB", 32 << 20);
    private static readonly Option<int> s_inFlight = Arguments.Number(
        "--in-flight", "Operations at a time.", 16, static n => n is >= 1 and <= InFlightMax, $"1 to {InFlightMax}", "-t");
    private static readonly Option<TimeSpan> s_seconds = Arguments.Duration("--seconds", "How long. Default 10s.", "10s");
    private static readonly Option<TimeSpan> s_warmUp = Arguments.Duration("--warm-up", "Do the same this long before measuring.");
    private static readonly Option<BenchPattern> s_pattern = new("--pattern")
    {
        Description = "random or sequential. Default random.",
        DefaultValueFactory = static _ => BenchPattern.Random,
    };

    public static Command Create() => new("bench", "Measures a volume.")
    {
        Read(), Write(),
    };

    private static Command Read() =>
        new Command("read", "Reads the volume.") { s_path, s_opSize, s_inFlight, s_seconds, s_warmUp, s_pattern }
            .Runs((cli, ct) => RunAsync(cli, isWrite: false, ct));

    private static Command Write()
    {
        Option<bool> sure = new("--yes-i-really-mean-it") { Description = "All that is in the volume is overwritten.", Required = true };
        return new Command("write", "Overwrites the volume.") { s_path, s_opSize, s_inFlight, s_seconds, s_warmUp, s_pattern, sure }
            .Runs((cli, ct) => cli.Get(sure)
                ? RunAsync(cli, isWrite: true, ct)
                : throw new CliException(ErrorCode.Usage, "that would overwrite the volume"));
    }

    private static async Task RunAsync(Invocation cli, bool isWrite, CancellationToken cancellationToken)
    {
        VolumePath path = cli.Get(s_path);
        await using CairnClient client = await cli.Quorum.WatchAsync(
            CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
        VolumePool volumes = await VolumePool.OpenAsync(client, path.Pool, cancellationToken);
        await using Volume volume = await volumes.OpenAsync(path.Name, readOnly: !isWrite, cancellationToken);
        int opSize = (int)cli.Get(s_opSize);
        if (volume.Info.ObjectSize % opSize != 0 || volume.Size < opSize)
        {
            throw new CliException(
                ErrorCode.InvalidArgument, $"--op-size must divide the {Units.Bytes(volume.Info.ObjectSize)} of the volume's objects");
        }

        BenchOptions options = new()
        {
            Name = path.ToString(),
            Size = opSize,
            OpSize = opSize,
            InFlight = cli.Get(s_inFlight),
            Duration = cli.Get(s_seconds),
            WarmUp = cli.Get(s_warmUp),
            Objects = volume.Size / opSize,
            Pattern = cli.Get(s_pattern),
        };
        BenchPlan plan = new(options, (ulong)Random.Shared.NextInt64());
        byte[][] buffers = [.. Enumerable.Range(0, options.InFlight).Select(_ => new byte[opSize])];
        Array.ForEach(buffers, Random.Shared.NextBytes);
        using OsdAdmins osds = new(cli.Config, cli.Time);
        BenchReport report = await new BenchRun(options, cli.Time).RunAsync(
            isWrite ? "write" : "read",
            long.MaxValue,
            (worker, operation) =>
            {
                long offset = plan.PieceOf(operation) * opSize;
                return isWrite
                    ? volume.WriteAsync(offset, buffers[worker], CancellationToken.None).AsTask()
                    : volume.ReadAsync(offset, buffers[worker], CancellationToken.None).AsTask();
            },
            new CostMeter(client.Map, osds, cli.Monitors),
            cancellationToken);
        cli.Show(report, report.Write);
    }
}
