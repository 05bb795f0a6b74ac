using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>
/// Orders every replica to adopt the log and go active; goes on when all of them, and this copy, have it on stable media.
/// </summary>
internal sealed class Activating(PgCore pg, PriorSet prior, ActingChoice choice) : PrimaryPeering(pg, prior)
{
    private bool _isDurable;
    private Epoch _started;

    public override IEnumerable<OsdId> BlockedBy => Unactivated();

    public override void Enter()
    {
        _started = Pg.Map.Epoch;

        // Below min_size no client is served, so this does not count as an activation. If it did, this copy would win over one that returns
        // with writes that this copy missed.
        var (epoch, interval) = Pg.HasMinSize ? (_started, Pg.Interval.Since) : choice.Started;
        Pg.MarkStarted(epoch, interval);
        Pg.Save(new StoreTransaction(), () =>
        {
            _isDurable = true;
            if (Pg.State == this)
            {
                GoOnWhenAllAreActive();
            }
        });
        Ask();
    }

    public override void OnActivateAck(OsdId from, PgActivateAck message)
    {
        if (message.Started == _started && Pg.Replicas.Contains(from))
        {
            Pg.Peers[from].Activate(Pg.Log.Head);
            GoOnWhenAllAreActive();
        }
    }

    public override void OnNotify(OsdId from, PgNotify message)
    {
        // It is too late to choose another authority, and there is no need: every OSD that may have newer writes has answered.
        if (!Pg.Replicas.Contains(from))
        {
            Pg.Hear(from, message);
        }
    }

    protected override bool HasForgotten(OsdId osd) => Pg.Replicas.Contains(osd) && !Pg.Peers.Contains(osd);

    /// <summary>The activation may already have changed the replicas, so they must be queried and activated again.</summary>
    protected override void StartOver()
    {
        foreach (OsdId osd in Pg.Replicas)
        {
            Pg.Peers.Forget(osd);
        }

        base.StartOver();
    }

    protected override void AskUnanswered()
    {
        foreach (OsdId osd in Unactivated())
        {
            Activate(Pg.Peers[osd]);
        }
    }

    private void Activate(Peer peer)
    {
        peer.Order();
        LogSegment log = peer.IsFilledAnew ? Pg.Log.After(Pg.Log.Tail)
            : peer.Common == Pg.Log.Head ? new LogSegment(Pg.Log.Head, Pg.Log.Head, [], [])
            : Pg.Log.After(peer.Common);
        Pg.Send(peer.Osd, new PgActivate(Pg.BuildInfo(), Pg.Past, log, peer.IsFilledAnew, Pg.Lease.Bounds(), _started)
        {
            Pg = Pg.Id,
            Epoch = Pg.Map.Epoch,
        });
    }

    private IEnumerable<OsdId> Unactivated() => Pg.Replicas.Where(o => Pg.Peers[o].State != PeerState.Active);

    private void GoOnWhenAllAreActive()
    {
        if (!_isDurable || Unactivated().Any())
        {
            return;
        }

        foreach (OsdId osd in Pg.Replicas)
        {
            Pg.Peers[osd].Start(Pg.Log.Head, Pg.LastEpochStarted, Pg.LastIntervalStarted);
        }

        Invariant.Require(Pg.HasUpThru, $"the map tells that pg {Pg.Id} may have taken writes in {Pg.Interval.Since}, before it does");
        if (Pg.HasMinSize)
        {
            Pg.ShareActivation(_started);
        }

        Pg.Become(new Active(Pg));
    }
}
