using System.Globalization;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Heartbeats;
using Cairn.Osd.Maps;
using Cairn.Osd.Shards;
using Cairn.Osd.Tracing;
using Cairn.Pg.Messages;
using Cairn.Security;
using Microsoft.Extensions.Logging;
using DialBackResult = Cairn.Messaging.Wire.DialBackResult;

namespace Cairn.Osd;

/// <summary>Receives frames from clients and other OSDs, and dispatches each to the shard that owns its PG.</summary>
internal sealed class DataPlaneEndpoint(
    OsdId whoami,
    ShardSet shards,
    SharedMapCache maps,
    ClientCapsCache clients,
    OsdClock clock,
    DialBackProber dialBackProber,
    Action<Epoch> requestMap,
    ILogger logger
) : IFrameHandler
{
    private long _lastConnectionId;

    public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        switch (frame)
        {
            case OsdOpFrame { Op: var op }
                when IsFutureEpoch(op.RequiredEpoch) && clients.Get(connection.Credential).HasNoAccess(maps.Newest):
                // The request must not hold buffer space while it waits for a map that may never arrive.
                requestMap(op.RequiredEpoch);
                connection.Reject(new OpRejectedFrame(op.Id, op.MapEpoch, maps.Newest.Epoch), payload);
                return;
            case OsdOpFrame { Op: var op }:
                AssignToShardLoop(connection);
                shards
                    .GetShard(op.Pg)
                    .Post(new ClientRequestWorkItem(new ClientRequest(op, connection, payload, clock.MonotonicUs)));
                return;
            case DiscardedOpFrame request when IsFutureEpoch(request.MapEpoch):
                // A newer map, which the client already has, may allow the request. The client must therefore retry
                // until this OSD also has that map.
                requestMap(request.MapEpoch);
                connection.Reject(new OpRejectedFrame(request.Id, request.MapEpoch, maps.Newest.Epoch), payload);
                return;
            case DiscardedOpFrame request:
                connection.Reject(new OsdOpReplyFrame(CreateErrorReply(connection.Credential, request)), payload);
                return;
            case PgMessageFrame message when IsPeerOsd(connection, message.From):
                AssignToShardLoop(connection);
                DispatchPgMessage(connection, message, payload);
                return;
            case PingFrame { DialBack: true } ping when IsPeerOsd(connection, ping.From):
                _ = ProbeAndReplyAsync(connection, ping);
                break;
            case PingFrame ping:
                connection.Send(CreatePingReply(ping, DialBackResult.NotTried), payload);
                RequestMapIfNewer(ping.Epoch);
                return;
            case MapNoticeFrame notice:
                RequestMapIfNewer(notice.Epoch);
                break;
            default:
                connection.Close(
                    new FrameFormatException(
                        $"unexpected {frame.GetType().Name} from {connection.Peer}: not allowed for this type of peer"
                    )
                );
                break;
        }

        payload.Dispose();
    }

    public void OnClosed(DataConnection connection, Exception? reason)
    {
        // Requests from a disconnected client are still executed, but their replies are dropped.
    }

    private OsdOpReply CreateErrorReply(Credential client, DiscardedOpFrame request)
    {
        const int Max = ObjectLimits.MaxOperationBytes;
        bool isBlocklisted = !maps.IsEmpty && clients.Get(client).IsBlocklisted(maps.Newest, request.Id.Client);
        (OpStatus status, string message) =
            request.PayloadLength > Max
                ? (
                    OpStatus.TooLarge,
                    $"the operation payload of {request.PayloadLength} bytes exceeds the limit of {Max} bytes"
                )
            : isBlocklisted ? (OpStatus.Blocklisted, $"{client.Name} is blocklisted")
            : (
                OpStatus.PermissionDenied,
                client.GetRevocationReason(maps.IsEmpty ? null : maps.Newest)
                    ?? $"{client.Name} has no OSD capabilities"
            );
        return new OsdOpReply(request.Id, status, default, [], message);
    }

    private async Task ProbeAndReplyAsync(DataConnection connection, PingFrame ping) =>
        connection.Send(CreatePingReply(ping, await dialBackProber.ProbeAsync(ping.From)));

    private PingReplyFrame CreatePingReply(PingFrame ping, DialBackResult result) =>
        new(whoami, maps.Newest.Epoch, ping.Stamp, (ulong)clock.MonotonicMs * 1_000_000, result);

    private bool IsFutureEpoch(Epoch epoch) => !maps.IsEmpty && epoch > maps.Newest.Epoch;

    // A connection moves to a shard's loop with its first operation. Heartbeat connections do not move, because a shard
    // that is blocked on its disk must not make the OSD appear dead.
    private void AssignToShardLoop(DataConnection connection)
    {
        if (connection.Tag is null)
        {
            connection.Tag = new PeerConnection(Interlocked.Increment(ref _lastConnectionId), () => connection.Close());
            connection.MoveToEventLoop(shards.GetNextLoop());
        }
    }

    private static bool IsPeerOsd(DataConnection connection, OsdId from) =>
        connection.Peer.IsOsd && connection.Peer.Id == from.Value.ToString(CultureInfo.InvariantCulture);

    private void DispatchPgMessage(DataConnection connection, PgMessageFrame frame, PooledBuffer payload)
    {
        try
        {
            ReadOnlyMemory<byte> data = frame.Data.Count > 0 ? frame.Data[0] : default;
            PgMessage message = PgMessageCodec.Decode(frame.Body.Span, data);
            // A decoded message without bulk data no longer needs the payload.
            IDisposable owner = payload;
            if (data.IsEmpty)
            {
                payload.Dispose();
                owner = PooledBuffer.Empty;
            }

            shards
                .GetShard(frame.Pg)
                .Post(
                    new PeerMessageWorkItem(frame.From, message, data, owner, (PeerConnection)connection.Tag!)
                    {
                        Span = ShardTracer.StartReplicaSpan(frame.Trace),
                    }
                );
        }
        catch (FormatException e)
        {
            payload.Dispose();
            logger.MalformedMessage(connection.Peer.ToString(), e.Message);
            connection.Close(e);
        }
    }

    private void RequestMapIfNewer(Epoch epoch)
    {
        if (epoch > maps.Newest.Epoch)
        {
            requestMap(epoch);
        }
    }
}
