using System.Collections.Concurrent;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Carries out what <see cref="OsdOperationPolicy"/> decides, on the leader. All of its state can be lost at any time.
/// </summary>
internal sealed class OsdOperationRunner(OperationRpcHandler operations, EntityIdentity identity, TimeProvider time)
{
    /// <summary>The value in <see cref="_stopRequests"/> of a request that has not failed.</summary>
    private const string? NoFailure = null;

    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan StallTime = TimeSpan.FromMilliseconds(OperationTracker.StallMs);

    /// <summary>
    /// The OSDs that are being asked to stop, each with the reason for the failure, or null if there is none.
    /// </summary>
    private readonly ConcurrentDictionary<OsdId, string?> _stopRequests = [];

    /// <summary>Returns the steps that are due, and asks OSDs to stop.</summary>
    public IEnumerable<Change> Evaluate(MonitorState state, Func<ClusterObservation> observe)
    {
        List<Change> steps = [];
        ClusterObservation? cluster = null;
        foreach (OperationRecord operation in state.Operations.Active.Where(static o => o.IsRunByLeader))
        {
            cluster ??= observe();
            Change? step = EvaluateOperation(state, operation, cluster);
            if (step is not null)
            {
                steps.Add(step);
            }
        }

        return steps;
    }

    /// <summary>Starts stopping the OSDs that an operation needs stopped, and reports its progress.</summary>
    /// <returns>Its next step, or null if it must wait.</returns>
    private Change? EvaluateOperation(MonitorState state, OperationRecord operation, ClusterObservation cluster)
    {
        OperationPlan plan = OsdOperationPolicy.Plan(state, operation, cluster, IsShuttingDown);
        StartStopping(plan.OsdsToStop, state);

        OperationReport report = plan.ToReport(operation, cluster);
        report.WaitReason = FindStopFailure(plan.OsdsToStop) ?? plan.Blocker;
        operations.Record(operation, report);
        return plan.Step;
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
}
