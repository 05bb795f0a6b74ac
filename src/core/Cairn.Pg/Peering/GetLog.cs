using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Peering;

/// <summary>Chooses the authoritative log and the acting set, and adopts that log.</summary>
internal sealed class GetLog(PgCore pg, PriorSet prior) : PrimaryPeeringState(pg, prior)
{
    private ActingChoice? _choice;

    /// <summary>Whether a first reply was too short, so that the log is requested back to the tail of ours.</summary>
    private bool _hasRequestedFullLog;

    /// <summary>The choice that <see cref="Enter"/> has made. Without one, the PG leaves this state at once.</summary>
    private ActingChoice Choice => _choice!;

    /// <summary>
    /// Chooses the authoritative log (the history of writes that all replicas will adopt) and the acting set (the OSDs
    /// that will serve the PG), and requests that log if another OSD has it.
    /// </summary>
    public override void Enter()
    {
        // The peers' missing sets were computed against the log that was authoritative before peering restarted.
        Pg.Peers.ResetMissingSets();

        _choice = Pg.ChooseActing();
        LossKind loss = LossDetector.Detect(Pg, _choice);
        if (_choice is null || loss != LossKind.None)
        {
            // No known replica is complete and recent enough.
            Pg.TransitionTo(new Incomplete(Pg, Prior, loss));
        }
        else if (!_choice.MatchesActingSet(Pg.Interval))
        {
            // The monitor must first put the chosen OSDs in the map, as a temporary override of the placement
            // (pg_temp).
            Pg.TransitionTo(new WaitActingChange(Pg, Prior, _choice.GetPgTemp(Pg.Interval)));
        }
        else if (_choice.Authority == Pg.Whoami)
        {
            Pg.TransitionTo(new GetMissing(Pg, Prior, _choice));
        }
        else
        {
            SendRequests();
        }
    }

    /// <summary>Adopts the authoritative log when it arrives, and advances to collecting the missing sets.</summary>
    public override void OnLogReply(PeerId from, PgLogReply message)
    {
        ActingChoice choice = Choice;
        if (from != choice.Authority)
        {
            return;
        }

        if (message.Log.Head < Pg.Peers[from].Info.LastUpdate)
        {
            // The log ends before the last write that this OSD reported earlier, so it has lost its copy since then.
            // The authoritative log is chosen again without it.
            Pg.Peers.Remove(from);
            Pg.TransitionTo(new GetInfo(Pg));
            return;
        }

        if (!_hasRequestedFullLog && !Pg.IsCommonVersion(message.Log.Tail))
        {
            // The reply does not reach back to where the two logs diverge. The flag makes SendRequests ask for more of
            // the log, back to the oldest entry of ours.
            _hasRequestedFullLog = true;
            SendRequests();
            return;
        }

        AdoptAuthoritativeLog(from, message);
        Pg.TransitionTo(new GetMissing(Pg, Prior, choice));
    }

    private void AdoptAuthoritativeLog(PeerId from, PgLogReply message)
    {
        var transaction = new StoreTransaction();
        Pg.MergeLog(message.Log, transaction);
        Pg.CopyAuthoritativeStats(message.Info);
        Pg.Save(transaction);

        // The sender's log is the authoritative one, so the missing set that it reports needs no adjustment.
        Pg.Peers[from].SetMissing(message.Info, new MissingSet(message.Missing), common: message.Log.Head);
    }

    protected override void OnPriorSetUnchanged()
    {
        if (!Pg.Peers.Contains(Choice.Authority))
        {
            // The authoritative OSD went down. It must be a stray, or the interval would have ended.
            RestartPeering();
        }
    }

    protected override void SendPendingRequests()
    {
        ActingChoice choice = Choice;
        Eversion since = GetOldestNeededVersion(choice);
        Pg.Send(choice.Authority, new PgQuery(QueryKind.Log, since) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
    }

    /// <summary>
    /// Returns the version after which the authoritative log is needed. It reaches back to the replica that is furthest
    /// behind but can still catch up, so that our log can bring that replica up to date.
    /// </summary>
    private Eversion GetOldestNeededVersion(ActingChoice choice)
    {
        Eversion authoritativeTail = Pg.Peers[choice.Authority].Info.LogTail;
        Eversion oldest = _hasRequestedFullLog ? Pg.Log.Tail : Pg.Log.Head;
        foreach (PeerId osd in choice.Acting.Concat(choice.Backfill))
        {
            if (!Pg.Peers.TryGet(osd, out Peer? peer))
            {
                continue;
            }

            bool canCatchUp = peer.Info.IsContiguousWith(authoritativeTail);
            if (canCatchUp && peer.Info.LastUpdate < oldest)
            {
                oldest = peer.Info.LastUpdate;
            }
        }

        return oldest;
    }
}
