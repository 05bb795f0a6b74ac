using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Buffers;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Messages;

/// <summary>
/// Accepts a message if it belongs to the current interval, and passes it to the part of the PG that handles it.
/// </summary>
internal sealed class MessageRouter(PgCore pg)
{
    /// <summary>
    /// The maximum number of messages that wait for their interval to begin locally. Peers resend those that are
    /// dropped.
    /// </summary>
    private const int MaxWaiting = 4096;

    private readonly Queue<WaitingMessage> _waiting = [];

    /// <summary>Passes a message from a peer to its handler, queues it for later, or drops it if it is stale.</summary>
    /// <param name="canAct">
    /// False if the interval has not begun locally. The message then waits for <see cref="OnActMap"/>.
    /// </param>
    public void OnMessage(PeerId from, PgMessage message, bool canAct)
    {
        Invariant.Require(
            message.Epoch <= pg.Map.Epoch,
            $"pg {pg.Id} must not receive a message from an epoch newer than its map"
        );

        if (!canAct)
        {
            // If the queue is full, the message is dropped, and the peer resends it.
            if (_waiting.Count < MaxWaiting)
            {
                _waiting.Enqueue(new WaitingMessage(from, Owned.Copy(message)));
            }

            return;
        }

        bool isCurrent = message.Epoch >= pg.Interval.Since && IsFromCurrentIncarnation(from, message);
        if (!isCurrent)
        {
            return;
        }

        // The pool's backend sees the message first. It may handle the message itself, or route it later.
        bool isIntercepted = pg.Backend.TryIntercept(from, message);
        if (!isIntercepted)
        {
            Route(from, message);
        }
    }

    /// <summary>Delivers the queued messages, in the order of their arrival.</summary>
    public void OnActMap()
    {
        int count = _waiting.Count;
        for (int i = 0; i < count; i++)
        {
            WaitingMessage waiting = _waiting.Dequeue();
            OnMessage(waiting.From, waiting.Message.Value, canAct: true);
        }
    }

    /// <summary>Whether the sender is still up and has not restarted since it sent the message.</summary>
    public bool IsFromCurrentIncarnation(PeerId from, PgMessage message) =>
        pg.Map.GetOsd(from.Osd) is { Up: true } sender && sender.UpFrom <= message.Epoch;

    /// <summary>Passes a message of the current interval to the part of the PG that handles its type.</summary>
    public void Route(PeerId from, PgMessage message)
    {
        switch (message)
        {
            case RepOp repOp:
                pg.ReplicaWrites.OnRepOp(from, repOp);
                break;
            case RepOpReply reply:
                pg.WriteReplicator.OnReply(from, reply);
                break;
            case LeaseRequest request:
                pg.Lease.OnRequest(from, request);
                break;
            case LeaseAck ack:
                pg.Lease.OnAck(from, ack);
                break;
            case PgQuery query:
                pg.State.OnQuery(from, query);
                break;
            case PgNotify notify when pg.CopySearch.TryRecordAbsent(from, notify):
                pg.State.OnCopyAbsent();
                break;
            case PgNotify notify when pg.IsPrimary:
                pg.State.OnNotify(from, notify);
                break;
            case PgLogReply log when pg.IsPrimary:
                pg.State.OnLogReply(from, log);
                break;
            case PgActivate activate:
                RecordPrimaryProtocolVersion(from, activate);
                pg.State.OnActivate(from, activate);
                break;
            case PgActivateAck ack when pg.IsPrimary:
                RecordPeerProtocolVersion(from, ack);
                pg.State.OnActivateAck(from, ack);
                break;
            case PgHistoryUpdate history:
                pg.State.OnHistoryUpdate(from, history);
                break;
            case PgRemove remove:
                pg.State.OnRemove(from, remove);
                break;
            case PgNotify or PgLogReply or PgActivateAck:
                // These messages are for the primary, and this OSD is no longer the primary.
                break;
            default:
                RouteRecovery(from, message);
                break;
        }
    }

    private void RecordPrimaryProtocolVersion(PeerId from, PgActivate activate)
    {
        if (from == pg.Interval.Primary)
        {
            pg.PrimaryProtocolVersion = pg.NegotiateProtocolVersion(activate);
        }
    }

    private void RecordPeerProtocolVersion(PeerId from, PgActivateAck ack)
    {
        if (pg.Peers.TryGet(from, out Peer? peer))
        {
            peer.ProtocolVersion = pg.NegotiateProtocolVersion(ack);
        }
    }

    /// <summary>Routes the messages of recovery, backfill, reservations and scrubs.</summary>
    private void RouteRecovery(PeerId from, PgMessage message)
    {
        switch (message)
        {
            case Push push when pg.IsPrimary:
                pg.Recovery.OnPush(from, push);
                break;
            case Push push:
                pg.PushReceiver.OnPush(from, push);
                break;
            case PushCancel cancel:
                pg.PushReceiver.OnPushCancel(from, cancel);
                break;
            case PushReply reply:
                pg.Recovery.OnPushReply(from, reply);
                break;
            case Pull pull:
                pg.Recovery.OnPull(from, pull);
                break;
            case PullRefused refused:
                pg.Recovery.OnPullRefused(from, refused);
                break;
            case BackfillScan scan:
                pg.BackfillReceiver.OnScan(from, scan);
                break;
            case BackfillRemove remove:
                pg.BackfillReceiver.OnRemove(from, remove);
                break;
            case BackfillProgress progress:
                pg.BackfillReceiver.OnProgress(from, progress);
                break;
            case BackfillDigest digest:
                pg.Backfills.FindTask(from)?.OnDigest(digest);
                break;
            case BackfillRemoveReply reply:
                pg.Backfills.FindTask(from)?.OnRemoveReply(reply);
                break;
            case BackfillProgressReply reply:
                pg.Backfills.FindTask(from)?.OnProgressReply(reply);
                break;
            case ReserveRequest request:
                pg.RemoteReservation.OnRequest(from, request);
                break;
            case ReserveGrant:
                pg.RecoveryCoordinator.OnRemoteGranted(from);
                break;
            case ReserveReject:
                pg.RecoveryCoordinator.OnRemoteRejected();
                break;
            case ReserveRelease when pg.IsPrimary:
                pg.RecoveryCoordinator.OnRemoteRevoked();
                break;
            case ReserveRelease:
                pg.RemoteReservation.OnRelease(from);
                break;
            default:
                pg.Scrub.OnMessage(from, message);
                break;
        }
    }

    private readonly record struct WaitingMessage(PeerId From, Owned<PgMessage> Message);
}
