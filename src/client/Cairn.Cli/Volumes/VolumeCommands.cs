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
    private static readonly TimeSpan OutageTimeout = TimeSpan.FromSeconds(5);

    public static Command Create() => new("volume", "Manage volumes: block devices for virtual machines and hosts.")
    {
        CreateNewVolumeCommand(), CreateListCommand(), CreateInfoCommand(), CreateResizeCommand(), CreateRenameCommand(),
        CreateSetCommand(),
        VolumeTrashCommands.CreateRemoveCommand(), VolumeTrashCommands.CreateTrashCommand(), VolumeTrashCommands.CreateBreakLockCommand(),
        VolumeSnapshotCommands.Create(), SnapshotOperationCommands.CreateRestoreCommand(),
        SnapshotOperationCommands.CreateCloneCommand(), SnapshotOperationCommands.CreateFlattenCommand(),
        SnapshotOperationCommands.CreateDiffCommand(),
        VolumeTransferCommands.CreateExportCommand(), VolumeTransferCommands.CreateImportCommand(),
        VolumeAttachCommands.CreateAttachCommand(), VolumeAttachCommands.CreateDetachCommand(),
        VolumeAttachCommands.CreateListAttachedCommand(),
        VolumeServeCommand.Create(), VolumeBenchCommands.Create(),
    };

    private static Command CreateNewVolumeCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Argument<VolumeSize> size = VolumeArguments.CreateSizeArgument(isChange: false);
        Option<long> objectSize = ArgumentFactory.CreateBytesOption(
            "--object-size", "Size of the volume's backing objects; must be a power of two.", "4MiB", 32 << 20);
        return new Command("create", "Create a volume. It uses no space until data is written.")
        {
            path, size, objectSize,
        }.WithAction((cli, ct) =>
            WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo created = await volumes.CreateAsync(name, cli.Get(size).Bytes, (int)cli.Get(objectSize), ct);
                    ShowResult(cli, created, $"created volume {created} ({UnitFormatter.FormatBytes(created.Size)})");
                },
                ct));
    }

    private static Command CreateListCommand()
    {
        Argument<string?> pool = new("pool") { Description = "List only the volumes in this pool.", Arity = ArgumentArity.ZeroOrOne };
        return new Command("ls", "List volumes and show the state and exclusive lock owner of each.")
        {
            pool,
        }.WithAction(async (cli, cancellationToken) =>
        {
            await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(
                CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
            List<VolumeView> all = [];
            foreach (string name in cli.Get(pool) is { } one ? [one] : client.Map.Pools.Values.Select(static p => p.Name))
            {
                VolumePool volumes = await VolumePool.OpenAsync(client, name, cancellationToken);
                string state = VolumeView.GetPoolIoStatus(client.Map, name);
                try
                {
                    List<VolumeInfo> found = await WithOutageTimeoutAsync(
                        cli, name, state, volumes.ListAsync(cancellationToken).ToListAsync(cancellationToken).AsTask(), cancellationToken);
                    all.AddRange(found.Select(v => VolumeView.From(v, state, volumes.GetLockOwner(v))));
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

    private static Command CreateInfoCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        return new Command(
            "info", "Show a volume's size, allocated space and exclusive lock owner, and the space used by each snapshot.")
        {
            path,
        }.WithAction(async (cli, cancellationToken) =>
        {
            VolumePath volumePath = cli.Get(path);
            await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(
                CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
            VolumePool volumes = await VolumePool.OpenAsync(client, volumePath.Pool, cancellationToken);
            string state = VolumeView.GetPoolIoStatus(client.Map, volumePath.Pool);
            await using Volume volume = await WithOutageTimeoutAsync(
                cli, volumePath.Pool, state, volumes.OpenAsync(volumePath.Name, readOnly: true, cancellationToken), cancellationToken);
            long written = await WithOutageTimeoutAsync(
                cli, volumePath.Pool, state, GetAllocatedBytesAsync(volume, cancellationToken), cancellationToken);
            VolumeView view = VolumeView.From(volume.Info, state, volumes.GetLockOwner(volume.Info), written);
            view = await WithOutageTimeoutAsync(
                cli, volumePath.Pool, state, AddSnapshotInfoAsync(view, volumes, volume.Info, cancellationToken), cancellationToken);
            cli.Show(view, view.Write);
        });
    }

    private static async Task<VolumeView> AddSnapshotInfoAsync(
        VolumeView view, VolumePool volumes, VolumeInfo volume, CancellationToken cancellationToken) => view with
        {
            Parent = volume.IsClone ? await volumes.Clones.FindOriginAsync(volume, cancellationToken) : null,
            Keep = [.. (await volumes.Snapshots.GetRulesAsync(volume.Name, cancellationToken)).Select(static r => r.ToString())],
            Snapshots =
            [
                .. (await volumes.Snapshots.GetUsageAsync(volume.Name, cancellationToken))
                    .Select(static u => SnapshotView.From(u.Snapshot, u.ExclusiveBytes)),
            ],
        };

    private static async Task<long> GetAllocatedBytesAsync(Volume volume, CancellationToken cancellationToken)
    {
        long written = 0;
        await foreach (VolumeExtent extent in volume.MapAsync(0, volume.Size, cancellationToken))
        {
            written += extent.IsData ? extent.Length : 0;
        }

        return written;
    }

    /// <summary>Awaits a read from a pool. During an outage the wait has a timeout, so that the user finds out what is wrong.</summary>
    /// <param name="state">See <see cref="VolumeView.GetPoolIoStatus"/>.</param>
    private static async Task<T> WithOutageTimeoutAsync<T>(
        Invocation cli, string pool, string state, Task<T> reading, CancellationToken cancellationToken)
    {
        try
        {
            return await reading.WaitAsync(
                state == VolumeView.OkState ? Timeout.InfiniteTimeSpan : OutageTimeout, cli.Time, cancellationToken);
        }
        catch (TimeoutException)
        {
            throw new CliException(ErrorCode.PgUnavailable, $"cannot list the volumes in pool '{pool}': {state}");
        }
    }

    private static Command CreateResizeCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Argument<VolumeSize> size = VolumeArguments.CreateSizeArgument(isChange: true);
        Option<bool> shrink = new("--allow-shrink")
        {
            Description = "Allow the volume to shrink. Data beyond the new size is lost. The volume must not be in use.",
        };
        return new Command("resize", "Resize a volume. A volume can be grown while it is in use.") { path, size, shrink }.WithAction(
            (cli, ct) =>
            WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    long current = cli.Get(size).IsChange ? (await volumes.GetAsync(name, ct)).Size : 0;
                    VolumeInfo changed = await volumes.ResizeAsync(name, cli.Get(size).ApplyTo(current), cli.Get(shrink), ct);
                    ShowResult(cli, changed, $"resized volume {changed} to {UnitFormatter.FormatBytes(changed.Size)}");
                },
                ct));
    }

    private static Command CreateRenameCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Argument<string> newName = new("new-name") { Description = "New name of the volume, within the same pool." };
        return new Command("rename", "Rename a volume, even while it is in use.") { path, newName }.WithAction((cli, ct) =>
            WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    string next = VolumePath.Parse(cli.Get(newName)) switch
                    {
                        null => cli.Get(newName),
                        { } qualified when qualified.Pool == volumes.Name => qualified.Name,
                        _ => throw new CliException(
                            ErrorCode.InvalidArgument,
                            "cannot move a volume to another pool by renaming it; "
                            + "copy it with 'cairn volume export' and 'cairn volume import'"),
                    };
                    await volumes.RenameAsync(name, next, ct);
                    VolumeInfo changed = await volumes.GetAsync(next, ct);
                    ShowResult(cli, changed, $"renamed volume {volumes.Name}/{name} to {changed}");
                },
                ct));
    }

    private static Command CreateSetCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Argument<string> variable = new("variable")
            { Description = "Limit to set: iops (operations per second) or bps (bytes per second)." };
        Argument<string> value = new("value") { Description = "New limit, such as 1000 or 100MiB, or 0 for no limit." };
        return new Command("set", "Set an I/O limit on a volume, even while it is in use.")
        {
            path, variable, value,
        }.WithAction((cli, ct) =>
            WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    long limit = QuantityParser.ParseBytes(cli.Get(value))
                        ?? throw new CliException(
                            ErrorCode.Usage, $"invalid limit '{cli.Get(value)}': expected a value such as 1000 or 100MiB");
                    VolumeLimits current = (await volumes.GetAsync(name, ct)).Limits;
                    VolumeInfo changed = await volumes.SetLimitsAsync(
                        name,
                        cli.Get(variable) switch
                        {
                            "iops" => current with { OperationsPerSecond = limit },
                            "bps" => current with { BytesPerSecond = limit },
                            _ => throw new CliException(
                                ErrorCode.Usage, $"unknown volume setting '{cli.Get(variable)}': expected iops or bps"),
                        },
                        ct);
                    ShowResult(cli, changed, $"set {cli.Get(variable)} for volume {changed} to {cli.Get(value)}");
                },
                ct));
    }

    internal static Task WithVolumePoolAsync(
        Invocation cli, VolumePath path, Func<VolumePool, string, Task> body, CancellationToken cancellationToken) =>
        VolumeArguments.WithPoolAsync(cli, path.Pool, volumes => body(volumes, path.Name), cancellationToken);

    internal static void ShowResult(Invocation cli, VolumeInfo volume, string message) =>
        cli.Show(new VolumeChangeView(message, volume.Pool, volume.Name, volume.Id, volume.Size), output => output.WriteLine(message));
}

/// <summary>The result of a command that changed a volume.</summary>
internal sealed record VolumeChangeView(string Message, string Pool, string Name, string Id, long Size);
