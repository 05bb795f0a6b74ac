using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Peering;

/// <summary>
/// Determines the missing set of each acting replica and each partly backfilled one, relative to the authoritative log.
/// </summary>
internal sealed class GetMissing(PgCore pg, PriorSet prior, ActingChoice choice) : PrimaryPeeringState(pg, prior)
{
    /// <summary>
    /// Finds out which objects each replica lacks (its missing set). A replica is queried only if that does not follow
    /// from what it has already sent.
    /// </summary>
    public override void Enter()
    {
        Pg.SetBackfillTargets(choice.Backfill);
        foreach (PeerId osd in Pg.Replicas)
        {
            // The OSD with the authoritative log has already sent its missing set with that log.
            Peer peer = Pg.GetOrAddPeer(osd);
            if (IsMissingSetUnknown(peer))
            {
                InferMissingSetIfPossible(peer);
            }
        }

        // The replicas whose missing set is still unknown are queried.
        SendRequests();
        AdvanceIfAllMissingKnown();
    }

    public override void OnLogReply(PeerId from, PgLogReply message)
    {
        if (!Pg.Replicas.Contains(from) || !IsMissingSetUnknown(Pg.Peers[from]))
        {
            return;
        }

        if (!message.Info.IsContiguousWith(Pg.Log.Tail))
        {
            // The peer has lost its copy since it sent its info. Choose again without it.
            Pg.Peers.Remove(from);
            Pg.TransitionTo(new GetInfo(Pg));
            return;
        }

        if (message.Log.Tail > Pg.Log.Head)
        {
            // This answers a query from before our log was shortened. The current query reaches further back.
            return;
        }

        Pg.ComputePeerMissing(Pg.Peers[from], message);
        AdvanceIfAllMissingKnown();
    }

    protected override void SendPendingRequests()
    {
        foreach (PeerId osd in GetPendingPeers())
        {
            Pg.QueryMissing(Pg.Peers[osd]);
        }
    }

    private static bool IsMissingSetUnknown(Peer peer) => peer.State == PeerState.InfoReceived;

    /// <summary>
    /// Sets an empty missing set if the peer is up to date, or if backfill will compare all of its objects anyway.
    /// </summary>
    private void InferMissingSetIfPossible(Peer peer)
    {
        if (MustRestartBackfill(peer))
        {
            peer.RestartBackfill();
        }
        else if (IsUpToDate(peer))
        {
            peer.SetMissing(peer.Info, new MissingSet(), common: Pg.Log.Head);
        }
    }

    private bool MustRestartBackfill(Peer peer)
    {
        bool canRecoverFromLog = choice.IsRollback
            ? RollbackChoice.CanRecoverFromLog(Pg, peer, choice.Started.Epoch)
            : Pg.CanRecoverFromLog(peer);
        if (!canRecoverFromLog)
        {
            return true;
        }

        // An empty shard that adopted the log would look current to the next peering, and displace its complete
        // predecessor.
        bool isEmptyShard = peer.Id.Shard.IsValid && peer.Info.IsEmpty;
        return isEmptyShard && choice.Backfill.Contains(peer.Id);
    }

    /// <summary>
    /// Whether the peer's info shows that it has our log and no missing objects, so that it needs no query.
    /// </summary>
    private bool IsUpToDate(Peer peer) => peer.Info.LastUpdate == Pg.Log.Head && peer.Info.LastComplete == Pg.Log.Head;

    private IEnumerable<PeerId> GetPendingPeers() => Pg.Replicas.Where(o => IsMissingSetUnknown(Pg.Peers[o]));

    private void AdvanceIfAllMissingKnown()
    {
        if (GetPendingPeers().Any())
        {
            return;
        }

        if (Pg.Backend.FindUnsafeWrites(choice) is UnsafeWrites unsafeWrites)
        {
            DiscardOrWait(unsafeWrites);
        }
        else if (Pg.HasUpThru)
        {
            Pg.TransitionTo(new Activating(Pg, Prior, choice));
        }
        else
        {
            Pg.TransitionTo(new WaitUpThru(Pg, Prior, choice));
        }
    }

    /// <summary>Discards writes that must not be applied. If that may be a loss, it waits for an administrator.</summary>
    private void DiscardOrWait(UnsafeWrites writes)
    {
        if (writes.MayBeAcknowledged && !LossDetector.MayRollBack(Pg, Pg.ListCopies()))
        {
            Pg.TransitionTo(new Incomplete(Pg, Prior, LossKind.RecentWrites, hasUnsafeWrites: true));
            return;
        }

        // The replicas' missing sets were computed against the longer log.
        Pg.DiscardWritesAfter(writes.After);
        Pg.Peers.ResetMissingSets();
        Pg.TransitionTo(new GetMissing(Pg, Prior, choice));
    }
}
