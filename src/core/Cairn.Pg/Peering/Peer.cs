using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Peering;

/// <summary>The primary's progress in peering with a peer. At each stage it knows more about that peer.</summary>
internal enum PeerState
{
    /// <summary>The peer has sent its info. Its missing set is not known yet.</summary>
    InfoReceived,

    /// <summary>The peer's missing set is known, so it can be activated.</summary>
    MissingKnown,

    /// <summary>The peer has durably adopted our log and receives every write.</summary>
    Active,
}

/// <summary>The primary's view of another replica of the PG.</summary>
internal sealed class Peer(PeerId osd, PgInfo info, Epoch infoEpoch)
{
    /// <summary>The versions of objects that were requested from the peer, and that it does not have.</summary>
    private readonly HashSet<(ObjectId, Eversion)> _absent = [];

    public PeerId Id { get; } = osd;

    public PeerState State { get; private set; }

    /// <summary>The info that the peer sent, updated with the changes that the primary has made on it since.</summary>
    public PgInfo Info { get; private set; } = info;

    /// <summary>
    /// The epoch in which the peer sent its info. If the OSD restarts after that, the info is discarded.
    /// </summary>
    public Epoch InfoEpoch { get; } = infoEpoch;

    /// <summary>The protocol version negotiated with the peer (see <see cref="Messages.PgProtocol"/>).</summary>
    public uint ProtocolVersion { get; set; } = Messages.PgProtocol.Oldest;

    /// <summary>
    /// The peer's missing set relative to the authoritative log. Null while its state is
    /// <see cref="PeerState.InfoReceived"/>.
    /// </summary>
    public MissingSet? Missing { get; private set; }

    /// <summary>The newest version that the peer's log has in common with the authoritative log.</summary>
    public Eversion Common { get; private set; }

    /// <summary>
    /// Whether our log does not reach back to the peer's last update, so that it is backfilled from the start. This is
    /// decided along with its missing set.
    /// </summary>
    public bool RestartsBackfill { get; private set; }

    /// <summary>
    /// The version up to which every write of this interval is durable on the peer. It never decreases, because those
    /// writes were acknowledged to clients.
    /// </summary>
    public Eversion Committed { get; private set; }

    /// <summary>
    /// How far backfill has scanned and sent. It is at or ahead of <see cref="PgInfo.LastBackfill"/>.
    /// </summary>
    public BackfillCursor LastBackfillStarted { get; private set; } = info.LastBackfill;

    /// <summary>Records the peer's missing set, which it has reported or which must be empty.</summary>
    /// <param name="common">The newest version that its log has in common with ours.</param>
    public void SetMissing(PgInfo reported, MissingSet missing, Eversion common)
    {
        Invariant.Require(State == PeerState.InfoReceived, $"the missing set of {Id} must be set only once");
        Info = reported;
        Missing = missing;
        Common = common;
        State = PeerState.MissingKnown;
    }

    /// <summary>Marks the peer for backfill from the start, because our log cannot bring it up to date.</summary>
    public void RestartBackfill()
    {
        // The missing set is empty, because backfill compares the peer's objects one by one.
        SetMissing(Info, new MissingSet(), Eversion.Zero);
        RestartsBackfill = true;
    }

    /// <summary>Discards the missing set, because a different log may be authoritative now.</summary>
    public void ResetMissing()
    {
        Invariant.Require(
            State != PeerState.Active,
            $"{Id} must be queried again before its missing set is recomputed"
        );
        State = PeerState.InfoReceived;
        Missing = null;
        RestartsBackfill = false;
    }

    /// <summary>Called when the peer is instructed to adopt our log.</summary>
    public void BeginActivation()
    {
        Invariant.Require(
            State == PeerState.MissingKnown,
            $"the missing set of {Id} must be known before it is activated"
        );
        LastBackfillStarted = RestartsBackfill ? BackfillCursor.Start : Info.LastBackfill;
    }

    /// <summary>Called when the peer has durably adopted our log.</summary>
    /// <param name="head">The head of the log that it adopted.</param>
    public void MarkActive(Eversion head)
    {
        Invariant.Require(
            State != PeerState.InfoReceived,
            $"{Id} must be sent the authoritative log before it becomes active"
        );
        State = PeerState.Active;
        Committed = head;
    }

    /// <summary>Called when all replicas are active. Updates the info to what the peer would report now.</summary>
    public void OnAllActivated(Eversion head, Epoch started, Epoch interval)
    {
        Invariant.Require(State == PeerState.Active, $"{Id} must be active before the PG serves I/O");
        Info = Info with
        {
            LastUpdate = head,
            LastEpochStarted = started,
            LastIntervalStarted = interval,
            LastBackfill = LastBackfillStarted,
        };
    }

    /// <summary>Records that the writes up to this version are durable on the peer.</summary>
    public void SetLastCommitted(Eversion version)
    {
        Invariant.Require(
            State == PeerState.Active && version > Committed,
            $"{Id} must be active and must commit writes in order"
        );
        Committed = version;
    }

    /// <summary>Records that the peer has our log, and all objects up to the head unless some are missing.</summary>
    public void MarkUpToDate(Eversion head, Eversion tail)
    {
        Eversion lastComplete = Missing is { IsEmpty: false } ? Info.LastComplete : head;
        Info = Info with { LastUpdate = head, LastComplete = lastComplete, LogTail = tail };
    }

    /// <summary>Advances the position that backfill has scanned to.</summary>
    public void SetLastBackfillStarted(BackfillCursor cursor) => LastBackfillStarted = cursor;

    /// <summary>Advances the position up to which backfill is durable on the peer.</summary>
    public void SetLastBackfill(BackfillCursor cursor)
    {
        Invariant.Require(
            cursor.CompareTo(LastBackfillStarted) <= 0,
            $"last_backfill of {Id} must not be beyond the last object sent to that OSD"
        );
        Info = Info with { LastBackfill = cursor };
    }

    /// <summary>
    /// Whether the peer has a complete copy of the object at that version, or at a newer one from the log.
    /// </summary>
    public bool HasObject(ObjectId id, Eversion need)
    {
        if (Missing is null || Missing.Contains(id))
        {
            return false;
        }

        // Only an active peer can have received the object since it was found to lack it.
        if (State != PeerState.Active && IsKnownAbsent(id, need))
        {
            return false;
        }

        bool hasLoggedVersion = Info.LastUpdate >= need || Committed >= need;
        return hasLoggedVersion && Info.LastBackfill.Covers(id);
    }

    /// <summary>Records that this version was requested from the peer, which does not have it.</summary>
    public void RecordAbsent(ObjectId id, Eversion version) => _absent.Add((id, version));

    public void CopyAbsentFrom(Peer earlier) => _absent.UnionWith(earlier._absent);

    public bool IsKnownAbsent(ObjectId id, Eversion version) => _absent.Contains((id, version));
}
