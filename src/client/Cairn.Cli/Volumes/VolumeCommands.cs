using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume`.</summary>
internal static class VolumeCommands
{
    private static readonly TimeSpan s_outagePatience = TimeSpan.FromSeconds(5);

    public static Command Create() => new("volume", "The volumes: disks for virtual machines and hosts.")
    {
        New(), List(), Info(), Resize(), Rename(), Set(),
        VolumeTrashCommands.Remove(), VolumeTrashCommands.Trash(), VolumeTrashCommands.Release(),
        VolumeSnapshotCommands.Create(), OriginCommands.Restore(), OriginCommands.Clone(), OriginCommands.Flatten(), OriginCommands.Diff(),
        VolumeTransfer.Export(), VolumeTransfer.Import(), VolumeAttach.Attach(), VolumeAttach.Detach(), VolumeAttach.Attached(),
        VolumeServe.Create(), VolumeBench.Create(),
    };

    private static Command New()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Argument<VolumeSize> size = VolumeArguments.Size(isChange: false);
        Option<long> objectSize = Arguments.Bytes(
            "--object-size", "Bytes of the objects that it lies in, a power of two.", "4MiB", 32 << 20);
        return new Command("create", "Makes a volume. It takes no space until something is written.")
        {
            path, size, objectSize,
        }.Runs((cli, ct) =>
            WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo made = await volumes.CreateAsync(name, cli.Get(size).Bytes, (int)cli.Get(objectSize), ct);
                    Show(cli, made, $"made volume {made} of {Units.Bytes(made.Size)}");
                },
                ct));
    }

    private static Command List()
    {
        Argument<string?> pool = new("pool") { Description = "Only this pool's.", Arity = ArgumentArity.ZeroOrOne };
        return new Command("ls", "Lists the volumes, with who writes them and what they wait for.")
        {
            pool,
        }.Runs(async (cli, cancellationToken) =>
        {
            await using CairnClient client = await cli.Quorum.WatchAsync(
                CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
            List<VolumeView> all = [];
            foreach (string name in cli.Get(pool) is { } one ? [one] : client.Map.Pools.Values.Select(static p => p.Name))
            {
                VolumePool volumes = await VolumePool.OpenAsync(client, name, cancellationToken);
                string state = VolumeView.StateOf(client.Map, name);
                try
                {
                    List<VolumeInfo> found = await WithinOutageAsync(
                        cli, name, state, volumes.ListAsync(cancellationToken).ToListAsync(cancellationToken).AsTask(), cancellationToken);
                    all.AddRange(found.Select(v => VolumeView.Of(v, state, volumes.WriterOf(v))));
                }
                catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied && cli.Get(pool) is null)
                {
                    // The user has no access to this pool.
                }
            }

            IReadOnlyList<VolumeView> sorted =
            [
                .. all.OrderBy(static v => v.Pool, StringComparer.Ordinal).ThenBy(static v => v.Name, StringComparer.Ordinal),
            ];
            cli.Show(sorted, output => VolumeView.WriteTable(output, sorted));
        });
    }

    private static Command Info()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        return new Command(
            "info", "Shows a volume: its size, how much of it is written, who writes it, and what each snapshot alone holds.")
        {
            path,
        }.Runs(async (cli, cancellationToken) =>
        {
            VolumePath of = cli.Get(path);
            await using CairnClient client = await cli.Quorum.WatchAsync(
                CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
            VolumePool volumes = await VolumePool.OpenAsync(client, of.Pool, cancellationToken);
            string state = VolumeView.StateOf(client.Map, of.Pool);
            await using Volume volume = await WithinOutageAsync(
                cli, of.Pool, state, volumes.OpenAsync(of.Name, readOnly: true, cancellationToken), cancellationToken);
            long written = await WithinOutageAsync(cli, of.Pool, state, CountWrittenAsync(volume, cancellationToken), cancellationToken);
            VolumeView view = VolumeView.Of(volume.Info, state, volumes.WriterOf(volume.Info), written);
            view = await WithinOutageAsync(
                cli, of.Pool, state, AddSnapshotsAsync(view, volumes, volume.Info, cancellationToken), cancellationToken);
            cli.Show(view, view.Write);
        });
    }

    private static async Task<VolumeView> AddSnapshotsAsync(
        VolumeView view, VolumePool volumes, VolumeInfo volume, CancellationToken cancellationToken) => view with
        {
            Parent = volume.IsClone ? await volumes.Clones.FindOriginAsync(volume, cancellationToken) : null,
            Keep = [.. (await volumes.Snapshots.GetRulesAsync(volume.Name, cancellationToken)).Select(static r => r.ToString())],
            Snapshots =
            [
                .. (await volumes.Snapshots.GetUsageAsync(volume.Name, cancellationToken))
                    .Select(static u => SnapshotView.Of(u.Snapshot, u.HeldBytes)),
            ],
        };

    private static async Task<long> CountWrittenAsync(Volume volume, CancellationToken cancellationToken)
    {
        long written = 0;
        await foreach (VolumeExtent extent in volume.MapAsync(0, volume.Size, cancellationToken))
        {
            written += extent.IsData ? extent.Length : 0;
        }

        return written;
    }

    /// <summary>Awaits a read from a pool. In an outage the wait is limited, because the user then wants to know what is wrong.</summary>
    /// <param name="state">See <see cref="VolumeView.StateOf"/>.</param>
    private static async Task<T> WithinOutageAsync<T>(
        Invocation cli, string pool, string state, Task<T> reading, CancellationToken cancellationToken)
    {
        try
        {
            return await reading.WaitAsync(
                state == VolumeView.Fine ? Timeout.InfiniteTimeSpan : s_outagePatience, cli.Time, cancellationToken);
        }
        catch (TimeoutException)
        {
            throw new CliException(ErrorCode.PgUnavailable, $"the volumes of pool '{pool}' can't be looked at now: the pool {state}");
        }
    }

    private static Command Resize()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Argument<VolumeSize> size = VolumeArguments.Size(isChange: true);
        Option<bool> shrink = new("--allow-shrink")
        {
            Description = "It may become smaller: what lies behind its new end is lost. It must not be in use.",
        };
        return new Command("resize", "Changes a volume's size, also while it is in use.") { path, size, shrink }.Runs((cli, ct) =>
            WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    long now = cli.Get(size).IsChange ? (await volumes.GetAsync(name, ct)).Size : 0;
                    VolumeInfo changed = await volumes.ResizeAsync(name, cli.Get(size).From(now), cli.Get(shrink), ct);
                    Show(cli, changed, $"volume {changed} has {Units.Bytes(changed.Size)} now");
                },
                ct));
    }

    private static Command Rename()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Argument<string> newName = new("new-name") { Description = "Its new name, in the same pool." };
        return new Command("rename", "Gives a volume another name. Who uses it goes on.") { path, newName }.Runs((cli, ct) =>
            WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    string next = VolumePath.Parse(cli.Get(newName)) switch
                    {
                        null => cli.Get(newName),
                        { } whole when whole.Pool == volumes.Name => whole.Name,
                        _ => throw new CliException(
                            ErrorCode.InvalidArgument, "a volume stays in its pool: 'cairn volume export' and 'import' copy it to another"),
                    };
                    await volumes.RenameAsync(name, next, ct);
                    VolumeInfo changed = await volumes.GetAsync(next, ct);
                    Show(cli, changed, $"volume {volumes.Name}/{name} is {changed} now");
                },
                ct));
    }

    private static Command Set()
    {
        Argument<VolumePath> path = VolumeArguments.Volume();
        Argument<string> variable = new("variable") { Description = "iops: reads and writes a second. bps: their bytes a second." };
        Argument<string> value = new("value") { Description = "Such as 1000 or 100MiB; 0: no limit." };
        return new Command("set", "Limits what a volume may take of the cluster, also while it is in use.")
        {
            path, variable, value,
        }.Runs((cli, ct) =>
            WithVolumesAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    long limit = Quantity.ParseBytes(cli.Get(value))
                        ?? throw new CliException(ErrorCode.Usage, $"'{cli.Get(value)}' is no number: expected 1000 or 100MiB");
                    VolumeLimits now = (await volumes.GetAsync(name, ct)).Limits;
                    VolumeInfo changed = await volumes.SetLimitsAsync(
                        name,
                        cli.Get(variable) switch
                        {
                            "iops" => now with { OperationsPerSecond = limit },
                            "bps" => now with { BytesPerSecond = limit },
                            _ => throw new CliException(
                                ErrorCode.Usage, $"a volume has no variable '{cli.Get(variable)}': it has iops and bps"),
                        },
                        ct);
                    Show(cli, changed, $"set {cli.Get(variable)} of volume {changed} to {cli.Get(value)}");
                },
                ct));
    }

    internal static Task WithVolumesAsync(
        Invocation cli, VolumePath path, Func<VolumePool, string, Task> body, CancellationToken cancellationToken) =>
        VolumeArguments.WithPoolAsync(cli, path.Pool, volumes => body(volumes, path.Name), cancellationToken);

    internal static void Show(Invocation cli, VolumeInfo volume, string sentence) =>
        cli.Show(new VolumeChangeView(sentence, volume.Pool, volume.Name, volume.Id, volume.Size), output => output.WriteLine(sentence));
}

/// <summary>What a command did to a volume.</summary>
internal sealed record VolumeChangeView(string Message, string Pool, string Name, string Id, long Size);
