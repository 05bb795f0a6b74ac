using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// Instructs every replica to adopt the log and go active, and advances once the log is durable on all of them and on
/// the primary.
/// </summary>
internal sealed class Activating(PgCore pg, PriorSet prior, ActingChoice choice) : PrimaryPeeringState(pg, prior)
{
    private bool _isDurable;
    private bool _isBinding;
    private Epoch _started;

    public override IEnumerable<PeerId> BlockedBy => GetPendingPeers();

    public override void Enter()
    {
        _started = Pg.Map.Epoch;
        _isBinding = Pg.Backend.IsActivationBinding;
        var (epoch, interval) = _isBinding ? (_started, Pg.Interval.Since) : choice.Started;
        Pg.SetLastEpochStarted(epoch, interval);
        Pg.Save(new StoreTransaction(), () =>
        {
            _isDurable = true;
            if (Pg.State == this)
            {
                AdvanceIfAllActive();
            }
        });
        SendRequests();
    }

    public override void OnActivateAck(PeerId from, PgActivateAck message)
    {
        if (message.Started == _started && Pg.Replicas.Contains(from))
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

    private void Activate(Peer peer)
    {
        peer.BeginActivation();
        LogSegment log =
            peer.RestartsBackfill ? Pg.Log.GetSegmentAfter(Pg.Log.Tail)
            : peer.Common == Pg.Log.Head ? new LogSegment(Pg.Log.Head, Pg.Log.Head, [], [])
            : Pg.Log.GetSegmentAfter(peer.Common);
        Pg.Send(
            peer.Id,
            new PgActivate(
                Pg.BuildInfo(),
                Pg.PastIntervals,
                log,
                peer.RestartsBackfill,
                Pg.Lease.GetUnexpiredBounds(),
                _started
            )
            {
                Pg = Pg.Id,
                Epoch = Pg.Map.Epoch,
            }
        );
    }

    private IEnumerable<PeerId> GetPendingPeers() => Pg.Replicas.Where(o => Pg.Peers[o].State != PeerState.Active);

    private void AdvanceIfAllActive()
    {
        if (!_isDurable || GetPendingPeers().Any() || (_isBinding && !Pg.Backend.TryCommit(Pg.Log.Head)))
        {
            return;
        }

        foreach (PeerId osd in Pg.Replicas)
        {
            Pg.Peers[osd].OnAllActivated(Pg.Log.Head, Pg.LastEpochStarted, Pg.LastIntervalStarted);
        }

        Invariant.Require(Pg.HasUpThru, $"pg {Pg.Id} must not go active before up_thru reaches {Pg.Interval.Since}");
        if (_isBinding)
        {
            Pg.OnAllActivated(_started);
        }

        Pg.TransitionTo(new Active(Pg));
    }
}
