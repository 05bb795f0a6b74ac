using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Peering;

/// <summary>Finds out what each acting copy, and each partly backfilled one, lacks of the authoritative log.</summary>
internal sealed class GetMissing(PgCore pg, PriorSet prior, ActingChoice choice) : PrimaryPeering(pg, prior)
{
    public override void Enter()
    {
        Pg.SetBackfillTargets(choice.Backfill);
        foreach (OsdId osd in Pg.Replicas)
        {
            Peer peer = Pg.PeerOrEmpty(osd);
            if (peer.State != PeerState.Heard)
            {
                continue; // The authority already sent its missing set with its log.
            }

            if (!Pg.CanContinueByLog(peer))
            {
                peer.FillAnew();
            }
            else if (peer.Info.LastUpdate == Pg.Log.Head && peer.Info.LastComplete == Pg.Log.Head)
            {
                peer.Learn(peer.Info, new MissingSet(), Pg.Log.Head);
            }
        }

        Ask();
        GoOnWhenAllIsKnown();
    }

    public override void OnLogReply(OsdId from, PgLogReply message)
    {
        if (!Pg.Replicas.Contains(from) || Pg.Peers[from].State != PeerState.Heard)
        {
            return;
        }

        if (!message.Info.CanGoOnFrom(Pg.Log.Tail))
        {
            // The peer has lost its copy since it sent its info. Choose again without it.
            Pg.Peers.Forget(from);
            Pg.Become(new GetInfo(Pg));
            return;
        }

        Pg.LearnMissing(Pg.Peers[from], message);
        GoOnWhenAllIsKnown();
    }

    protected override void AskUnanswered()
    {
        foreach (OsdId osd in Unknown())
        {
            Pg.QueryMissing(Pg.Peers[osd]);
        }
    }

    private IEnumerable<OsdId> Unknown() => Pg.Replicas.Where(o => Pg.Peers[o].State == PeerState.Heard);

    private void GoOnWhenAllIsKnown()
    {
        if (!Unknown().Any())
        {
            Pg.Become(Pg.HasUpThru ? new Activating(Pg, Prior, choice) : new WaitUpThru(Pg, Prior, choice));
        }
    }
}
