using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>`cairn volume`.</summary>
internal static class VolumeCommands
{
    private static readonly TimeSpan OutageTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan UsageTimeout = TimeSpan.FromSeconds(30);

    public static Command Create() => new("volume", "Manage volumes: block devices for virtual machines and hosts.")
    {
        CreateNewVolumeCommand(), CreateListCommand(), CreateInfoCommand(), CreateResizeCommand(), CreateRenameCommand(),
        CreateSetCommand(), VolumeStatusCommand.Create(),
        VolumeTrashCommands.CreateRemoveCommand(), VolumeTrashCommands.CreateTrashCommand(), VolumeTrashCommands.CreateBreakLockCommand(),
        VolumeSnapshotCommands.Create(), SnapshotOperationCommands.CreateRestoreCommand(),
        SnapshotOperationCommands.CreateCloneCommand(), SnapshotOperationCommands.CreateFlattenCommand(),
        SnapshotOperationCommands.CreateDiffCommand(),
        VolumeTransferCommands.CreateExportCommand(), VolumeTransferCommands.CreateImportCommand(),
        VolumeTransferCommands.CreateExportDiffCommand(), VolumeTransferCommands.CreateImportDiffCommand(),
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
                    all.AddRange(found.Select(v => VolumeView.From(v, state)));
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
            VolumeInfo volume = await WithOutageTimeoutAsync(
                cli, volumePath.Pool, state, volumes.GetAsync(volumePath.Name, cancellationToken), cancellationToken);
            TimeSpan timeout = state == VolumeView.OkState ? UsageTimeout : OutageTimeout;
            IReadOnlyList<SnapshotUsage>? usage = await TryCountAsync(
                cli, "snapshots", timeout, token => volumes.Snapshots.GetUsageAsync(volume, token).WaitAsync(token), cancellationToken);
            long? written = VolumeView.IsReadable(volume)
                ? await TryCountAsync(cli, "volume", timeout, token => GetAllocatedBytesAsync(volumes, volume, token), cancellationToken)
                : null;
            VolumeView view = VolumeView.From(volume, state, written) with
            {
                Keep = [.. (await volumes.Snapshots.GetRulesAsync(volume, cancellationToken)).Select(static r => r.ToString())],
                Snapshots = usage is not null
                    ? [.. usage.Select(static u => SnapshotView.From(u.Snapshot, u.ExclusiveBytes))]
                    : [.. (await volumes.Snapshots.ListAsync(volume, cancellationToken)).Select(static s => SnapshotView.From(s))],
            };
            cli.Show(view, view.Write);
        });
    }

    /// <summary>Counts used space, which needs the OSDs and may take long. Everything else is worth showing without it.</summary>
    /// <returns>Null if that failed or timed out.</returns>
    private static async Task<T?> TryCountAsync<T>(
        Invocation cli, string subject, TimeSpan timeout, Func<CancellationToken, Task<T>> count, CancellationToken cancellationToken)
    {
        using CancellationTokenSource timer = new(timeout, cli.Time);
        using CancellationTokenSource linked = CancellationTokenSource.CreateLinkedTokenSource(timer.Token, cancellationToken);
        try
        {
            return await count(linked.Token);
        }
        catch (Exception e) when (e is CairnException or OperationCanceledException && !cancellationToken.IsCancellationRequested)
        {
            string reason = e is CairnException ? e.Message : $"timed out after {UnitFormatter.FormatDuration(timeout)}";
            await cli.Error.WriteLineAsync($"cairn: cannot calculate the space used by the {subject}: {reason}");
            return default;
        }
    }

    private static async Task<long?> GetAllocatedBytesAsync(VolumePool volumes, VolumeInfo info, CancellationToken cancellationToken)
    {
        await using Volume volume = await volumes.OpenAsync(info, readOnly: true, cancellationToken);
        return await volume.MapAsync(0, volume.Size, cancellationToken)
            .AggregateAsync(0L, static (sum, extent) => sum + (extent.IsData ? extent.Length : 0), cancellationToken)
            .AsTask().WaitAsync(cancellationToken);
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
        Option<bool> force = VolumeArguments.CreateForceOption("Shrink the volume even if it is open.");
        return new Command("resize", "Resize a volume. A volume can be grown while it is in use.")
        {
            path, size, shrink, force,
        }.WithAction((cli, ct) =>
            WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo current = await volumes.GetAsync(name, ct);
                    VolumeInfo changed =
                        await volumes.ResizeAsync(current, cli.Get(size).ApplyTo(current.Size), cli.Get(shrink), cli.Get(force), ct);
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
                    VolumeInfo changed = await volumes.RenameAsync(name, next, ct);
                    ShowResult(cli, changed, $"renamed volume {volumes.Name}/{name} to {changed}");
                },
                ct));
    }

    private static Command CreateSetCommand()
    {
        Argument<VolumePath> path = VolumeArguments.CreateVolumeArgument();
        Argument<string> variable = new("variable")
        {
            Description = "Setting: iops (operations per second), bps (bytes per second), lock, or label.",
        };
        Argument<string> value = new("value")
        {
            Description = "For iops and bps: a limit such as 1000 or 100MiB, or 0 for no limit. "
                + "For lock: 'strict' rejects a second writer, and 'takeover' lets a second writer fence the first. "
                + "For label: KEY=VALUE sets a label, and KEY= removes it.",
        };
        return new Command("set", "Set a volume's I/O limits, lock mode or labels, even while the volume is in use.")
        {
            path, variable, value,
        }.WithAction((cli, ct) =>
        {
            VolumeSettings settings = ParseSetting(cli.Get(variable), cli.Get(value));
            return WithVolumePoolAsync(
                cli,
                cli.Get(path),
                async (volumes, name) =>
                {
                    VolumeInfo changed = await volumes.UpdateAsync(name, settings, ct);
                    ShowResult(cli, changed, $"set {cli.Get(variable)} for volume {changed} to {cli.Get(value)}");
                },
                ct);
        });
    }

    private static VolumeSettings ParseSetting(string variable, string value)
    {
        CliException Invalid(string expected) => new(ErrorCode.Usage, $"invalid value '{value}' for {variable}: expected {expected}");
        long ParseLimit() => QuantityParser.ParseBytes(value) ?? throw Invalid("a limit such as 1000 or 100MiB");
        return variable switch
        {
            "iops" => new VolumeSettings { OperationsPerSecond = ParseLimit() },
            "bps" => new VolumeSettings { BytesPerSecond = ParseLimit() },
            "lock" => value is "strict" or "takeover"
                ? new VolumeSettings { HasStrictLock = value == "strict" }
                : throw Invalid("strict or takeover"),
            "label" => value.Split('=', 2) is [{ Length: > 0 } key, var text]
                ? new VolumeSettings { Labels = new Dictionary<string, string> { [key] = text } }
                : throw Invalid("KEY=VALUE"),
            _ => throw new CliException(ErrorCode.Usage, $"unknown volume setting '{variable}': expected iops, bps, lock or label"),
        };
    }

    internal static Task WithVolumePoolAsync(
        Invocation cli, VolumePath path, Func<VolumePool, string, Task> body, CancellationToken cancellationToken) =>
        VolumeArguments.WithPoolAsync(cli, path.Pool, volumes => body(volumes, path.Name), cancellationToken);

    internal static void ShowResult(Invocation cli, VolumeInfo volume, string message) =>
        cli.Show(new VolumeChangeView(message, volume.Pool, volume.Name, volume.Id, volume.Size), output => output.WriteLine(message));

    internal static void ShowMessage(Invocation cli, string message) =>
        cli.Show(new MessageView(message), output => output.WriteLine(message));
}

/// <summary>The result of a command that has nothing else to report.</summary>
internal sealed record MessageView(string Message);

/// <summary>The result of a command that changed a volume.</summary>
internal sealed record VolumeChangeView(string Message, string Pool, string Name, string Id, long Size);
