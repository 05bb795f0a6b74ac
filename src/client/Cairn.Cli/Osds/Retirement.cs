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
/// Takes OSDs out of service for good: moves their data away, waits until nothing needs them, stops them and gives them up. It keeps no
/// state of its own, and each step may be done twice. So it can be interrupted at any time, and goes on when it is run again.
/// </summary>
/// <param name="patience">How long each wait may take. Zero means no limit.</param>
internal sealed class Retirement(Invocation cli, TimeSpan patience, CancellationToken cancellationToken)
{
    private static readonly TimeSpan PollMin = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan PollMax = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan TellEvery = TimeSpan.FromSeconds(30);

    /// <summary>Gives up the disk of an OSD, and keeps its number and place for the next disk.</summary>
    /// <param name="now">Give the disk up without copying its data first.</param>
    public async Task ReplaceAsync(OsdId osd, bool now)
    {
        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        OsdState state = map.Osd(osd) ?? throw new CliException(ErrorCode.OsdNotFound, $"there is no {osd}");
        if (state.Destroyed)
        {
            return;
        }

        int[] ids = [osd.Value];
        if (state.Up && !now)
        {
            await RequireRoomAsync(map, ids, "--now gives the disk up without copying, and the new one is filled from the other copies");
            await ApplyAsync(new Command { OsdOut = new OsdOut { Osds = { ids } } });
            await UntilAsync(() => AskAsync(SafetyQuestion.Destroy, ids));
        }
        else if (state.Up && (await WhyNeededAsync(osd) ?? await AskAsync(SafetyQuestion.Stop, ids)) is { } why)
        {
            // The second question counts hosts in maintenance as gone: they may be switched off at any moment.
            throw new CliException(ErrorCode.UnsafeToStop, $"{why}. Nothing was changed");
        }

        await StopAsync(ids);
        await UntilAsync(() => WhyNeededAsync(osd));
        await ApplyAsync(new Command { OsdDestroy = new OsdDestroy { Osd = osd.Value, Confirm = true } });
    }

    /// <summary>Removes OSDs. Their CRUSH weight goes first, so that their data moves once, and their removal moves none.</summary>
    /// <param name="bucket">The bucket that has just these OSDs, if there is one: then one epoch takes all their weight.</param>
    public async Task RemoveAsync(IReadOnlyList<int> osds, string? bucket)
    {
        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        if (osds.Where(id => map.Osd(new OsdId(id)) is null).ToArray() is [int unknown, ..])
        {
            throw new CliException(ErrorCode.OsdNotFound, $"there is no osd.{unknown}");
        }

        await RequireRoomAsync(map, osds, "add disks first");
        IEnumerable<Command> drains = bucket is not null
            ? [new Command { CrushReweightSubtree = new CrushReweightSubtree { Bucket = bucket, Weight = 0, Force = true } }]
            : osds.Where(id => map.Crush.Tree.WeightOf(id) > 0)
                .Select(static id => new Command { CrushReweight = new CrushReweight { Item = $"osd.{id}", Weight = 0, Force = true } });
        await Task.WhenAll(drains.Select(ApplyAsync));
        await ApplyAsync(new Command { OsdOut = new OsdOut { Osds = { osds } } }); // An upmap can keep a PG on an OSD of weight zero.
        await UntilAsync(() => AskAsync(SafetyQuestion.Destroy, osds));
        await StopAsync(osds);
        foreach (int id in osds)
        {
            await UntilAsync(() => AskAsync(SafetyQuestion.Destroy, [id]));
            await ApplyAsync(new Command { OsdRemove = new OsdRemove { Osd = id } });
        }
    }

    private Task ApplyAsync(Command command) => cli.Monitors.ApplyAsync(command, cancellationToken);

    private async Task RequireRoomAsync(OsdMap map, IReadOnlyList<int> osds, string otherwise)
    {
        DfReply space = await cli.Monitors.DfAsync(cancellationToken);
        if ((RetirementJudge.WhyNoPlace(map, osds) ?? OsdDrainCommand.WhyNoRoom(map, osds, space.Osds)) is { } why)
        {
            throw new CliException(ErrorCode.InsufficientCapacity, $"{why}. Nothing was changed; {otherwise}");
        }
    }

    private async Task<string?> AskAsync(SafetyQuestion question, IReadOnlyList<int> osds)
    {
        SafetyRequest request = new() { Question = question, Osds = { osds } };
        SafetyReply reply = await cli.Monitors.CallAsync((m, options) => m.AskSafetyAsync(request, options), cancellationToken);
        // For this code the monitor's message recommends marking the OSDs out, which has already been done.
        return reply.Safe ? null
            : reply.ErrorNumber == (uint)ErrorCode.OsdHasPgs ? $"{reply.DetailCount} PGs to move off {string.Join(", ", reply.Daemons)}"
            : reply.Reason;
    }

    private async Task<string?> WhyNeededAsync(OsdId osd)
    {
        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        List<PgStat> stats = await cli.Monitors.ListAsync((m, options) => m.PgDump(new PgDumpRequest(), options), cancellationToken);
        return RetirementJudge.WhyNeeded(map, osd, stats);
    }

    private async Task StopAsync(IReadOnlyList<int> osds)
    {
        using OsdAdmins admins = new(cli.Config, cli.Time);
        Dictionary<OsdId, OsdAdmin.OsdAdminClient> told = [];
        await UntilAsync(async () =>
        {
            OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
            OsdId[] up = [.. osds.Select(static id => new OsdId(id)).Where(map.IsUp)];
            foreach (OsdId osd in up.Where(osd => !told.ContainsKey(osd)))
            {
                try
                {
                    OsdAdmin.OsdAdminClient admin = admins.Of(map, osd);
                    await admin.StopOsdAsync(
                        new StopOsdRequest { Osd = osd.Value }, deadline: admins.Deadline, cancellationToken: cancellationToken);
                    told.Add(osd, admin);
                }
                catch (RpcException e) when (e.StatusCode is StatusCode.Unimplemented or StatusCode.Unavailable)
                {
                    return $"{osd} can't be stopped from here: on its host, systemctl stop cairn-osd@{osd.Value}";
                }
            }

            return up.Length == 0 ? null : $"{string.Join(", ", up)} to stop";
        });

        // An OSD is marked down before it has closed its store, and answers until then. Only afterwards can its disk be wiped or pulled.
        foreach ((OsdId osd, OsdAdmin.OsdAdminClient admin) in told)
        {
            await UntilAsync(async () => await AnswersAsync(admin) ? $"{osd} to close its store" : null);
        }
    }

    private async Task<bool> AnswersAsync(OsdAdmin.OsdAdminClient admin)
    {
        try
        {
            await admin.OsdStatusAsync(
                new OsdStatusRequest(), deadline: cli.Time.GetDeadline(OsdAdmins.CallTimeout), cancellationToken: cancellationToken);
            return true;
        }
        catch (RpcException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
    }

    /// <param name="missing">What is still missing; null when nothing is.</param>
    private async Task UntilAsync(Func<Task<string?>> missing)
    {
        long started = cli.Time.GetTimestamp();
        TimeSpan tellAt = TimeSpan.Zero;
        while (await missing() is { } what)
        {
            TimeSpan waited = cli.Time.GetElapsedTime(started);
            if (patience > TimeSpan.Zero && waited > patience)
            {
                throw new CliException(ErrorCode.TimedOut, $"waited {Units.Age(patience)}: {what}. The same command goes on from here");
            }

            if (waited >= tellAt)
            {
                await cli.Error.WriteLineAsync($"waiting: {what}");
                tellAt = waited + TellEvery;
            }

            // Moving data takes hours, and each question has the leading monitor look at all PGs.
            await Task.Delay(TimeSpan.FromTicks(Math.Clamp(waited.Ticks / 10, PollMin.Ticks, PollMax.Ticks)), cli.Time, cancellationToken);
        }
    }
}
