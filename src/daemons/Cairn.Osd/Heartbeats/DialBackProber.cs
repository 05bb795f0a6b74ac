using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Osd.Maps;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Checks, on behalf of another OSD, whether that OSD is reachable at all of its addresses in the map.
/// </summary>
internal sealed class DialBackProber(
    DataConnector connector,
    SharedMapCache maps,
    PeerAddressSelector addressSelector = default
) : IFrameHandler
{
    public static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(2);

    /// <summary>
    /// Connects to each heartbeat address of an OSD, which is reachable only if all connections succeed. Nothing is
    /// tried if the map has no address for it.
    /// </summary>
    public async Task<DialBackResult> ProbeAsync(OsdId osd)
    {
        OsdState? state = maps.Newest.GetOsd(osd);
        if (state is null)
        {
            return DialBackResult.NotTried;
        }

        HostPort[] addresses = [.. addressSelector.GetHeartbeatAddresses(state).Select(static path => path.Address)];
        if (addresses.Length == 0)
        {
            return DialBackResult.NotTried;
        }

        try
        {
            using var timeout = new CancellationTokenSource(ConnectTimeout, connector.Time);
            EntityName name = EntityName.Osd(osd.Value);
            foreach (HostPort address in addresses)
            {
                DataConnection connection = await connector.ConnectAsync(address, name, this, timeout.Token);
                connection.Close();
            }

            return DialBackResult.Reachable;
        }
        catch (Exception e) when (e is IOException or TimeoutException or OperationCanceledException)
        {
            return DialBackResult.Unreachable;
        }
    }

    void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload) => payload.Dispose();

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason)
    {
        // The connection was opened only to test reachability.
    }
}
