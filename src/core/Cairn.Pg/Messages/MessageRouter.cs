using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Messages;

/// <summary>Accepts a message if it belongs to the current interval, and passes it to the part of the PG that handles it.</summary>
internal sealed class MessageRouter(PgCore pg)
{
    /// <summary>At most this many messages wait for their interval to begin here. Peers resend those that are dropped.</summary>
    private const int WaitingMax = 4096;

    private readonly Queue<(OsdId From, PgMessage Message)> _waiting = [];

    public void OnMessage(OsdId from, PgMessage message, bool canAct)
    {
        Invariant.Require(message.Epoch <= pg.Map.Epoch, $"a message for pg {pg.Id} waits outside until its map is here");
        if (!canAct)
        {
            if (_waiting.Count < WaitingMax)
            {
                _waiting.Enqueue((from, message));
            }
        }
        else if (message.Epoch >= pg.Interval.Since && IsOfThisLife(from, message))
        {
            Route(from, message);
        }
    }

    public void OnActMap()
    {
        for (int left = _waiting.Count; left > 0; left--)
        {
            var (from, message) = _waiting.Dequeue();
            OnMessage(from, message, canAct: true);
        }
    }

    /// <summary>Whether the sender is still up and has not restarted since it sent the message.</summary>
    private bool IsOfThisLife(OsdId from, PgMessage message) => pg.Map.Osd(from) is { Up: true } state && state.UpFrom <= message.Epoch;

    private void Route(OsdId from, PgMessage message)
    {
        switch (message)
        {
            case RepOp repOp:
                pg.Replica.OnRepOp(from, repOp);
                break;
            case RepOpReply reply:
                pg.Replication.OnReply(from, reply);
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
            case PgNotify notify when pg.IsPrimary:
                pg.State.OnNotify(from, notify);
                break;
            case PgLogReply log when pg.IsPrimary:
                pg.State.OnLogReply(from, log);
                break;
            case PgActivate activate:
                pg.State.OnActivate(from, activate);
                break;
            case PgActivateAck ack when pg.IsPrimary:
                NoteProgram(from, ack);
                pg.State.OnActivateAck(from, ack);
                break;
            case PgHistoryUpdate history:
                pg.State.OnHistoryUpdate(from, history);
                break;
            case PgRemove remove:
                pg.State.OnRemove(from, remove);
                break;
            case PgNotify or PgLogReply or PgActivateAck:
                break; // These are for the primary, and this copy no longer is.
            default:
                RouteRecovery(from, message);
                break;
        }
    }

    private void NoteProgram(OsdId from, PgActivateAck ack)
    {
        if (pg.Peers.TryGet(from, out Peer? peer))
        {
            peer.Knows = ack.Knows;
        }
    }

    private void RouteRecovery(OsdId from, PgMessage message)
    {
        switch (message)
        {
            case Push push when pg.IsPrimary:
                pg.Recovery.OnPush(from, push);
                break;
            case Push push:
                pg.Receiver.OnPush(from, push);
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
                pg.Backfills.Find(from)?.OnDigest(digest);
                break;
            case BackfillRemoveReply reply:
                pg.Backfills.Find(from)?.OnRemoved(reply);
                break;
            case BackfillProgressReply reply:
                pg.Backfills.Find(from)?.OnProgressReply(reply);
                break;
            case ReserveRequest request:
                pg.RemoteReservation.OnRequest(from, request);
                break;
            case ReserveGrant:
                pg.Progress.OnRemoteGranted(from);
                break;
            case ReserveReject:
                pg.Progress.OnRemoteRejected();
                break;
            case ReserveRelease when pg.IsPrimary:
                pg.Progress.OnRemoteRevoked();
                break;
            case ReserveRelease:
                pg.RemoteReservation.OnRelease(from);
                break;
            default:
                pg.Scrub.OnMessage(from, message);
                break;
        }
    }
}
