using System.Collections.Concurrent;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Carries out what <see cref="OperationPolicy"/> decides, on the leader. All of its state can be lost at any time.
/// </summary>
internal sealed class OperationRunner(LeaderState leaderState, EntityIdentity identity, TimeProvider time)
{
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(5);

    /// <summary>An operation that has made no progress for this long probably needs an administrator.</summary>
    private static readonly TimeSpan StallTime = TimeSpan.FromMinutes(10);

    /// <summary>The OSDs that are being asked to stop, each with the reason if that has failed.</summary>
    private readonly ConcurrentDictionary<OsdId, string?> _stopping = [];

    private volatile Dictionary<ulong, Observed> _latest = [];

    /// <summary>Returns the steps that are due, and asks OSDs to stop.</summary>
    public IEnumerable<Change> Evaluate(MonitorState state, Func<PgView[]> getPgs)
    {
        Dictionary<ulong, Observed> latest = [];
        ClusterObservation? seen = null;
        foreach (OperationRecord operation in state.Operations.Active)
        {
            seen ??= new ClusterObservation(
                getPgs(),
                leaderState.ReadStats(static (stats, _) => stats.Osds.ToArray()),
                []
            );
            OperationPlan plan = OperationPolicy.Plan(state, operation, seen, osd =>
                _stopping.TryGetValue(osd, out string? e) && e is null
            );
            foreach (OsdId osd in plan.OsdsToStop.Where(osd => _stopping.TryAdd(osd, null)))
            {
                _ = StopAsync(osd, state.Map!.GetOsd(osd)!.AdminAddress);
            }

            string? failure = plan
                .OsdsToStop.Select(_stopping.GetValueOrDefault)
                .FirstOrDefault(static e => e is not null);
            (double, OperationPhase, long) mark = (
                plan.Progress,
                operation.Phase,
                seen.Pgs.Sum(static v => (long)(v.Stat?.RecoveredBytes ?? 0))
            );
            long since =
                _latest.GetValueOrDefault(operation.Id) is { } last && last.Mark == mark
                    ? last.Since
                    : time.GetTimestamp();
            bool isStalled = operation.Kind != OperationKind.RotateCa && time.GetElapsedTime(since) > StallTime;
            latest[operation.Id] = new Observed(
                plan with
                {
                    Blocker = failure ?? plan.Blocker,
                },
                mark,
                since,
                isStalled
            );
        }

        _latest = latest;
        return latest.Values.Select(static o => o.Plan.Step).OfType<Change>();
    }

    public ListOperationsReply List(MonitorState state) =>
        new()
        {
            Operations =
            {
                from r in state.Operations.Records.Values
                let plan = r.Phase < OperationPhase.Completed ? _latest.GetValueOrDefault(r.Id)?.Plan : null
                select new OperationStatus
                {
                    Record = r,
                    Progress = plan?.Progress ?? (r.Phase == OperationPhase.Completed ? 1 : 0),
                    Message = plan?.Blocker ?? r.Outcome,
                },
            },
        };

    public IReadOnlyList<(ulong Id, string Blocker)> GetStalled() =>
        [.. _latest.Where(static o => o.Value.IsStalled).Select(static o => (o.Key, o.Value.Plan.Blocker))];

    /// <summary>
    /// An OSD is marked down before it closes its store, and responds until then. Only afterwards can its disk be
    /// wiped.
    /// </summary>
    private async Task StopAsync(OsdId osd, string address)
    {
        bool isAccepted = false;
        try
        {
            using GrpcChannel channel = GrpcChannelFactory.Create(HostPort.Parse(address), identity, EntityType.Osd);
            OsdAdmin.OsdAdminClient admin = new(channel);
            for (
                long start = time.GetTimestamp();
                time.GetElapsedTime(start) < StallTime;
                await Task.Delay(PollInterval, time)
            )
            {
                await admin.StopOsdAsync(
                    new StopOsdRequest { Osd = osd.Value },
                    deadline: time.GetDeadline(CallTimeout)
                );
                isAccepted = true;
            }
        }
        catch (RpcException e)
        {
            _stopping[osd] = isAccepted
                ? null
                : $"cannot stop {osd} ({e.Status.Detail}); run 'systemctl stop cairn-osd@{osd.Value}' on its host";
            await Task.Delay(isAccepted ? TimeSpan.Zero : RetryInterval, time);
        }
        finally
        {
            _stopping.TryRemove(osd, out _);
        }
    }

    /// <param name="Mark">Values that change while the operation makes progress.</param>
    private sealed record Observed(OperationPlan Plan, (double, OperationPhase, long) Mark, long Since, bool IsStalled);
}
