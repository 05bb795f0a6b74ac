using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Peering;

/// <summary>Chooses the authoritative copy and the acting set, and adopts that copy's log.</summary>
internal sealed class GetLog(PgCore pg, PriorSet prior) : PrimaryPeering(pg, prior)
{
    private ActingChoice? _choice;
    private bool _asksForAll;

    public override void Enter()
    {
        Pg.Peers.ForgetComparisons(); // They were made against the log that was authoritative before peering restarted.
        _choice = Pg.ChooseActing();
        if (_choice is null)
        {
            Pg.Become(new Incomplete(Pg, Prior));
        }
        else if (!_choice.IsServedBy(Pg.Interval))
        {
            Pg.Become(new WaitActingChange(Pg, Prior, _choice.PgTempFor(Pg.Interval)));
        }
        else if (_choice.Authority == Pg.Whoami)
        {
            Pg.Become(new GetMissing(Pg, Prior, _choice));
        }
        else
        {
            Ask();
        }
    }

    public override void OnLogReply(OsdId from, PgLogReply message)
    {
        if (from != _choice!.Authority)
        {
            return;
        }

        if (message.Log.Head < Pg.Peers[from].Info.LastUpdate)
        {
            // The authority has lost its copy since it sent its info. Choose again without it.
            Pg.Peers.Forget(from);
            Pg.Become(new GetInfo(Pg));
            return;
        }

        if (!_asksForAll && !Pg.IsCommonPoint(message.Log.Tail))
        {
            _asksForAll = true; // The segment does not reach back to where the two logs diverge.
            Ask();
            return;
        }

        LogMergeOutcome outcome = LogMerge.Merge(Pg.Log, Pg.Missing, Pg.LastBackfill, message.Log);
        Pg.Note(outcome);
        var transaction = new StoreTransaction();
        PgStorage.AddMerge(transaction, Pg.Log, outcome, Pg.Missing);
        Pg.AdoptCounts(message.Info);
        Pg.Save(transaction);

        Pg.Peers[from].Learn(message.Info, new MissingSet(message.Missing), message.Log.Head);
        Pg.Become(new GetMissing(Pg, Prior, _choice));
    }

    protected override void OnMapWithoutChange()
    {
        if (!Pg.Peers.Contains(_choice!.Authority))
        {
            StartOver(); // The authority went down. It must be a stray, or the interval would have ended.
        }
    }

    protected override void AskUnanswered()
    {
        // Ask for the log back to the copy that is furthest behind but can still catch up, so that our log can bring it up to date.
        PgInfo best = Pg.Peers[_choice!.Authority].Info;
        Eversion since = _asksForAll ? Pg.Log.Tail : Pg.Log.Head;
        foreach (OsdId osd in _choice.Acting.Concat(_choice.Backfill))
        {
            if (Pg.Peers.TryGet(osd, out Peer? peer) && peer.Info.CanGoOnFrom(best.LogTail) && peer.Info.LastUpdate < since)
            {
                since = peer.Info.LastUpdate;
            }
        }

        Pg.Send(_choice.Authority, new PgQuery(QueryKind.Log, since) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
    }
}
