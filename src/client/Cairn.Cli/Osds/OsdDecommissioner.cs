using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Osds;

/// <summary>
/// Permanently takes OSDs out of service: drains them, waits until no PG needs them, stops them, and destroys or removes them. It keeps no
/// state and every step is idempotent, so it can be interrupted at any time and resumes when run again.
/// </summary>
/// <param name="timeout">The time limit for each wait. Zero means no limit.</param>
internal sealed class OsdDecommissioner(Invocation cli, TimeSpan timeout, CancellationToken cancellationToken)
{
    private static readonly TimeSpan MinPollInterval = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan MaxPollInterval = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan ReportInterval = TimeSpan.FromSeconds(30);

    /// <summary>Destroys an OSD, keeping its ID and CRUSH location for the replacement disk.</summary>
    /// <param name="now">Whether to destroy the OSD without draining it first.</param>
    public async Task ReplaceAsync(OsdId osd, bool now)
    {
        OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
        OsdState state = map.GetOsd(osd) ?? throw new CliException(ErrorCode.OsdNotFound, $"{osd} does not exist");
        if (state.Destroyed)
        {
            return;
        }

        int[] ids = [osd.Value];
        if (state.Up && !now)
        {
            await EnsureSufficientCapacityAsync(map, ids, "use --now to skip draining and backfill the new disk from the other replicas");
            await ExecuteCommandAsync(new Command { OsdOut = new OsdOut { Osds = { ids } } });
            await WaitUntilUnblockedAsync(() => GetSafetyBlockerAsync(SafetyCheckKind.Destroy, ids));
        }
        else if (state.Up && (await GetDestroyBlockerAsync(osd) ?? await GetSafetyBlockerAsync(SafetyCheckKind.Stop, ids)) is { } reason)
        {
            // The second check treats hosts in maintenance as down, because they may be shut down at any moment.
            throw new CliException(ErrorCode.UnsafeToStop, $"cannot replace {osd}: {reason}. Nothing was changed");
        }

        await StopAsync(ids);
        await WaitUntilUnblockedAsync(() => GetDestroyBlockerAsync(osd));
        await ExecuteCommandAsync(new Command { OsdDestroy = new OsdDestroy { Osd = osd.Value, Confirm = true } });
    }

    /// <summary>
    /// Removes OSDs. Their CRUSH weight is set to zero first, so that their data moves only once and the removal itself moves none.
    /// </summary>
    /// <param name="bucket">
    /// The bucket that contains exactly these OSDs, if there is one. All their weights are then changed in a single epoch.
    /// </param>
    public async Task RemoveAsync(IReadOnlyList<int> osds, string? bucket)
    {
        OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
        if (osds.Where(id => map.GetOsd(new OsdId(id)) is null).ToArray() is [int unknown, ..])
        {
            throw new CliException(ErrorCode.OsdNotFound, $"osd.{unknown} does not exist");
        }

        await EnsureSufficientCapacityAsync(map, osds, "add more OSDs first");
        IEnumerable<Command> drains = bucket is not null
            ? [new Command { CrushReweightSubtree = new CrushReweightSubtree { Bucket = bucket, Weight = 0, Force = true } }]
            : osds.Where(id => map.Crush.Tree.GetWeight(id) > 0)
                .Select(static id => new Command { CrushReweight = new CrushReweight { Item = $"osd.{id}", Weight = 0, Force = true } });
        await Task.WhenAll(drains.Select(ExecuteCommandAsync));
        // An upmap can keep a PG on an OSD of weight zero.
        await ExecuteCommandAsync(new Command { OsdOut = new OsdOut { Osds = { osds } } });
        await WaitUntilUnblockedAsync(() => GetSafetyBlockerAsync(SafetyCheckKind.Destroy, osds));
        await StopAsync(osds);
        foreach (int id in osds)
        {
            await WaitUntilUnblockedAsync(() => GetSafetyBlockerAsync(SafetyCheckKind.Destroy, [id]));
            await ExecuteCommandAsync(new Command { OsdRemove = new OsdRemove { Osd = id } });
        }
    }

    private Task ExecuteCommandAsync(Command command) => cli.Monitors.ExecuteCommandAsync(command, cancellationToken);

    private async Task EnsureSufficientCapacityAsync(OsdMap map, IReadOnlyList<int> osds, string hint)
    {
        DfReply space = await cli.Monitors.GetDfAsync(cancellationToken);
        if ((DecommissionChecker.GetPlacementBlocker(map, osds) ?? OsdDrainCommand.GetCapacityBlocker(map, osds, space.Osds)) is { } reason)
        {
            throw new CliException(ErrorCode.InsufficientCapacity, $"{reason}. Nothing was changed; {hint}");
        }
    }

    private async Task<string?> GetSafetyBlockerAsync(SafetyCheckKind kind, IReadOnlyList<int> osds)
    {
        SafetyRequest request = new() { Kind = kind, Osds = { osds } };
        SafetyReply reply = await cli.Monitors.CallAsync((m, options) => m.AskSafetyAsync(request, options), cancellationToken);
        // For this code the monitor's message recommends marking the OSDs out, which has already been done.
        return reply.Safe ? null
            : reply.ErrorNumber == (uint)ErrorCode.OsdHasPgs
                ? $"{reply.DetailCount} PG(s) still mapped to {string.Join(", ", reply.Daemons)}"
            : reply.Reason;
    }

    private async Task<string?> GetDestroyBlockerAsync(OsdId osd)
    {
        OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
        List<PgStat> stats = await cli.Monitors.ReadStreamAsync((m, options) => m.PgDump(new PgDumpRequest(), options), cancellationToken);
        return DecommissionChecker.GetDestroyBlocker(map, osd, stats);
    }

    private async Task StopAsync(IReadOnlyList<int> osds)
    {
        using OsdAdminClients admins = new(cli.Config, cli.Time);
        Dictionary<OsdId, OsdAdmin.OsdAdminClient> stopping = [];
        await WaitUntilUnblockedAsync(async () =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            OsdId[] up = [.. osds.Select(static id => new OsdId(id)).Where(map.IsUp)];
            foreach (OsdId osd in up.Where(osd => !stopping.ContainsKey(osd)))
            {
                try
                {
                    OsdAdmin.OsdAdminClient admin = admins.GetClient(map, osd);
                    await admin.StopOsdAsync(
                        new StopOsdRequest { Osd = osd.Value }, deadline: admins.Deadline, cancellationToken: cancellationToken);
                    stopping.Add(osd, admin);
                }
                catch (RpcException e) when (e.StatusCode is StatusCode.Unimplemented or StatusCode.Unavailable)
                {
                    return $"cannot stop {osd} remotely; run 'systemctl stop cairn-osd@{osd.Value}' on its host";
                }
            }

            return up.Length == 0 ? null : $"{string.Join(", ", up)} still running";
        });

        // An OSD is marked down before it closes its store, and keeps responding until then. Only afterwards can its disk be wiped or
        // removed.
        foreach ((OsdId osd, OsdAdmin.OsdAdminClient admin) in stopping)
        {
            await WaitUntilUnblockedAsync(async () => await IsRespondingAsync(admin) ? $"{osd} is still shutting down" : null);
        }
    }

    private async Task<bool> IsRespondingAsync(OsdAdmin.OsdAdminClient admin)
    {
        try
        {
            await admin.OsdStatusAsync(
                new OsdStatusRequest(), deadline: cli.Time.GetDeadline(OsdAdminClients.CallTimeout), cancellationToken: cancellationToken);
            return true;
        }
        catch (RpcException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
    }

    /// <param name="getBlocker">Returns the reason to keep waiting, or null when the wait is over.</param>
    private async Task WaitUntilUnblockedAsync(Func<Task<string?>> getBlocker)
    {
        long started = cli.Time.GetTimestamp();
        TimeSpan nextReport = TimeSpan.Zero;
        while (await getBlocker() is { } blocker)
        {
            TimeSpan waited = cli.Time.GetElapsedTime(started);
            if (timeout > TimeSpan.Zero && waited > timeout)
            {
                throw new CliException(ErrorCode.TimedOut,
                    $"timed out after {UnitFormatter.FormatDuration(timeout)}: {blocker}. Run the same command again to resume");
            }

            if (waited >= nextReport)
            {
                await cli.Error.WriteLineAsync($"waiting: {blocker}");
                nextReport = waited + ReportInterval;
            }

            // Moving data takes hours, and each query makes the monitor leader examine all PGs.
            await Task.Delay(TimeSpan.FromTicks(Math.Clamp(waited.Ticks / 10, MinPollInterval.Ticks, MaxPollInterval.Ticks)), cli.Time,
                cancellationToken);
        }
    }
}
