using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Ops;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Backends;

/// <summary>The backend of a replicated pool, in which all copies of a PG are identical.</summary>
internal sealed class ReplicatedBackend(PgCore pg) : PoolBackend
{
    private const int MinCopiesForDegradedWrite = 2;

    public override int DataShards => 1;

    public override IObjectCatalog Catalog => pg.Environment.Catalog;

    /// <remarks>
    /// Below min_size no clients are served. If such an activation counted, this replica would be preferred over one
    /// that returns with writes that this replica has missed.
    /// </remarks>
    public override bool IsActivationBinding => pg.HasMinSize;

    public override IEnumerable<MissingItem> Unfound =>
        pg.Missing.Items.Where(m => FindSource(m.Object, m.Need, mayGuess: true) is null);

    public override ActingChoice? ChooseActing(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies)
    {
        PeerId? authority = ActingChoice.FindBestInfo(copies, pg.Whoami);
        if (authority is null)
        {
            return null;
        }

        int maxBehind = pg.Options.MaxPrimaryBehind;
        ActingChoice choice = ActingChoice.Calculate(authority.Value, copies, pg.Interval, pg.Pool.Size, maxBehind);
        return choice.AvoidSlowPrimary(pg.Map, copies, maxBehind);
    }

    /// <summary>
    /// Whether an object may be written while some replicas are missing it. At least min_size acting OSDs, and no fewer
    /// than two, must have a complete copy; otherwise the write waits for recovery.
    /// </summary>
    public override bool CanWriteDegraded(ObjectId id)
    {
        // The count starts with all OSDs that serve the PG (the acting set), and drops for each that lacks the object.
        int completeCopies = pg.Interval.ActingCount;
        bool isDegraded = false;
        foreach (PeerId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            Invariant.Require(peer.Missing is not null, "the missing set of a replica must be known before a write");
            if (!peer.Missing.Contains(id))
            {
                continue;
            }

            // An incomplete replica is still being filled from scratch (backfilled), and must receive the object first.
            if (peer.Info.IsIncomplete)
            {
                return false;
            }

            isDegraded = true;

            // A backfill target, even a filled one, is not in the acting set, so its copy was never counted.
            if (!pg.BackfillTargets.Contains(osd))
            {
                completeCopies--;
            }
        }

        return !isDegraded || completeCopies >= Math.Max(MinCopiesForDegradedWrite, pg.Pool.MinSize);
    }

    /// <summary>
    /// Reads all extents from the local store concurrently. When the last read returns, the callback receives the first
    /// error, or null, and the data of each extent.
    /// </summary>
    [Borrows(Until.RequestEnds)]
    public override void Read(
        WaitingOp op,
        ObjectId state,
        IReadOnlyList<DataExtent> extents,
        Action<string?, ReadOnlyMemory<byte>[]> callback
    )
    {
        ReadPurpose purpose = ChoosePurpose(op, extents.Count);

        var data = new ReadOnlyMemory<byte>[extents.Count];

        // The callbacks run one at a time, as events of this PG, so the countdown needs no lock.
        int readsLeft = data.Length;
        string? firstError = null;
        for (int i = 0; i < data.Length; i++)
        {
            int index = i;
            DataExtent extent = extents[i];
            pg.Reads.Read(state, extent.Offset, (int)extent.Length, purpose, read => OnExtentRead(index, read));
        }

        void OnExtentRead(int index, DataRead read)
        {
            firstError ??= GetError(read);
            readsLeft--;

            // The store's buffer is valid only during this event. It is copied if other reads are outstanding, or if
            // the operation is a write, whose reply is sent only after its commit.
            ReadOnlyMemory<byte> bytes = read.Data.GetValueOrDefault();
            bool isNeededLater = op.IsWrite || readsLeft > 0;
            data[index] = isNeededLater ? CopyForRequest(op, bytes) : bytes;

            if (readsLeft == 0)
            {
                callback(firstError, data);
            }
        }
    }

    /// <summary>
    /// Chooses <c>ClientReply</c> if the buffer goes straight into the reply, so that the OSD may put off filling it.
    /// That rules out a write or an operation with several reads, which reply later, and steps that look at the bytes.
    /// </summary>
    private static ReadPurpose ChoosePurpose(WaitingOp op, int extentCount)
    {
        bool repliesLater = op.IsWrite || extentCount > 1;
        return repliesLater || InspectsData(op.Op.Steps) ? ReadPurpose.Client : ReadPurpose.ClientReply;
    }

    public override PeerId? FindSource(ObjectId id, Eversion need, bool mayGuess)
    {
        foreach (PeerId osd in pg.Replicas)
        {
            if (pg.Peers.TryGet(osd, out Peer? replica) && replica.HasObject(id, need))
            {
                return osd;
            }
        }

        Peer? source = pg.Peers.All.FirstOrDefault(p => p.HasObject(id, need));
        if (source is null && mayGuess)
        {
            source = pg.Peers.All.FirstOrDefault(p => pg.MissingLocator.MightHaveObject(p, id, need));
        }

        return source?.Id;
    }

    public override void BuildPush(
        ObjectId id,
        Eversion version,
        Eversion since,
        ReadAhead? ahead,
        TransferCursor from,
        Action<Push?, string> callback
    ) => PushBuilder.Build(pg, id, version, since, ahead, from, callback);

    public override ScrubEntry AddToDigest(ScrubEntry entry, ulong seed, ulong offset, ReadOnlyMemory<byte> data)
    {
        uint digest = Crc32C.Append(entry.DataDigest, data.Span);
        return entry with { DataDigest = digest };
    }

    public override InconsistentObject? FindInconsistency(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    ) => ScrubMapComparer.CompareCopies(id, pg.Whoami, copies, all);

    private static string? GetError(DataRead read)
    {
        if (read.Error is not null)
        {
            return read.Error;
        }

        return read.Data is null ? "object data not found" : null;
    }

    private ReadOnlyMemory<byte> CopyForRequest(WaitingOp op, ReadOnlyMemory<byte> bytes)
    {
        Memory<byte> copy = pg.Environment.Allocate(op.ConnectionToken, bytes.Length);
        bytes.CopyTo(copy);
        return copy;
    }

    /// <summary>
    /// Whether a step looks at the bytes. The read of such bytes must not be deferred, or a bad block would throw
    /// inside the PG and stop the OSD.
    /// </summary>
    private static bool InspectsData(IReadOnlyList<ObjectOp> steps)
    {
        for (int i = 0; i < steps.Count; i++)
        {
            if (steps[i] is ChecksumOp or CompareExtentOp)
            {
                return true;
            }
        }

        return false;
    }
}
