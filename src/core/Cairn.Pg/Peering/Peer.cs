using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Peering;

/// <summary>The primary's progress in peering with another copy. At each stage it knows more about that copy.</summary>
internal enum PeerState
{
    /// <summary>The peer has sent its info. What it lacks of the authoritative log is not known yet.</summary>
    Heard,

    /// <summary>What it lacks is known, so that it can be ordered to go on.</summary>
    Compared,

    /// <summary>The copy has durably adopted our log, and gets every write.</summary>
    Active,
}

/// <summary>What the primary knows of another copy.</summary>
internal sealed class Peer(OsdId osd, PgInfo info, Epoch heardIn)
{
    private readonly HashSet<(ObjectId, Eversion)> _denied = [];

    public OsdId Osd { get; } = osd;

    public PeerState State { get; private set; }

    /// <summary>The info that the copy sent, updated with what the primary has made it do since.</summary>
    public PgInfo Info { get; private set; } = info;

    /// <summary>The epoch in which the copy sent its info. If the OSD restarts after that, the info is discarded.</summary>
    public Epoch HeardIn { get; } = heardIn;

    /// <summary>The protocol level of the copy's OSD: see <see cref="Messages.PgProtocol"/>.</summary>
    public uint Knows { get; set; }

    /// <summary>The copy's missing set against the authoritative log. Null while its state is <see cref="PeerState.Heard"/>.</summary>
    public MissingSet? Missing { get; private set; }

    /// <summary>Where its log last agrees with the authoritative one.</summary>
    public Eversion Common { get; private set; }

    /// <summary>
    /// The log does not reach back to where it stands: it is filled object by object, from nothing. Decided when it is compared.
    /// </summary>
    public bool IsFilledAnew { get; private set; }

    /// <summary>
    /// Every write of this interval up to here is durable on the copy. It never decreases, since clients were told of those writes.
    /// </summary>
    public Eversion Committed { get; private set; }

    /// <summary>How far backfill has scanned and sent. It is at or ahead of <see cref="PgInfo.LastBackfill"/>.</summary>
    public BackfillCursor BackfillStarted { get; private set; } = info.LastBackfill;

    /// <summary>Records the copy's missing set, which it has reported or which must be empty.</summary>
    /// <param name="common">Where its log and ours last agree.</param>
    public void Learn(PgInfo told, MissingSet missing, Eversion common)
    {
        Invariant.Require(State == PeerState.Heard, $"{Osd} is compared once");
        (Info, Missing, Common) = (told, missing, common);
        State = PeerState.Compared;
    }

    /// <summary>Marks the copy for backfill from the start, because our log can't bring it up to date.</summary>
    public void FillAnew()
    {
        Learn(Info, new MissingSet(), Eversion.Zero); // Backfill compares its objects one by one.
        IsFilledAnew = true;
    }

    /// <summary>Forgets the missing set, because a different log may be authoritative now.</summary>
    public void ForgetComparison()
    {
        Invariant.Require(State != PeerState.Active, $"{Osd} is asked anew before it is compared anew");
        (State, Missing, IsFilledAnew) = (PeerState.Heard, null, false);
    }

    /// <summary>Called when the copy is told to adopt our log.</summary>
    public void Order()
    {
        Invariant.Require(State == PeerState.Compared, $"what {Osd} lacks is known before it is ordered to go on");
        BackfillStarted = IsFilledAnew ? BackfillCursor.Nothing : Info.LastBackfill;
    }

    /// <summary>Called when the copy has durably adopted our log.</summary>
    /// <param name="head">The head of the log that it adopted.</param>
    public void Activate(Eversion head)
    {
        Invariant.Require(State != PeerState.Heard, $"{Osd} goes active by the log that it was sent");
        State = PeerState.Active;
        Committed = head;
    }

    /// <summary>Called when all copies are active. Updates the info to what the copy would report now.</summary>
    public void Start(Eversion head, Epoch started, Epoch interval)
    {
        Invariant.Require(State == PeerState.Active, $"the PG serves when {Osd} is active");
        Info = Info with { LastUpdate = head, LastEpochStarted = started, LastIntervalStarted = interval, LastBackfill = BackfillStarted };
    }

    /// <summary>Records that the writes up to this version are durable on the copy.</summary>
    public void Commit(Eversion version)
    {
        Invariant.Require(State == PeerState.Active && version > Committed, $"{Osd} commits writes in order, once it is active");
        Committed = version;
    }

    /// <summary>Records that the copy has our log and all objects up to the head.</summary>
    public void KeepUp(Eversion head, Eversion tail) => Info = Info with { LastUpdate = head, LastComplete = head, LogTail = tail };

    /// <summary>Advances the position that backfill has scanned to.</summary>
    public void Look(BackfillCursor cursor) => BackfillStarted = cursor;

    /// <summary>Advances the position that the copy has durably been backfilled to.</summary>
    public void Fill(BackfillCursor cursor)
    {
        Invariant.Require(cursor.CompareTo(BackfillStarted) <= 0, $"{Osd} has no more than it was sent");
        Info = Info with { LastBackfill = cursor };
    }

    /// <summary>Whether the copy has the whole object in that version, or in a newer one from the log.</summary>
    public bool Has(ObjectId id, Eversion need) =>
        Missing is not null && !Missing.Contains(id) && (Info.LastUpdate >= need || Committed >= need) && Info.LastBackfill.Covers(id);

    /// <summary>Records that the copy was asked for this version and does not have it.</summary>
    public void Deny(ObjectId id, Eversion version) => _denied.Add((id, version));

    public bool HasDenied(ObjectId id, Eversion version) => _denied.Contains((id, version));
}
