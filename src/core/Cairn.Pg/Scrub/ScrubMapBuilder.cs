using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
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

    /// <summary>
    /// The metadata that one step examines, about 0.1 ms of work, and the least that an entry counts as.
    /// </summary>
    private const int StepBytes = 32 << 10;
    private const int EntryBytes = 256;

    private readonly PgContext _pg;
    private readonly ScrubRequest _request;
    private readonly Action<IReadOnlyList<ScrubEntry>> _onComplete;
    private readonly List<ScrubEntry> _entries = [];
    private readonly Queue<(ObjectId State, ulong Offset, ulong End, ulong Seed)> _parts = [];
    private int _reading = -1;
    private long _stepBytes;

    private ScrubMapBuilder(PgContext pg, ScrubRequest request, Action<IReadOnlyList<ScrubEntry>> onComplete)
    {
        _pg = pg;
        _request = request;
        _onComplete = onComplete;
    }

    /// <param name="onComplete">Called once, unless the interval ends first.</param>
    public static void Build(PgContext pg, ScrubRequest request, Action<IReadOnlyList<ScrubEntry>> onComplete)
    {
        var builder = new ScrubMapBuilder(pg, request, onComplete);
        builder.ContinueListing(builder.ListChunk(request.After, request.UpTo).GetEnumerator());
    }

    private void ContinueListing(IEnumerator<ObjectId> pauses)
    {
        _stepBytes = 0;
        if (pauses.MoveNext())
        {
            // An empty read waits for the scrub's share of the disk.
            _pg.Reads.Read(pauses.Current, 0, 0, ReadPurpose.Scrub, _ => ContinueListing(pauses));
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
    /// Adds the entries. A write between two steps may make one wrong, but it also preempts the chunk.
    /// </summary>
    /// <returns>The object at the end of each step but the last.</returns>
    private IEnumerable<ObjectId> ListChunk(ObjectId? after, ObjectId? upTo)
    {
        for (bool hasMore = true; hasMore; )
        {
            var batch = _pg.Catalog.ListObjects(_pg.Id, after, ListBatch);
            foreach (var (id, stat) in batch)
            {
                if (upTo is not null && id.CompareTo(upTo) > 0)
                {
                    yield break;
                }

                if (!_request.ClonesOnly)
                {
                    foreach (ObjectId pause in AddEntry(id, stat))
                    {
                        yield return pause;
                    }
                }
                else if (stat.OlderClone != 0)
                {
                    _entries.Add(new ScrubEntry(id, stat.Version, 0, 0, 0, 0, ReadFailed: false));
                }

                after = id;
            }

            hasMore = batch.Count == ListBatch;
        }
    }

    private void ReadNext()
    {
        while (_parts.Count == 0 && ++_reading < _entries.Count)
        {
            EnqueueReads(_entries[_reading]);
        }

        if (_parts.Count == 0)
        {
            _onComplete(_entries);
            return;
        }

        (ObjectId state, ulong offset, ulong end, ulong seed) = _parts.Dequeue();
        int length = (int)(end - offset);
        _pg.Reads.Read(state, offset, length, ReadPurpose.Scrub, read =>
        {
            ScrubEntry entry = _entries[_reading];
            if (
                _request.ClonesOnly
                && !(_pg.Catalog.TryStat(_pg.Id, entry.Object, out ObjectStat head) && head.Version == entry.Version)
            )
            {
                // The parts may be of different versions.
                entry = entry with { Version = Eversion.Zero, Signature = default };
            }

            if (read.Data is { } data && data.Length == length)
            {
                bool isCompared =
                    !_request.ClonesOnly || (!_pg.Backend.HasWholeCopies && entry.Version != Eversion.Zero);
                entry = isCompared ? _pg.Backend.AddToDigest(entry, seed, offset, data) : entry;
            }
            else if (
                !_request.ClonesOnly || (state.Snapshot != ObjectId.Head && _pg.Catalog.TryStat(_pg.Id, state, out _))
            )
            {
                entry = entry with { ReadFailed = true };
                _parts.Clear();
            }
            else
            {
                // It was trimmed, or the next pass reports it.
                entry = entry with { Version = Eversion.Zero, Signature = default };
            }

            _entries[_reading] = entry;
            ReadNext();
        });
    }

    /// <summary>
    /// Queues the ranges to read. For clones, only unshared data is read. Which data is shared may differ between
    /// replicas, so it is not compared. Shards add the same ranges of the next newer state, which yields the signature
    /// of the difference, and that is a codeword.
    /// </summary>
    private void EnqueueReads(ScrubEntry entry)
    {
        ulong seed = ((ulong)_pg.Interval.Since.Value << 32) + _request.Sequence;
        if (!_request.ClonesOnly)
        {
            EnqueueReads(entry.Object, 0, _pg.Backend.GetStoredBytes(entry.Size), seed);
            return;
        }

        (ObjectId Id, ObjectStat Stat)[] states =
        [
            .. ObjectCloneQuery.ListHeadAndClones(_pg.Catalog, _pg.Id, entry.Object),
        ];
        if (!_pg.Backend.HasWholeCopies)
        {
            entry = entry with { Size = states.Select(static s => s.Stat.Size).DefaultIfEmpty().Max() };
            bool isUnchanged = states is [var head, ..] && head.Stat.Version == entry.Version;
            _entries[_reading] = isUnchanged
                ? _pg.Backend.AddToDigest(entry, seed, 0, default)
                : entry with
                {
                    Version = Eversion.Zero,
                };
        }

        foreach (
            ((ObjectId clone, ObjectStat stat), (ObjectId newer, ObjectStat newerStat)) in states.Skip(1).Zip(states)
        )
        {
            seed++; // With the same seed, an error in a clone would cancel out between its two differences.
            foreach (StoredRange range in _pg.Catalog.ListChangedRanges(_pg.Id, clone))
            {
                ulong end = Math.Min(range.End, _pg.Backend.GetStoredBytes(stat.Size));
                EnqueueReads(clone, range.Offset, end, seed);
                EnqueueReads(newer, range.Offset, _pg.Backend.HasWholeCopies ? 0 : Math.Min(end, newerStat.Size), seed);
            }
        }
    }

    private void EnqueueReads(ObjectId state, ulong from, ulong to, ulong seed)
    {
        for (ulong at = from; at < to; at += ReadBytes)
        {
            _parts.Enqueue((state, at, Math.Min(to, at + ReadBytes), seed));
        }
    }

    /// <summary>
    /// Adds an object's entry. The digest of its xattrs also covers everything in its clones except their data.
    /// </summary>
    private IEnumerable<ObjectId> AddEntry(ObjectId head, ObjectStat headStat)
    {
        (uint xattrDigest, uint omapDigest) = (0, 0);
        (ObjectId Id, ObjectStat Stat)[] versions = headStat.HasSnapshotHistory
            ? [.. ObjectCloneQuery.ListHeadAndClones(_pg.Catalog, _pg.Id, head)]
            : [(head, headStat)];
        foreach ((ObjectId id, ObjectStat stat) in versions)
        {
            (uint xattrs, uint omap) = (_pg.Catalog.GetXattrs(_pg.Id, id).Aggregate(0u, AppendToDigest), 0);
            foreach (KeyValuePair<string, byte[]> entry in OmapReader.Read(_pg, id, after: null))
            {
                omap = AppendToDigest(omap, entry);
                if (_stepBytes >= StepBytes)
                {
                    yield return head;
                }
            }

            bool isHead = id.Snapshot == ObjectId.Head;
            omapDigest = isHead ? omap : omapDigest;
            xattrDigest = headStat.HasSnapshotHistory
                ? AppendVersion(xattrDigest, id, stat, xattrs, isHead ? 0 : omap)
                : xattrs;
            if ((_stepBytes += EntryBytes) >= StepBytes)
            {
                yield return head;
            }
        }

        _entries.Add(
            new ScrubEntry(
                head,
                headStat.Version,
                headStat.Size,
                xattrDigest,
                omapDigest,
                DataDigest: 0,
                ReadFailed: false
            )
        );
    }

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

    // Include the lengths to distinguish "ab"+"c" from "a"+"bc".
    private uint AppendToDigest(uint digest, KeyValuePair<string, byte[]> entry)
    {
        byte[] name = OmapKeyEncoding.GetBytes(entry.Key);
        Span<byte> lengths = stackalloc byte[8];
        BitConverter.TryWriteBytes(lengths, name.Length);
        BitConverter.TryWriteBytes(lengths[4..], entry.Value.Length);
        _stepBytes += Math.Max(EntryBytes, name.Length + entry.Value.Length);
        return Crc32C.Append(Crc32C.Append(Crc32C.Append(digest, lengths), name), entry.Value);
    }
}
