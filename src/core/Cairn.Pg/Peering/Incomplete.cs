using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Peering;

/// <summary>
/// No replica that has replied is complete and recent enough. The PG waits for another one to appear, or for the map to
/// record that an administrator has accepted the loss.
/// </summary>
/// <remarks>
/// Any OSD may have an outdated or imported copy, which accepting the loss would delete. The PG therefore queries every
/// OSD that is up, and is blocked by it until it has replied since its last start.
/// </remarks>
internal sealed class Incomplete(PgCore pg, PriorSet prior, LossKind loss) : PrimaryPeeringState(pg, prior)
{
    /// <summary>
    /// The copies that do not exist, each with the epoch of that reply. They are not added to the table of peers, which
    /// must stay small.
    /// </summary>
    private readonly Dictionary<PeerId, Epoch> _absentCopies = [];

    /// <summary>What the PG would lose. It is nothing if a new PG merely has too few OSDs.</summary>
    public LossKind Loss => loss;

    public override IEnumerable<PeerId> BlockedBy =>
        loss == LossKind.None ? [] : LossDetector.ListAwaitedHolders(Pg).Concat(ListSilentCopies());

    public override void Enter()
    {
        string reason = LossDetector.IsLossOnlyPossible(Pg)
            ? "no writes are known to be missing, but OSDs that have been lost since may have accepted some "
                + "in epochs whose maps have been trimmed"
            : "no responding OSD has a complete, up-to-date replica";
        Pg.LogEvent(PgEventLevel.Warning, $"is incomplete: {reason}");
        SendRequests();
    }

    public override void OnNotify(PeerId from, PgNotify message)
    {
        bool isKnown = Pg.Peers.TryGet(from, out Peer? peer);
        if (!isKnown && message.Info.IsAbsent)
        {
            RecordAbsent(from, message.Epoch);
            return;
        }

        // A stray repeats its notify every few seconds, which must not restart the queries.
        bool isUnchanged = peer?.Info == message.Info;
        Pg.ProcessNotify(from, message);
        if (isUnchanged)
        {
            OnActMap();
            return;
        }

        RestartPeering();
    }

    protected override void OnPriorSetUnchanged()
    {
        if (LossDetector.Detect(Pg, Pg.ChooseActing()) != loss)
        {
            RestartPeering();
            return;
        }

        // The monitors accept a loss only on the basis of a report that is newer than the start of every OSD.
        Pg.MarkStatsDirty();
    }

    protected override void SendPendingRequests()
    {
        if (loss == LossKind.None)
        {
            return;
        }

        foreach (PeerId copy in ListSilentCopies())
        {
            Pg.Send(copy, new PgQuery(QueryKind.Info, Since: default) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });
        }
    }

    private void RecordAbsent(PeerId copy, Epoch repliedIn)
    {
        _absentCopies[copy] = repliedIn;
        if (!ListSilentCopies().Any())
        {
            Pg.MarkStatsDirty();
        }
    }

    /// <summary>Lists the possible copies on the OSDs that are up, about which the running process has not replied.</summary>
    private IEnumerable<PeerId> ListSilentCopies()
    {
        Pool? erasurePool = Pg.Id.Shard.IsValid ? Pg.Pool : null;
        for (int id = 0; id < Pg.Map.Osds.Length; id++)
        {
            if (Pg.Map.Osds[id] is not { Up: true } osd)
            {
                continue;
            }

            foreach (PeerId copy in PriorSet.ListPossibleCopies(new OsdId(id), erasurePool))
            {
                if (copy != Pg.Whoami && GetReplyEpoch(copy) < osd.UpFrom)
                {
                    yield return copy;
                }
            }
        }
    }

    private Epoch GetReplyEpoch(PeerId copy) =>
        Pg.Peers.TryGet(copy, out Peer? peer) ? peer.InfoEpoch : _absentCopies.GetValueOrDefault(copy);
}
