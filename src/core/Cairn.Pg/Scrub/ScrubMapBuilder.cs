using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Builds the local scrub map of a chunk. It reads the metadata, and in a deep scrub then the data, in steps of bounded
/// size.
/// </summary>
internal sealed class ScrubMapBuilder
{
    private const int ReadBytes = 1 << 20;
    private const int ListBatch = 32;

    /// <summary>The bytes of metadata that one step examines, which is about 0.1 ms of work.</summary>
    private const int StepBytes = 32 << 10;

    /// <summary>
    /// The least that an xattr, an omap entry, a head or a clone counts toward <see cref="StepBytes"/>.
    /// </summary>
    private const int EntryBytes = 256;

    private readonly PgContext _pg;
    private readonly ScrubRequest _request;
    private readonly Action<IReadOnlyList<ScrubEntry>> _onComplete;
    private readonly List<ScrubEntry> _entries = [];

    /// <summary>The remaining reads for the entry at <see cref="_entryIndex"/>.</summary>
    private readonly Queue<PlannedRead> _reads = [];

    /// <summary>The index of the entry whose data is being read.</summary>
    private int _entryIndex = -1;

    /// <summary>The bytes of metadata that the current step has examined.</summary>
    private long _stepBytes;

    private ScrubMapBuilder(PgContext pg, ScrubRequest request, Action<IReadOnlyList<ScrubEntry>> onComplete)
    {
        _pg = pg;
        _request = request;
        _onComplete = onComplete;
    }

    /// <summary>Whether the current step has examined enough metadata, and must end.</summary>
    private bool IsStepFull => _stepBytes >= StepBytes;

    /// <param name="onComplete">Called once, unless the interval ends first.</param>
    public static void Build(PgContext pg, ScrubRequest request, Action<IReadOnlyList<ScrubEntry>> onComplete)
    {
        var builder = new ScrubMapBuilder(pg, request, onComplete);
        IEnumerable<ObjectId> steps = builder.ListChunk(request.After, request.UpTo);
        builder.ContinueListing(steps.GetEnumerator());
    }

    /// <summary>Runs one step of <see cref="ListChunk"/>, and schedules what follows it.</summary>
    private void ContinueListing(IEnumerator<ObjectId> steps)
    {
        _stepBytes = 0;
        bool hasMoreSteps = steps.MoveNext();
        if (hasMoreSteps)
        {
            // An empty read waits for the scrub's share of the disk.
            _pg.Reads.Read(steps.Current, offset: 0, length: 0, ReadPurpose.Scrub, _ => ContinueListing(steps));
        }
        else if (_request.Deep)
        {
            ReadNext();
        }
        else
        {
            _onComplete(_entries);
        }
    }

    /// <summary>
    /// Adds a scrub entry for each object of the chunk, pausing regularly so that a large chunk does not hold up other
    /// work. A write during a pause may make an entry wrong, but the primary then scrubs the chunk again.
    /// </summary>
    /// <returns>The object reached at each pause. The scrub entries are collected in <c>_entries</c>.</returns>
    private IEnumerable<ObjectId> ListChunk(ObjectId? after, ObjectId? upTo)
    {
        foreach ((ObjectId id, ObjectStat stat) in ListObjectsAfter(after))
        {
            bool isBeyondChunk = upTo is not null && id.CompareTo(upTo) > 0;
            if (isBeyondChunk)
            {
                yield break;
            }

            if (_request.ClonesOnly)
            {
                AddEntryForClones(id, stat);
                continue;
            }

            foreach (ObjectId endOfStep in AddEntry(id, stat))
            {
                yield return endOfStep;
            }
        }
    }

    /// <summary>Lists the PG's objects lazily, one batch at a time.</summary>
    private IEnumerable<(ObjectId Id, ObjectStat Stat)> ListObjectsAfter(ObjectId? after)
    {
        bool hasMore = true;
        while (hasMore)
        {
            var batch = _pg.Catalog.ListObjects(_pg.Id, after, ListBatch);
            foreach ((ObjectId id, ObjectStat stat) in batch)
            {
                yield return (id, stat);
                after = id;
            }

            hasMore = batch.Count == ListBatch;
        }
    }

    /// <summary>Adds an entry without metadata, if the object has clones.</summary>
    private void AddEntryForClones(ObjectId head, ObjectStat stat)
    {
        if (stat.OlderClone != 0)
        {
            _entries.Add(new ScrubEntry { Object = head, Version = stat.Version });
        }
    }

    /// <summary>
    /// Adds an object's scrub entry, which has checksums (digests) of its xattrs and its key-value entries (omap), for
    /// comparison with the other copies. An omap can be huge, so the work is spread over steps of bounded size.
    /// </summary>
    /// <returns>One item for each pause between steps. The caller resumes the work by asking for the next.</returns>
    private IEnumerable<ObjectId> AddEntry(ObjectId head, ObjectStat headStat)
    {
        var entry = new ScrubEntry
        {
            Object = head,
            Version = headStat.Version,
            Size = headStat.Size,
        };
        foreach ((ObjectId id, ObjectStat stat) in ListHeadAndAnyClones(head, headStat))
        {
            uint xattrDigest = DigestXattrsAndCountTowardStep(id);
            uint omapDigest = 0;
            foreach (KeyValuePair<string, byte[]> omapEntry in OmapReader.Read(_pg, id, after: null))
            {
                omapDigest = DigestAndCountTowardStep(omapDigest, omapEntry);
                if (IsStepFull)
                {
                    yield return head;
                }
            }

            // An object has only one entry, so the digests of its head (the current contents) and of its snapshot
            // clones are merged. Without snapshots, this loop runs once, for the head.
            entry = headStat.HasSnapshotHistory
                ? MergeDigests(entry, id, stat, xattrDigest, omapDigest)
                : entry with
                {
                    XattrDigest = xattrDigest,
                    OmapDigest = omapDigest,
                };

            // A head or clone counts toward the step even if it has no xattrs or omap.
            _stepBytes += EntryBytes;
            if (IsStepFull)
            {
                yield return head;
            }
        }

        _entries.Add(entry);
    }

    /// <summary>Lists an object's head and clones, without a query if snapshots do not affect it.</summary>
    private (ObjectId Id, ObjectStat Stat)[] ListHeadAndAnyClones(ObjectId head, ObjectStat headStat) =>
        headStat.HasSnapshotHistory ? ListHeadAndClones(head) : [(head, headStat)];

    /// <summary>
    /// Adds the head or a clone of an object with snapshot history to the digests of its entry. The xattr digest also
    /// covers everything in the clones except their data.
    /// </summary>
    private static ScrubEntry MergeDigests(ScrubEntry entry, ObjectId id, ObjectStat stat, uint xattrs, uint omap)
    {
        if (id.Snapshot != ObjectId.Head)
        {
            return entry with { XattrDigest = AppendVersion(entry.XattrDigest, id, stat, xattrs, omap) };
        }

        // The head's omap has a digest of its own.
        uint xattrDigest = AppendVersion(entry.XattrDigest, id, stat, xattrs, omap: 0);
        return entry with { XattrDigest = xattrDigest, OmapDigest = omap };
    }

    private (ObjectId Id, ObjectStat Stat)[] ListHeadAndClones(ObjectId head) =>
        [.. ObjectCloneQuery.ListHeadAndClones(_pg.Catalog, _pg.Id, head)];

    private uint DigestXattrsAndCountTowardStep(ObjectId id)
    {
        uint digest = 0;
        foreach (KeyValuePair<string, byte[]> xattr in _pg.Catalog.GetXattrs(_pg.Id, id))
        {
            digest = DigestAndCountTowardStep(digest, xattr);
        }

        return digest;
    }

    /// <summary>Adds the metadata of a head or clone, and the digests of its xattrs and omap, to a digest.</summary>
    private static uint AppendVersion(uint digest, ObjectId id, ObjectStat stat, uint xattrs, uint omap)
    {
        Span<byte> fields = stackalloc byte[48];
        BitConverter.TryWriteBytes(fields, id.Snapshot);
        BitConverter.TryWriteBytes(fields[8..], stat.Since);
        BitConverter.TryWriteBytes(fields[16..], stat.Size);
        BitConverter.TryWriteBytes(fields[24..], stat.Version.Version);
        BitConverter.TryWriteBytes(fields[32..], stat.IsWhiteout ? 1 : 0);
        BitConverter.TryWriteBytes(fields[36..], xattrs);
        BitConverter.TryWriteBytes(fields[40..], omap);
        fields[44..].Clear();
        return Crc32C.Append(digest, fields);
    }

    /// <summary>Adds an xattr or omap entry to a digest, and counts it toward the current step.</summary>
    private uint DigestAndCountTowardStep(uint digest, KeyValuePair<string, byte[]> entry)
    {
        byte[] name = OmapKeyEncoding.GetBytes(entry.Key);
        _stepBytes += Math.Max(EntryBytes, name.Length + entry.Value.Length);

        // The lengths distinguish "ab"+"c" from "a"+"bc".
        Span<byte> lengths = stackalloc byte[2 * sizeof(int)];
        BitConverter.TryWriteBytes(lengths, name.Length);
        BitConverter.TryWriteBytes(lengths[sizeof(int)..], entry.Value.Length);

        digest = Crc32C.Append(digest, lengths);
        digest = Crc32C.Append(digest, name);
        return Crc32C.Append(digest, entry.Value);
    }

    /// <summary>Starts the next read of a deep scrub, or completes the map if all entries have been read.</summary>
    private void ReadNext()
    {
        while (_reads.Count == 0)
        {
            _entryIndex++;
            if (_entryIndex >= _entries.Count)
            {
                _onComplete(_entries);
                return;
            }

            PlanReads(_entries[_entryIndex]);
        }

        PlannedRead read = _reads.Dequeue();
        _pg.Reads.Read(read.State, read.Offset, read.Length, ReadPurpose.Scrub, result => OnRead(read, result));
    }

    private void OnRead(PlannedRead read, DataRead result)
    {
        bool succeeded = result.Data?.Length == read.Length;
        ReadOnlyMemory<byte>? data = succeeded ? result.Data : null;

        ScrubEntry entry = _entries[_entryIndex];
        entry = _request.ClonesOnly ? AddCloneRead(entry, read, data) : AddHeadRead(entry, read, data);
        _entries[_entryIndex] = entry;

        if (entry.ReadFailed)
        {
            _reads.Clear();
        }

        ReadNext();
    }

    /// <param name="data">The bytes, or null if the read failed.</param>
    private ScrubEntry AddHeadRead(ScrubEntry entry, PlannedRead read, ReadOnlyMemory<byte>? data)
    {
        if (data is null)
        {
            return entry with { ReadFailed = true };
        }

        return _pg.Backend.AddToDigest(entry, read.Seed, read.Offset, data.Value);
    }

    /// <summary>
    /// Returns the scrub entry updated with the result of one read of the clone pass. That pass checks snapshot clones
    /// without blocking writes, so the object may have been written or its clones trimmed meanwhile.
    /// </summary>
    /// <param name="data">The bytes, or null if the read failed.</param>
    private ScrubEntry AddCloneRead(ScrubEntry entry, PlannedRead read, ReadOnlyMemory<byte>? data)
    {
        if (!IsUnchanged(entry))
        {
            // The object has been written, so its reads may have seen different versions.
            entry = ExcludeFromComparison(entry);
        }

        if (data is null)
        {
            return AddFailedCloneRead(entry, read);
        }

        // Replicas may share different data between their clones, so theirs only has to be readable. The data of
        // erasure-coded shards is compared.
        bool isShard = !_pg.Backend.HasWholeCopies;
        bool wasExcluded = entry.Version == Eversion.Zero;
        bool isCompared = isShard && !wasExcluded;
        return isCompared ? _pg.Backend.AddToDigest(entry, read.Seed, read.Offset, data.Value) : entry;
    }

    /// <summary>Returns the scrub entry marked as unreadable if the failed read was of an existing clone.</summary>
    private ScrubEntry AddFailedCloneRead(ScrubEntry entry, PlannedRead read)
    {
        // A clone that no longer exists was trimmed, which is not an error. An unreadable head is reported by the
        // next pass.
        bool isExistingClone = read.State.Snapshot != ObjectId.Head && _pg.Catalog.TryStat(_pg.Id, read.State, out _);
        return isExistingClone ? entry with { ReadFailed = true } : ExcludeFromComparison(entry);
    }

    /// <summary>Whether the object still has the version that its scrub entry records.</summary>
    private bool IsUnchanged(ScrubEntry entry)
    {
        return _pg.Catalog.TryStat(_pg.Id, entry.Object, out ObjectStat head) && head.Version == entry.Version;
    }

    private static ScrubEntry ExcludeFromComparison(ScrubEntry entry)
    {
        return entry with { Version = Eversion.Zero, Signature = null };
    }

    /// <summary>Queues the reads for the current entry.</summary>
    private void PlanReads(ScrubEntry entry)
    {
        // All copies derive the same seed for a chunk.
        ulong seed = ((ulong)_pg.Interval.Since.Value << 32) + _request.Sequence;
        if (_request.ClonesOnly)
        {
            PlanCloneReads(entry, seed);
        }
        else
        {
            EnqueueReads(entry.Object, from: 0, to: _pg.Backend.GetStoredBytes(entry.Size), seed);
        }
    }

    /// <summary>
    /// Queues the reads of the data that each snapshot clone does not share with the next newer clone or the head. On a
    /// replica, they only prove that the data is readable. On an erasure-coded shard, they are also combined into a
    /// seeded checksum (the signature), which is compared with the other shards.
    /// </summary>
    private void PlanCloneReads(ScrubEntry entry, ulong seed)
    {
        (ObjectId Id, ObjectStat Stat)[] newestFirst = ListHeadAndClones(entry.Object);
        bool isShard = !_pg.Backend.HasWholeCopies;
        if (isShard)
        {
            _entries[_entryIndex] = BeginShardSignature(entry, newestFirst, seed);
        }

        for (int i = 1; i < newestFirst.Length; i++)
        {
            // Each pair of states gets its own seed. A clone is in two pairs, so with one seed its errors would cancel
            // out.
            seed++;

            PlanUnsharedReads(clone: newestFirst[i], newer: newestFirst[i - 1], seed, isShard);
        }
    }

    /// <summary>
    /// Queues the reads of the ranges in which a clone differs from the next newer clone or the head.
    /// </summary>
    private void PlanUnsharedReads(
        (ObjectId Id, ObjectStat Stat) clone,
        (ObjectId Id, ObjectStat Stat) newer,
        ulong seed,
        bool isShard
    )
    {
        foreach (StoredRange range in _pg.Catalog.ListChangedRanges(_pg.Id, clone.Id))
        {
            ulong end = Math.Min(range.End, _pg.Backend.GetStoredBytes(clone.Stat.Size));
            EnqueueReads(clone.Id, range.Offset, end, seed);

            // Which data is shared may differ between shards. Reading the same range of both yields the signature of
            // their difference, which does not depend on that.
            if (isShard)
            {
                EnqueueReads(newer.Id, range.Offset, Math.Min(end, newer.Stat.Size), seed);
            }
        }
    }

    /// <summary>
    /// Gives a shard's entry the size of its largest state, and the signature of no data. If the object was written
    /// after it was listed, the entry gets no version instead, so that it is not compared.
    /// </summary>
    private ScrubEntry BeginShardSignature(ScrubEntry entry, (ObjectId Id, ObjectStat Stat)[] newestFirst, ulong seed)
    {
        ulong largestSize = newestFirst.Length == 0 ? 0 : newestFirst.Max(static state => state.Stat.Size);
        entry = entry with { Size = largestSize };

        bool isUnchanged = newestFirst.Length > 0 && newestFirst[0].Stat.Version == entry.Version;
        if (!isUnchanged)
        {
            return entry with { Version = Eversion.Zero };
        }

        return _pg.Backend.AddToDigest(entry, seed, offset: 0, data: default);
    }

    private void EnqueueReads(ObjectId state, ulong from, ulong to, ulong seed)
    {
        for (ulong offset = from; offset < to; offset += ReadBytes)
        {
            ulong end = Math.Min(to, offset + ReadBytes);
            _reads.Enqueue(new PlannedRead(state, offset, (int)(end - offset), seed));
        }
    }

    /// <summary>
    /// A range of a head or clone that is still to be read, with the seed for adding it to the digest.
    /// </summary>
    private readonly record struct PlannedRead(ObjectId State, ulong Offset, int Length, ulong Seed);
}
