using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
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
    private const ulong NanosecondsPerMs = 1_000_000;

    private long _lastConnectionId;

    /// <summary>
    /// Handles a frame. Every case either disposes of the payload or passes it to a method that takes ownership of it.
    /// </summary>
    public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        switch (frame)
        {
            case OsdOpFrame request when IsSentBy(connection, AuthorizationTable.OperationFrames):
                DispatchOp(connection, request.Op, payload);
                break;

            case DiscardedOpFrame request when IsSentBy(connection, AuthorizationTable.OperationFrames):
                RejectDiscardedOp(connection, request, payload);
                break;

            case PgMessageFrame message
                when IsSentBy(connection, AuthorizationTable.PgMessageFrames) && IsPeerOsd(connection, message.From):
                AssignToShardLoop(connection);
                DispatchPgMessage(connection, message, payload);
                break;

            case PingFrame ping when IsSentBy(connection, AuthorizationTable.NoticeFrames):
                AnswerPing(connection, ping, payload);
                break;

            case MapNoticeFrame notice when IsSentBy(connection, AuthorizationTable.NoticeFrames):
                RequestMapIfNewer(notice.Epoch);
                payload.Dispose();
                break;

            default:
                string problem =
                    $"unexpected {frame.GetType().Name} from {connection.Peer}: not allowed for this type of peer";
                connection.Close(new FrameFormatException(problem));
                payload.Dispose();
                break;
        }
    }

    public void OnClosed(DataConnection connection, Exception? reason)
    {
        // Requests from a disconnected client are still executed, but their replies are dropped.
    }

    private void DispatchOp(DataConnection connection, OsdOp op, PooledBuffer payload)
    {
        if (IsFutureEpoch(op.RequiredEpoch) && clients.Get(connection.Credential).HasNoAccess(maps.Newest))
        {
            // A client without any access must not hold buffer space while its request waits for a map that may never
            // arrive.
            requestMap(op.RequiredEpoch);
            connection.Reject(new OpRejectedFrame(op.Id, op.MapEpoch, maps.Newest.Epoch), payload);
            return;
        }

        AssignToShardLoop(connection);

        Shard shard = shards.GetShard(op.Pg);
        var request = new ClientRequest(op, connection, payload, clock.MonotonicUs);
        shard.Post(new ClientRequestWorkItem(request));
    }

    /// <summary>
    /// Answers a request whose payload the connection has discarded, because it is too large or its client has no
    /// access.
    /// </summary>
    private void RejectDiscardedOp(DataConnection connection, DiscardedOpFrame request, PooledBuffer payload)
    {
        if (IsFutureEpoch(request.MapEpoch))
        {
            // A newer map, which the client already has, may allow the request. The client must therefore retry
            // until this OSD also has that map.
            requestMap(request.MapEpoch);
            connection.Reject(new OpRejectedFrame(request.Id, request.MapEpoch, maps.Newest.Epoch), payload);
            return;
        }

        OsdOpReply reply = CreateErrorReply(connection.Credential, request);
        connection.Reject(new OsdOpReplyFrame(reply), payload);
    }

    /// <summary>
    /// Creates the reply that explains why a request was discarded: it is too large, its client is blocklisted, or its
    /// client has no access.
    /// </summary>
    private OsdOpReply CreateErrorReply(Credential client, DiscardedOpFrame request)
    {
        const int MaxBytes = ObjectLimits.MaxOperationBytes;
        bool isBlocklisted = !maps.IsEmpty && clients.Get(client).IsBlocklisted(maps.Newest, request.Id.Client);

        if (request.PayloadLength > MaxBytes)
        {
            return Error(
                OpStatus.TooLarge,
                $"the operation payload of {request.PayloadLength} bytes exceeds the limit of {MaxBytes} bytes"
            );
        }

        if (isBlocklisted)
        {
            return Error(OpStatus.Blocklisted, $"{client.Name} is blocklisted");
        }

        OsdMap? map = maps.IsEmpty ? null : maps.Newest;
        string reason = client.GetRevocationReason(map) ?? $"{client.Name} has no OSD capabilities";
        return Error(OpStatus.PermissionDenied, reason);

        OsdOpReply Error(OpStatus status, string message) =>
            new(request.Id, status, Version: default, Results: [], message);
    }

    /// <summary>
    /// Decodes a message from another OSD, and posts it to the shard of its PG. This method takes ownership of the
    /// payload. A malformed message closes the connection.
    /// </summary>
    private void DispatchPgMessage(DataConnection connection, PgMessageFrame frame, PooledBuffer payload)
    {
        try
        {
            ReadOnlyMemory<byte> bulkData = frame.Data.Count > 0 ? frame.Data[0] : default;
            PgMessage message = PgMessageCodec.Decode(frame.Body.Span, bulkData);

            // Only bulk data still points into the payload. The shard gets it even without any, so that the message
            // counts toward its sender's budget while it is queued.
            Shard shard = shards.GetShard(frame.Pg);
            var peerConnection = (PeerConnection)connection.Tag!; // AssignToShardLoop has set the tag.
            var work = new PeerMessageWorkItem(frame.From, message, bulkData, payload, peerConnection)
            {
                Span = ShardTracer.StartReplicaSpan(frame.Trace),
            };
            shard.Post(work);
        }
        catch (FormatException e)
        {
            payload.Dispose();
            logger.MalformedMessage(connection.Peer.ToString(), e.Message);
            connection.Close(e);
        }
    }

    private void AnswerPing(DataConnection connection, PingFrame ping, PooledBuffer payload)
    {
        if (ping.DialBack && IsPeerOsd(connection, ping.From))
        {
            _ = ProbeAndReplyAsync(connection, ping, payload);
            return;
        }

        connection.Send(CreatePingReply(ping, DialBackResult.NotTried), payload);
        RequestMapIfNewer(ping.Epoch);
    }

    private async Task ProbeAndReplyAsync(DataConnection connection, PingFrame ping, PooledBuffer payload)
    {
        DialBackResult result = await dialBackProber.ProbeAsync(ping.From);
        connection.Send(CreatePingReply(ping, result), payload);
    }

    private PingReplyFrame CreatePingReply(PingFrame ping, DialBackResult result) =>
        new(whoami, maps.Newest.Epoch, ping.Stamp, (ulong)clock.MonotonicMs * NanosecondsPerMs, result);

    /// <summary>
    /// Moves a connection to a shard's loop when its first operation arrives. Heartbeat connections do not move,
    /// because a shard that is blocked on its disk must not make the OSD appear dead.
    /// </summary>
    private void AssignToShardLoop(DataConnection connection)
    {
        if (connection.Tag is null)
        {
            connection.Tag = CreatePeerConnection(connection);
            connection.MoveToEventLoop(shards.GetNextLoop());
        }
    }

    // This is a separate method so that its closure is allocated once for each connection, and not for each frame.
    private PeerConnection CreatePeerConnection(DataConnection connection)
    {
        long id = Interlocked.Increment(ref _lastConnectionId);
        return new PeerConnection(id, () => connection.Close());
    }

    /// <summary>Whether the connection's peer is of a kind that can send a frame.</summary>
    private static bool IsSentBy(DataConnection connection, Right senders)
    {
        Right peer = connection.Peer.Type switch
        {
            EntityType.Client => Right.Client,
            EntityType.Osd => Right.Osd,
            EntityType.Monitor => Right.Monitor,
            _ => Right.None,
        };
        return (senders & peer) != Right.None;
    }

    /// <summary>Whether the connection is authenticated as the OSD that a frame claims to come from.</summary>
    private static bool IsPeerOsd(DataConnection connection, OsdId from) =>
        connection.Peer.IsOsd && connection.Peer.Id == from.Value.ToString(CultureInfo.InvariantCulture);

    private bool IsFutureEpoch(Epoch epoch) => !maps.IsEmpty && epoch > maps.Newest.Epoch;

    private void RequestMapIfNewer(Epoch epoch)
    {
        if (epoch > maps.Newest.Epoch)
        {
            requestMap(epoch);
        }
    }
}
