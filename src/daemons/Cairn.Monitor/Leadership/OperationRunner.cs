using System.Collections.Concurrent;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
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
    /// <summary>The value in <see cref="_stopRequests"/> of a request that has not failed.</summary>
    private const string? NoFailure = null;

    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(5);

    /// <summary>An operation that has made no progress for this long probably needs an administrator.</summary>
    private static readonly TimeSpan StallTime = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The OSDs that are being asked to stop, each with the reason for the failure, or null if there is none.
    /// </summary>
    private readonly ConcurrentDictionary<OsdId, string?> _stopRequests = [];

    /// <summary>
    /// The last evaluation of each active operation, by ID. The dictionary is replaced, never modified.
    /// </summary>
    private volatile Dictionary<ulong, Evaluation> _latest = [];

    /// <summary>Returns the steps that are due, and asks OSDs to stop.</summary>
    public IEnumerable<Change> Evaluate(MonitorState state, Func<PgView[]> getPgs)
    {
        Dictionary<ulong, Evaluation> latest = [];
        ClusterObservation? cluster = null;
        foreach (OperationRecord operation in state.Operations.Active)
        {
            cluster ??= ObserveCluster(getPgs());
            latest[operation.Id] = EvaluateOperation(state, operation, cluster);
        }

        _latest = latest;
        return latest.Values.Select(static evaluation => evaluation.Plan.Step).OfType<Change>();
    }

    public ListOperationsReply List(MonitorState state)
    {
        ListOperationsReply reply = new();
        foreach (OperationRecord operation in state.Operations.Records.Values)
        {
            reply.Operations.Add(GetStatus(operation));
        }

        return reply;
    }

    /// <summary>Returns the operations that have made no progress for a long time, each with what blocks it.</summary>
    public IReadOnlyList<(ulong Id, string Blocker)> GetStalled()
    {
        List<(ulong Id, string Blocker)> stalled = [];
        foreach ((ulong id, Evaluation evaluation) in _latest)
        {
            if (evaluation.IsStalled)
            {
                stalled.Add((id, evaluation.Plan.Blocker));
            }
        }

        return stalled;
    }

    private ClusterObservation ObserveCluster(PgView[] pgs)
    {
        OsdStat[] osds = leaderState.ReadStats(static (stats, _) => stats.Osds.ToArray());
        return new ClusterObservation(pgs, osds, Monitors: []);
    }

    /// <summary>
    /// Plans the next step of a long-running administrative operation, starts stopping the OSDs that it needs stopped,
    /// and determines whether it has stalled.
    /// </summary>
    private Evaluation EvaluateOperation(MonitorState state, OperationRecord operation, ClusterObservation cluster)
    {
        OperationPlan plan = OperationPolicy.Plan(state, operation, cluster, IsShuttingDown);
        StartStopping(plan.OsdsToStop, state);

        // If an OSD cannot be stopped, that is what the operation is waiting for.
        string? stopFailure = FindStopFailure(plan.OsdsToStop);
        if (stopFailure is not null)
        {
            plan = plan with { Blocker = stopFailure };
        }

        ProgressMark mark = MeasureProgress(operation, plan, cluster);
        long lastProgressAt = GetLastProgressTimestamp(operation.Id, mark);

        // A CA rotation waits for the administrator between its steps, so it never counts as stalled.
        bool isStalled = operation.Kind != OperationKind.RotateCa && time.GetElapsedTime(lastProgressAt) > StallTime;
        return new Evaluation(plan, mark, lastProgressAt, isStalled);
    }

    /// <summary>Collects the values whose change between two evaluations counts as progress.</summary>
    private static ProgressMark MeasureProgress(
        OperationRecord operation,
        OperationPlan plan,
        ClusterObservation cluster
    )
    {
        long recoveredBytes = cluster.Pgs.Sum(static pg => (long)(pg.Stat?.RecoveredBytes ?? 0));
        return new ProgressMark(plan.Progress, operation.Phase, recoveredBytes);
    }

    /// <summary>Returns why one of these OSDs cannot be stopped, or null if no request has failed.</summary>
    private string? FindStopFailure(IReadOnlyList<OsdId> osds)
    {
        return osds.Select(_stopRequests.GetValueOrDefault).FirstOrDefault(static failure => failure is not null);
    }

    /// <summary>Asks OSDs in the background to stop, except those that are already being asked.</summary>
    private void StartStopping(IReadOnlyList<OsdId> osds, MonitorState state)
    {
        foreach (OsdId osd in osds)
        {
            if (_stopRequests.TryAdd(osd, NoFailure))
            {
                _ = StopAsync(osd, state.Map!.GetOsd(osd)!.AdminAddress);
            }
        }
    }

    /// <summary>Whether the OSD is being asked to stop, and that request has not failed.</summary>
    private bool IsShuttingDown(OsdId osd) => _stopRequests.TryGetValue(osd, out string? failure) && failure is null;

    /// <summary>Returns the timestamp since which the operation has had this mark.</summary>
    private long GetLastProgressTimestamp(ulong operationId, ProgressMark mark)
    {
        Evaluation? previous = _latest.GetValueOrDefault(operationId);
        if (previous is not null && previous.Mark == mark)
        {
            return previous.LastProgressAt;
        }

        return time.GetTimestamp();
    }

    private OperationStatus GetStatus(OperationRecord operation)
    {
        bool isActive = operation.Phase < OperationPhase.Completed;
        if (isActive && _latest.TryGetValue(operation.Id, out Evaluation? evaluation))
        {
            return new OperationStatus
            {
                Record = operation,
                Progress = evaluation.Plan.Progress,
                Message = evaluation.Plan.Blocker,
            };
        }

        return new OperationStatus
        {
            Record = operation,
            Progress = operation.Phase == OperationPhase.Completed ? 1 : 0,
            Message = operation.Outcome,
        };
    }

    /// <summary>
    /// Makes one attempt to stop an OSD. The caller has added its entry to <see cref="_stopRequests"/>, which prevents
    /// a second attempt until this one removes it.
    /// </summary>
    private async Task StopAsync(OsdId osd, string address)
    {
        try
        {
            await RequestStopUntilUnreachableAsync(osd, address);
        }
        catch (RpcException e)
        {
            // Until the next attempt, the operation's status shows the administrator this message.
            _stopRequests[osd] =
                $"cannot stop {osd} ({e.Status.Detail}); run 'systemctl stop cairn-osd@{osd.Value}' on its host";
            await Task.Delay(RetryInterval, time);
        }
        finally
        {
            _stopRequests.TryRemove(osd, out _);
        }
    }

    /// <summary>
    /// Asks an OSD to stop until it no longer responds, or gives up after <see cref="StallTime"/>. An OSD is marked
    /// down early, but responds until it closes its store. Only then can its disk be wiped.
    /// </summary>
    /// <exception cref="RpcException">The OSD did not accept the first request.</exception>
    private async Task RequestStopUntilUnreachableAsync(OsdId osd, string address)
    {
        bool wasEverAccepted = false;
        try
        {
            using GrpcChannel channel = GrpcChannelFactory.Create(HostPort.Parse(address), identity, EntityType.Osd);
            OsdAdmin.OsdAdminClient admin = new(channel);
            long start = time.GetTimestamp();
            while (time.GetElapsedTime(start) < StallTime)
            {
                StopOsdRequest request = new() { Osd = osd.Value };
                await admin.StopOsdAsync(request, deadline: time.GetDeadline(CallTimeout));
                wasEverAccepted = true;
                await Task.Delay(PollInterval, time);
            }
        }
        catch (RpcException) when (wasEverAccepted)
        {
            // This is the expected end: the OSD accepted the request and no longer responds, so it has stopped.
        }
    }

    /// <summary>The values that change while an operation makes progress.</summary>
    private readonly record struct ProgressMark(double Progress, OperationPhase Phase, long RecoveredBytes);

    /// <summary>An operation's plan, and the timestamp at which its mark last changed.</summary>
    private sealed record Evaluation(OperationPlan Plan, ProgressMark Mark, long LastProgressAt, bool IsStalled);
}
