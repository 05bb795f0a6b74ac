using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging;
using Grpc.Core;

namespace Cairn.Admin.Connection;

/// <summary>Waits for the OSDs to receive a map. Until they have it, they still allow what that map forbids.</summary>
internal sealed class EpochWaiter(MonitorConnection monitorConnection, OsdAdminClients osds)
{
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>Waits until all OSDs that are up have received a given version (epoch) of the cluster map.</summary>
    /// <returns>The OSDs that did not confirm it in time.</returns>
    public async Task<IReadOnlyList<OsdId>> WaitAsync(Epoch epoch, CancellationToken cancellationToken)
    {
        long startMs = monitorConnection.Time.GetMonotonicMs();
        HashSet<OsdId> confirmed = [];
        while (true)
        {
            OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
            OsdId[] queried = [.. map.GetOsdIds().Where(osd => map.IsUp(osd) && !confirmed.Contains(osd))];
            OsdId[] upToDate = await FindOsdsWithEpochAsync(map, queried, epoch, cancellationToken);
            confirmed.UnionWith(upToDate);

            OsdId[] unconfirmed = [.. queried.Where(osd => !confirmed.Contains(osd))];
            if (unconfirmed.Length == 0 || HasTimedOut(startMs))
            {
                return unconfirmed;
            }

            await Task.Delay(PollInterval, monitorConnection.Time, cancellationToken);
        }
    }

    /// <summary>Asks the OSDs concurrently, and returns those that have the epoch.</summary>
    private async Task<OsdId[]> FindOsdsWithEpochAsync(
        OsdMap map,
        OsdId[] candidates,
        Epoch epoch,
        CancellationToken cancellationToken
    )
    {
        IEnumerable<Task<bool>> queries = candidates.Select(osd => HasEpochAsync(map, osd, epoch, cancellationToken));
        bool[] hasEpoch = await Task.WhenAll(queries);
        return [.. candidates.Where((_, i) => hasEpoch[i])];
    }

    private bool HasTimedOut(long startMs) =>
        monitorConnection.Time.GetMonotonicMs() - startMs > WaitTimeout.TotalMilliseconds;

    /// <summary>Asks an OSD whether it has the epoch. Returns false also if the call fails.</summary>
    private async Task<bool> HasEpochAsync(OsdMap map, OsdId osd, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            OsdAdmin.OsdAdminClient client = osds.GetClient(map, osd);
            OsdStatusReply status = await client.OsdStatusAsync(
                new OsdStatusRequest(),
                deadline: monitorConnection.Time.GetDeadline(CallTimeout),
                cancellationToken: cancellationToken
            );
            return status.Epoch >= epoch.Value;
        }
        catch (RpcException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
    }
}
