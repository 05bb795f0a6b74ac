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

    /// <summary>Waits until all OSDs that are up have the epoch.</summary>
    /// <returns>The OSDs that did not confirm it in time.</returns>
    public async Task<IReadOnlyList<OsdId>> WaitAsync(Epoch epoch, CancellationToken cancellationToken)
    {
        long start = monitorConnection.Time.GetMonotonicMs();
        HashSet<OsdId> confirmed = [];
        while (true)
        {
            OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
            OsdId[] queried =
            [
                .. Enumerable
                    .Range(0, map.Osds.Length)
                    .Select(static i => new OsdId(i))
                    .Where(o => map.IsUp(o) && !confirmed.Contains(o)),
            ];
            bool[] hasEpoch = await Task.WhenAll(queried.Select(o => HasEpochAsync(map, o, epoch, cancellationToken)));
            confirmed.UnionWith(queried.Where((_, i) => hasEpoch[i]));
            OsdId[] unconfirmed = [.. queried.Where((_, i) => !hasEpoch[i])];
            if (
                unconfirmed.Length == 0
                || monitorConnection.Time.GetMonotonicMs() - start > WaitTimeout.TotalMilliseconds
            )
            {
                return unconfirmed;
            }

            await Task.Delay(PollInterval, monitorConnection.Time, cancellationToken);
        }
    }

    private async Task<bool> HasEpochAsync(OsdMap map, OsdId osd, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            OsdStatusReply status = await osds.GetClient(map, osd)
                .OsdStatusAsync(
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
