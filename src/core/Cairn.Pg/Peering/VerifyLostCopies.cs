using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>Determines which copies can be used again although their OSDs were marked lost.</summary>
/// <remarks>
/// A PG that continues without such an OSD gives up the writes that only it had, and they cannot be rolled back when it
/// returns. Usually there were none, and its copy may be one of the last k shards. Versions are unique, so the copy has
/// no such writes if its last update is in the log of a witness, which is a copy from the PG's last activation.
/// <para>
/// This precedes the choice of the acting set. A choice that was corrected afterward would start a new interval, whose
/// primary would repeat the mistake.
/// </para>
/// </remarks>
internal sealed class VerifyLostCopies(PgCore pg, PriorSet prior) : PrimaryPeeringState(pg, prior)
{
    private PeerId _witness;

    public override void Enter()
    {
        PeerId? witness = ChooseWitness();
        if (witness is null || ListVersionsToVerify().Count == 0)
        {
            Advance(verified: []);
            return;
        }

        _witness = witness.Value;
        if (_witness == Pg.Whoami)
        {
            VerifyAgainst(Pg.Log);
            return;
        }

        SendRequests();
    }

    public override void OnLogReply(PeerId from, PgLogReply message)
    {
        // A late reply to a query of an earlier state may have only the end of the log.
        bool isWholeLog = message.Log.Tail == message.Info.LogTail;
        if (from == _witness && isWholeLog)
        {
            VerifyAgainst(PgLog.From(message.Log));
        }
    }

    protected override void OnPriorSetUnchanged()
    {
        if (!Pg.Peers.Contains(_witness))
        {
            // The witness went down. It must be a stray, or the interval would have ended.
            RestartPeering();
        }
    }

    protected override void SendPendingRequests() =>
        Pg.Send(_witness, new PgQuery(QueryKind.Log, Since: Eversion.Zero) { Pg = Pg.Id, Epoch = Pg.Map.Epoch });

    /// <summary>Returns the copy from the last activation whose log reaches back furthest, or null.</summary>
    private PeerId? ChooseWitness()
    {
        Epoch currentSince = Pg.GetOldestCurrentActivation();
        return Pg.ListCopies()
            .Where(c => c.Info.LastEpochStarted >= currentSince)
            .OrderBy(static c => c.Info.LogTail)
            .ThenByDescending(c => c.Osd == Pg.Whoami)
            .Select(static c => (PeerId?)c.Osd)
            .FirstOrDefault();
    }

    /// <summary>Lists the last updates of the lost copies. One that is empty or incomplete needs backfill anyway.</summary>
    private List<Eversion> ListVersionsToVerify()
    {
        List<Eversion> versions = [];
        foreach ((PeerId osd, PgInfo info) in Pg.ListCopies())
        {
            if (Pg.HasContinuedWithoutLostCopy(osd, info) && !info.IsEmpty && !info.IsIncomplete)
            {
                versions.Add(info.LastUpdate);
            }
        }

        return versions;
    }

    private void VerifyAgainst(PgLog witnessLog)
    {
        // The tail is the version of the last entry that was trimmed. Nothing is known about older versions.
        List<Eversion> verified = ListVersionsToVerify()
            .FindAll(version => version == witnessLog.Tail || witnessLog.Contains(version));
        Advance(verified);
    }

    private void Advance(IReadOnlyList<Eversion> verified)
    {
        Pg.VerifiedLastUpdates = verified;
        Pg.TransitionTo(new GetLog(Pg, Prior));
    }
}
