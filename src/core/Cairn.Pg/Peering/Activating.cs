using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// Instructs every replica to adopt the log and go active, and advances once the log is durable on all of them and on
/// the primary.
/// </summary>
/// <remarks>
/// Each copy stores the activation in its own info first. The shared history records it only after all copies have done
/// so. After a crash in between, the next peering therefore still considers the earlier intervals.
/// </remarks>
internal sealed class Activating(PgCore pg, PriorSet prior, ActingChoice choice) : PrimaryPeeringState(pg, prior)
{
    /// <summary>Whether the activation is durable on the primary.</summary>
    private bool _isDurable;

    /// <summary>
    /// Whether later peering must build on this activation's log. With fewer than min_size members, it may be free to
    /// choose another (see <c>PoolBackend.IsActivationBinding</c>).
    /// </summary>
    private bool _isBinding;

    /// <summary>The epoch of this activation. The replicas repeat it in their acknowledgements.</summary>
    private Epoch _activationEpoch;

    public override IEnumerable<PeerId> BlockedBy => GetPendingPeers();

    public override void Enter()
    {
        _activationEpoch = Pg.Map.Epoch;
        _isBinding = Pg.Backend.IsActivationBinding;
        if (_isBinding)
        {
            Pg.SetLastEpochStarted(_activationEpoch, Pg.Interval.Since);
        }
        else
        {
            Pg.SetLastEpochStarted(choice.Started.Epoch, choice.Started.Interval);
        }

        Pg.Save(new StoreTransaction(), OnDurable);
        SendRequests();
    }

    public override void OnActivateAck(PeerId from, PgActivateAck message)
    {
        if (message.Started == _activationEpoch && Pg.Replicas.Contains(from))
        {
            Pg.Peers[from].MarkActive(Pg.Log.Head);
            AdvanceIfAllActive();
        }
    }

    public override void OnTick()
    {
        base.OnTick();
        AdvanceIfAllActive();
    }

    public override void OnNotify(PeerId from, PgNotify message)
    {
        // It is too late to choose another authoritative log, and unnecessary: every OSD that may have newer writes has
        // replied.
        if (!Pg.Replicas.Contains(from))
        {
            Pg.ProcessNotify(from, message);
        }
    }

    protected override bool IsInfoStale(PeerId osd) => Pg.Replicas.Contains(osd) && !Pg.Peers.Contains(osd);

    /// <summary>
    /// The activation may already have changed the replicas, so they must be queried and activated again.
    /// </summary>
    protected override void RestartPeering()
    {
        foreach (PeerId osd in Pg.Replicas)
        {
            Pg.Peers.Remove(osd);
        }

        base.RestartPeering();
    }

    protected override void SendPendingRequests()
    {
        foreach (PeerId osd in GetPendingPeers())
        {
            Activate(Pg.Peers[osd]);
        }
    }

    private void OnDurable()
    {
        _isDurable = true;

        // Peering may have restarted while the transaction was in flight.
        if (Pg.State == this)
        {
            AdvanceIfAllActive();
        }
    }

    private void Activate(Peer peer)
    {
        peer.BeginActivation();

        LogSegment log = GetLogToSend(peer);
        PgInfo info = Pg.BuildInfo();
        var leases = Pg.Lease.GetUnexpiredBounds();
        var message = new PgActivate(info, Pg.PastIntervals, log, peer.RestartsBackfill, leases, _activationEpoch)
        {
            Pg = Pg.Id,
            Epoch = Pg.Map.Epoch,
        };
        Pg.Send(peer.Id, message);
    }

    /// <summary>
    /// Returns the part of our log that the peer lacks. A peer that restarts backfill gets all of it.
    /// </summary>
    private LogSegment GetLogToSend(Peer peer)
    {
        if (peer.RestartsBackfill)
        {
            return Pg.Log.GetSegmentAfter(Pg.Log.Tail);
        }

        if (peer.Common == Pg.Log.Head)
        {
            return new LogSegment(Tail: Pg.Log.Head, Head: Pg.Log.Head, Entries: [], Dups: []);
        }

        return Pg.Log.GetSegmentAfter(peer.Common);
    }

    private IEnumerable<PeerId> GetPendingPeers() => Pg.Replicas.Where(o => Pg.Peers[o].State != PeerState.Active);

    /// <summary>
    /// Goes to <see cref="Active"/> once the activation is durable on the primary and on every replica. If it is
    /// binding, which means that later peering must build on its log, the logged writes are committed first.
    /// </summary>
    private void AdvanceIfAllActive()
    {
        if (!_isDurable || GetPendingPeers().Any())
        {
            return;
        }

        if (_isBinding)
        {
            bool areWritesVisible = Pg.Backend.TryCommit(Pg.Log.Head);
            if (!areWritesVisible)
            {
                // The backend has requested a tick, which calls this method again.
                return;
            }
        }

        RecordActivation();
        Pg.TransitionTo(new Active(Pg));
    }

    /// <summary>Records the activation in the primary's view of each replica, and in the PG's history.</summary>
    private void RecordActivation()
    {
        foreach (PeerId osd in Pg.Replicas)
        {
            Pg.Peers[osd].OnAllActivated(Pg.Log.Head, Pg.LastEpochStarted, Pg.LastIntervalStarted);
        }

        // The map must show that this primary was alive in this interval (up_thru), or later peering would ignore it.
        Invariant.Require(Pg.HasUpThru, $"pg {Pg.Id} must not go active before up_thru reaches {Pg.Interval.Since}");
        if (_isBinding)
        {
            // From now on, peering can ignore the earlier intervals.
            Pg.OnAllActivated(_activationEpoch);
        }
    }
}
