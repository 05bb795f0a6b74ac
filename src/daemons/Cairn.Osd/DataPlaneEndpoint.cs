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
using Reach = Cairn.Messaging.Wire.Reach;

namespace Cairn.Osd;

/// <summary>Receives the frames of clients and other OSDs, and gives each to the shard that has its PG.</summary>
internal sealed class DataPlaneEndpoint(
    OsdId whoami,
    ShardSet shards,
    RecentMaps maps,
    ClientDirectory clients,
    OsdClock clock,
    DialBack dialBack,
    Action<Epoch> wantMap,
    ILogger logger) : IFrameHandler
{
    private long _settled;

    public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        switch (frame)
        {
            case OsdOpFrame { Op: var op } when IsAhead(op.NeededEpoch) && clients.Of(connection.Credential).MayNothing(maps.Newest):
                // It must not hold room while it waits for a map that may never come.
                wantMap(op.NeededEpoch);
                connection.TurnDown(new OpRejectedFrame(op.Id, op.MapEpoch, maps.Newest.Epoch), payload);
                return;
            case OsdOpFrame { Op: var op }:
                Settle(connection);
                shards.Of(op.Pg).Post(new ClientWork(new ClientRequest(op, connection, payload, clock.MonotonicUs)));
                return;
            case PassedOverFrame request when IsAhead(request.MapEpoch):
                // A newer map, which the client has already, may allow it. So the client has to ask again until this OSD has that map, too.
                wantMap(request.MapEpoch);
                connection.TurnDown(new OpRejectedFrame(request.Id, request.MapEpoch, maps.Newest.Epoch), payload);
                return;
            case PassedOverFrame request:
                connection.TurnDown(new OsdOpReplyFrame(Refuse(connection.Credential, request)), payload);
                return;
            case PgMessageFrame message when IsFrom(connection, message.From):
                Settle(connection);
                Deliver(connection, message, payload);
                return;
            case PingFrame { DialBack: true } ping when IsFrom(connection, ping.From):
                _ = DialBackAsync(connection, ping);
                break;
            case PingFrame ping:
                connection.Send(ReplyTo(ping, Reach.NotTried), payload);
                WantIfNewer(ping.Epoch);
                return;
            case MapNoticeFrame notice:
                WantIfNewer(notice.Epoch);
                break;
            default:
                connection.Close(
                    new FrameFormatException($"{connection.Peer} sent a {frame.GetType().Name}, which an OSD does not take from it"));
                break;
        }

        payload.Dispose();
    }

    public void OnClosed(DataConnection connection, Exception? reason)
    {
        // The requests of a client that has disconnected are carried out all the same. Their answers are dropped.
    }

    private OsdOpReply Refuse(Credential client, PassedOverFrame request)
    {
        const int Max = ObjectLimits.OperationBytesMax;
        bool isBanned = !maps.IsEmpty && clients.Of(client).IsBanned(maps.Newest, request.Id.Client);
        (OpStatus status, string message) =
            request.PayloadLength > Max
                ? (OpStatus.TooLarge, $"the operation carries {request.PayloadLength} bytes, at most {Max} are allowed")
            : isBanned ? (OpStatus.Blocklisted, $"{client.Name} is on the blocklist")
            : (OpStatus.PermissionDenied,
                client.RevocationIn(maps.IsEmpty ? null : maps.Newest) ?? $"{client.Name} has no capability for OSDs");
        return new OsdOpReply(request.Id, status, default, [], message);
    }

    private async Task DialBackAsync(DataConnection connection, PingFrame ping) =>
        connection.Send(ReplyTo(ping, await dialBack.TryAsync(ping.From)));

    private PingReplyFrame ReplyTo(PingFrame ping, Reach reach) =>
        new(whoami, maps.Newest.Epoch, ping.Stamp, (ulong)clock.MonotonicMs * 1_000_000, reach);

    private bool IsAhead(Epoch epoch) => !maps.IsEmpty && epoch > maps.Newest.Epoch;

    // A connection moves to the loop of a shard with its first operation. Connections for heartbeats stay: a shard that waits for its disk
    // must not silence the OSD.
    private void Settle(DataConnection connection)
    {
        if (connection.Tag is null)
        {
            connection.Tag = new PeerConnection(Interlocked.Increment(ref _settled), () => connection.Close());
            connection.MoveTo(shards.NextLoop());
        }
    }

    private static bool IsFrom(DataConnection connection, OsdId from) =>
        connection.Peer.IsOsd && connection.Peer.Id == from.Value.ToString(CultureInfo.InvariantCulture);

    private void Deliver(DataConnection connection, PgMessageFrame frame, PooledBuffer payload)
    {
        try
        {
            ReadOnlyMemory<byte> data = frame.Data.Count > 0 ? frame.Data[0] : default;
            PgMessage message = PgMessageCodec.Decode(frame.Body.Span, data, frame.Details.Span);
            // Without large data, a decoded message no longer needs the payload.
            IDisposable owner = payload;
            if (data.IsEmpty)
            {
                payload.Dispose();
                owner = PooledBuffer.Empty;
            }

            shards.Of(frame.Pg).Post(new MessageWork(frame.From, message, data, owner, (PeerConnection)connection.Tag!)
            {
                Span = OsdSpans.BeginReplica(frame.Trace),
            });
        }
        catch (FormatException e)
        {
            payload.Dispose();
            logger.MalformedMessage(connection.Peer.ToString(), e.Message);
            connection.Close(e);
        }
    }

    private void WantIfNewer(Epoch epoch)
    {
        if (epoch > maps.Newest.Epoch)
        {
            wantMap(epoch);
        }
    }
}
