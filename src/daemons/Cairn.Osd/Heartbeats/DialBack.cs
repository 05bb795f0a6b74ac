using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Osd.Maps;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>Tests for another OSD whether it can be reached at all of its addresses in the map.</summary>
internal sealed class DialBack(DataConnector connector, RecentMaps maps, PeerRoutes routes = default) : IFrameHandler
{
    public static readonly TimeSpan Patience = TimeSpan.FromSeconds(2);

    public async Task<Reach> TryAsync(OsdId osd)
    {
        HostPort[] addresses = maps.Newest.Osd(osd) is { } state ? [.. routes.ForHeartbeats(state).Select(static r => r.Address)] : [];
        if (addresses.Length == 0)
        {
            return Reach.NotTried;
        }

        try
        {
            using var limit = new CancellationTokenSource(Patience, connector.Time);
            foreach (HostPort address in addresses)
            {
                (await connector.ConnectAsync(address, EntityName.Osd(osd.Value), this, limit.Token)).Close();
            }

            return Reach.Reached;
        }
        catch (Exception e) when (e is IOException or TimeoutException or OperationCanceledException)
        {
            return Reach.NotReached;
        }
    }

    void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload) => payload.Dispose();

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason)
    {
        // The connection was only made to see whether it can be.
    }
}
