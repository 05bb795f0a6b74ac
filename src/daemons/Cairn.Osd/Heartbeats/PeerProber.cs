using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Finds out which peers a held OSD can reach in both directions. It connects to each peer, and asks the peer's
/// <see cref="DialBackProber"/> to connect back, because a firewall may block only one of the two.
/// </summary>
/// <remarks>
/// Each probe uses new connections. After a long outage, TCP may take minutes to retransmit on an old one.
/// </remarks>
internal sealed class PeerProber(OsdId whoami, DataConnector connector, PeerAddressSelector addressSelector)
{
    private static readonly TimeSpan ReplyTimeout = DialBackProber.ConnectTimeout + TimeSpan.FromSeconds(1);

    /// <summary>Probes the peers concurrently, and returns those that were reached on all of their networks.</summary>
    public async Task<OsdId[]> ProbeAsync(OsdMap map, IReadOnlyList<OsdId> peers, CancellationToken cancellationToken)
    {
        bool[] isReached = await Task.WhenAll(peers.Select(peer => ProbePeerAsync(map, peer, cancellationToken)));
        cancellationToken.ThrowIfCancellationRequested();
        return [.. peers.Where((_, index) => isReached[index])];
    }

    private async Task<bool> ProbePeerAsync(OsdMap map, OsdId peer, CancellationToken cancellationToken)
    {
        foreach ((_, HostPort address) in addressSelector.GetHeartbeatAddresses(map.GetOsd(peer)!))
        {
            bool isReached = await ProbeAddressAsync(map.Epoch, peer, address, cancellationToken);
            if (!isReached)
            {
                return false;
            }
        }

        return true;
    }

    private async Task<bool> ProbeAddressAsync(
        Epoch epoch,
        OsdId peer,
        HostPort address,
        CancellationToken cancellationToken
    )
    {
        var reply = new ReplyHandler();
        DataConnection? connection = null;
        try
        {
            using var timeout = new CancellationTokenSource(DialBackProber.ConnectTimeout, connector.Time);
            connection = await connector.ConnectAsync(address, EntityName.Osd(peer.Value), reply, timeout.Token);
            connection.Send(new PingFrame(whoami, epoch, stamp: 0, dialBack: true));
            return await reply.IsReachable.WaitAsync(ReplyTimeout, connector.Time, cancellationToken);
        }
        catch (Exception e) when (e is IOException or TimeoutException or OperationCanceledException)
        {
            return false;
        }
        finally
        {
            connection?.Close();
        }
    }

    /// <summary>Receives the result of the peer's attempt to connect back.</summary>
    private sealed class ReplyHandler : IFrameHandler
    {
        private readonly TaskCompletionSource<bool> _result = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task<bool> IsReachable => _result.Task;

        void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
        {
            payload.Dispose();
            if (frame is PingReplyFrame reply)
            {
                _result.TrySetResult(reply.Reach == DialBackResult.Reachable);
            }
        }

        void IFrameHandler.OnClosed(DataConnection connection, Exception? reason) => _result.TrySetResult(false);
    }
}
