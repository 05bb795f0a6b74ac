using System.Collections.Immutable;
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
/// <param name="hasUnsafeWrites">Whether the copies are complete, except for <see cref="UnsafeWrites"/>.</param>
internal sealed class Incomplete(PgCore pg, PriorSet prior, LossKind loss, bool hasUnsafeWrites = false)
    : PrimaryPeeringState(pg, prior)
{
    private readonly ImmutableSortedSet<PeerId> _awaitedAtStart = LossDetector.ListAwaitedHolders(pg);

    /// <summary>What the PG would lose. It is nothing if a new PG merely has too few OSDs.</summary>
    public LossKind Loss => loss;

    public override IEnumerable<PeerId> BlockedBy =>
        loss == LossKind.None ? [] : LossDetector.ListAwaitedHolders(Pg).Concat(Pg.CopySearch.ListSilentCopies());

    public override void Enter()
    {
        Pg.LogEvent(PgEventLevel.Warning, $"is incomplete: {DescribeReason()}");
        SendRequests();
    }

    public override void OnNotify(PeerId from, PgNotify message)
    {
        bool isKnown = Pg.Peers.TryGet(from, out Peer? peer);
        if (!isKnown && message.Info.IsAbsent)
        {
            // This is a second reply to a query that was repeated.
            return;
        }

        // A stray repeats its notify every few seconds, which must not restart peering.
        bool isUnchanged = peer?.Info == message.Info;
        Pg.ProcessNotify(from, message);
        if (isUnchanged)
        {
            OnActMap();
            return;
        }

        RestartPeering();
    }

    public override void OnCopyAbsent()
    {
        if (Pg.CopySearch.IsIdle)
        {
            SendRequests();
            Pg.MarkStatsDirty();
        }
    }

    protected override void OnPriorSetUnchanged()
    {
        if (HasReasonChanged())
        {
            RestartPeering();
            return;
        }

        // The monitors accept a loss only on the basis of a report that is newer than the start of every OSD.
        Pg.MarkStatsDirty();
    }

    protected override void SendPendingRequests()
    {
        if (loss != LossKind.None)
        {
            Pg.CopySearch.SendQueries();
        }
    }

    private bool HasReasonChanged()
    {
        LossKind detected = LossDetector.Detect(Pg, Pg.ChooseActing());
        if (!hasUnsafeWrites)
        {
            return detected != loss;
        }

        bool hasOtherHolders = !LossDetector.ListAwaitedHolders(Pg).SetEquals(_awaitedAtStart);
        return detected != LossKind.None || hasOtherHolders || LossDetector.MayRollBack(Pg, Pg.ListCopies());
    }

    private string DescribeReason()
    {
        if (hasUnsafeWrites)
        {
            return "its latest writes are on too few of the responding shards to be decoded";
        }

        if (LossDetector.IsLossOnlyPossible(Pg))
        {
            return "no writes are known to be missing, but OSDs that have been lost since may have accepted some "
                + "in epochs whose maps have been trimmed";
        }

        return "no responding OSD has a complete, up-to-date replica";
    }
}
