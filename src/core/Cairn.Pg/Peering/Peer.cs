using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Peering;

/// <summary>How far the primary has got with another copy. Each step knows more of it than the one before.</summary>
internal enum PeerState
{
    /// <summary>It told of itself. What it lacks of the authoritative log is not known yet.</summary>
    Heard,

    /// <summary>What it lacks is known, so that it can be ordered to go on.</summary>
    Compared,

    /// <summary>It has adopted our log, durably, and gets every write.</summary>
    Active,
}

/// <summary>What the primary knows of another copy.</summary>
internal sealed class Peer(OsdId osd, PgInfo info, Epoch heardIn)
{
    private readonly HashSet<(ObjectId, Eversion)> _denied = [];

    public OsdId Osd { get; } = osd;

    public PeerState State { get; private set; }

    /// <summary>As it told, moved on by what the primary made it do since.</summary>
    public PgInfo Info { get; private set; } = info;

    /// <summary>The epoch it spoke in: a restart after that makes it unknown again.</summary>
    public Epoch HeardIn { get; } = heardIn;

    /// <summary>What its program understands, see <see cref="Messages.PgProtocol"/>.</summary>
    public uint Knows { get; set; }

    /// <summary>What it lacks of the authoritative log. Null while it is only <see cref="PeerState.Heard"/>.</summary>
    public MissingSet? Missing { get; private set; }

    /// <summary>Where its log last agrees with the authoritative one.</summary>
    public Eversion Common { get; private set; }

    /// <summary>
    /// The log does not reach back to where it stands: it is filled object by object, from nothing. Decided when it is compared.
    /// </summary>
    public bool IsFilledAnew { get; private set; }

    /// <summary>Every write of this interval up to here is durable there. It never falls: clients were told of those writes.</summary>
    public Eversion Committed { get; private set; }

    /// <summary>How far backfill has looked at and sent; ahead of <see cref="PgInfo.LastBackfill"/>, or there.</summary>
    public BackfillCursor BackfillStarted { get; private set; } = info.LastBackfill;

    /// <summary>What it lacks is known: it told, or there can't be anything.</summary>
    /// <param name="common">Where its log and ours last agree.</param>
    public void Learn(PgInfo told, MissingSet missing, Eversion common)
    {
        Invariant.Require(State == PeerState.Heard, $"{Osd} is compared once");
        (Info, Missing, Common) = (told, missing, common);
        State = PeerState.Compared;
    }

    /// <summary>Our log can't bring it up to date.</summary>
    public void FillAnew()
    {
        Learn(Info, new MissingSet(), Eversion.Zero); // What it has is compared object by object.
        IsFilledAnew = true;
    }

    /// <summary>Another log may be authoritative now: what it lacks of that is not known.</summary>
    public void ForgetComparison()
    {
        Invariant.Require(State != PeerState.Active, $"{Osd} is asked anew before it is compared anew");
        (State, Missing, IsFilledAnew) = (PeerState.Heard, null, false);
    }

    /// <summary>It is ordered to adopt our log.</summary>
    public void Order()
    {
        Invariant.Require(State == PeerState.Compared, $"what {Osd} lacks is known before it is ordered to go on");
        BackfillStarted = IsFilledAnew ? BackfillCursor.Nothing : Info.LastBackfill;
    }

    /// <summary>It has obeyed, durably.</summary>
    /// <param name="head">Of the log that it adopted.</param>
    public void Activate(Eversion head)
    {
        Invariant.Require(State != PeerState.Heard, $"{Osd} goes active by the log that it was sent");
        State = PeerState.Active;
        Committed = head;
    }

    /// <summary>All copies are active: what it would tell of itself now.</summary>
    public void Start(Eversion head, Epoch started, Epoch interval)
    {
        Invariant.Require(State == PeerState.Active, $"the PG serves when {Osd} is active");
        Info = Info with { LastUpdate = head, LastEpochStarted = started, LastIntervalStarted = interval, LastBackfill = BackfillStarted };
    }

    /// <summary>More writes are durable there.</summary>
    public void Commit(Eversion version)
    {
        Invariant.Require(State == PeerState.Active && version > Committed, $"{Osd} commits writes in order, once it is active");
        Committed = version;
    }

    /// <summary>It has our log, and all objects, up to the head.</summary>
    public void KeepUp(Eversion head, Eversion tail) => Info = Info with { LastUpdate = head, LastComplete = head, LogTail = tail };

    /// <summary>Backfill looks further.</summary>
    public void Look(BackfillCursor cursor) => BackfillStarted = cursor;

    /// <summary>Backfill has got so far, durably.</summary>
    public void Fill(BackfillCursor cursor)
    {
        Invariant.Require(cursor.CompareTo(BackfillStarted) <= 0, $"{Osd} has no more than it was sent");
        Info = Info with { LastBackfill = cursor };
    }

    /// <summary>Whether it has the object whole, in that version or as the log says if newer.</summary>
    public bool Has(ObjectId id, Eversion need) =>
        Missing is not null && !Missing.Contains(id) && (Info.LastUpdate >= need || Committed >= need) && Info.LastBackfill.Covers(id);

    /// <summary>It was asked for that version, and has it not.</summary>
    public void Deny(ObjectId id, Eversion version) => _denied.Add((id, version));

    public bool HasDenied(ObjectId id, Eversion version) => _denied.Contains((id, version));
}
