using System.Text;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Builds the local scrub map of a chunk. It reads the metadata immediately; a deep scrub then reads the data incrementally.
/// </summary>
internal sealed class ScrubMapBuilder
{
    private const int ReadBytes = 1 << 20;
    private const int ListBatch = 64;

    private readonly PgContext _pg;
    private readonly ScrubRequest _request;
    private readonly Action<IReadOnlyList<ScrubEntry>> _onComplete;
    private readonly List<ScrubEntry> _entries = [];
    private readonly Queue<(ObjectId State, ulong Offset, ulong End)> _parts = [];
    private int _reading = -1;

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
        builder.ListChunk(request.After, request.UpTo);
        if (request.Deep)
        {
            builder.ReadNext();
        }
        else
        {
            onComplete(builder._entries);
        }
    }

    private void ListChunk(ObjectId? after, ObjectId? upTo)
    {
        while (true)
        {
            var batch = _pg.Catalog.ListObjects(_pg.Id, after, ListBatch);
            foreach (var (id, stat) in batch)
            {
                if (upTo is not null && id.CompareTo(upTo) > 0)
                {
                    return;
                }

                if (!_request.ClonesOnly)
                {
                    uint xattrs = stat.HasSnapshotHistory ? ComputeClonesDigest(id) : ComputeXattrDigest(id);
                    _entries.Add(
                        new ScrubEntry(id, stat.Version, stat.Size, xattrs, ComputeOmapDigest(id), DataDigest: 0, ReadFailed: false));
                }
                else if (stat.OlderClone != 0)
                {
                    _entries.Add(new ScrubEntry(id, stat.Version, 0, 0, 0, 0, ReadFailed: false));
                }
            }

            if (batch.Count < ListBatch)
            {
                return;
            }

            after = batch[^1].Id;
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

        (ObjectId clone, ulong offset, ulong end) = _parts.Dequeue();
        int length = (int)Math.Min(ReadBytes, end - offset);
        _pg.Reads.Read(clone, offset, length, ReadPurpose.Scrub, read =>
        {
            ScrubEntry entry = _entries[_reading];
            if (read.Data is { } data && data.Length == length)
            {
                _entries[_reading] = clone.Snapshot != ObjectId.Head
                    ? entry
                    : entry with { DataDigest = Crc32C.Append(entry.DataDigest, data.Span) };
            }
            else if (clone.Snapshot == ObjectId.Head || _pg.Catalog.TryStat(_pg.Id, clone, out _)) // Otherwise it was trimmed.
            {
                _entries[_reading] = entry with { ReadFailed = true };
                _parts.Clear();
            }

            ReadNext();
        });
    }

    /// <summary>
    /// Queues the ranges to read. For clones, only unshared data is read, to verify that it is readable. Which data is shared may differ
    /// between replicas, so it is not compared.
    /// </summary>
    private void EnqueueReads(ScrubEntry entry)
    {
        if (!_request.ClonesOnly)
        {
            EnqueueReads(entry.Object, new StoredRange(0, entry.Size));
            return;
        }

        foreach ((ObjectId clone, _) in ObjectCloneQuery.ListHeadAndClones(_pg.Catalog, _pg.Id, entry.Object).Skip(1))
        {
            foreach (StoredRange range in _pg.Catalog.ListChangedRanges(_pg.Id, clone))
            {
                EnqueueReads(clone, range);
            }
        }
    }

    private void EnqueueReads(ObjectId clone, StoredRange range)
    {
        for (ulong at = range.Offset; at < range.End; at += ReadBytes)
        {
            _parts.Enqueue((clone, at, Math.Min(range.End, at + ReadBytes)));
        }
    }

    /// <summary>Computes a digest of the object's xattrs, and of everything in its clones except their data.</summary>
    private uint ComputeClonesDigest(ObjectId head)
    {
        uint digest = 0;
        Span<byte> fields = stackalloc byte[48];
        foreach ((ObjectId id, ObjectStat stat) in ObjectCloneQuery.ListHeadAndClones(_pg.Catalog, _pg.Id, head))
        {
            BitConverter.TryWriteBytes(fields, id.Snapshot);
            BitConverter.TryWriteBytes(fields[8..], stat.Since);
            BitConverter.TryWriteBytes(fields[16..], stat.Size);
            BitConverter.TryWriteBytes(fields[24..], stat.Version.Version);
            BitConverter.TryWriteBytes(fields[32..], stat.IsWhiteout ? 1 : 0);
            BitConverter.TryWriteBytes(fields[36..], ComputeXattrDigest(id));
            BitConverter.TryWriteBytes(fields[40..], id.Snapshot == ObjectId.Head ? 0 : ComputeOmapDigest(id));
            fields[44..].Clear();
            digest = Crc32C.Append(digest, fields);
        }

        return digest;
    }

    private uint ComputeXattrDigest(ObjectId id) => ComputeDigest(_pg.Catalog.GetXattrs(_pg.Id, id));

    private uint ComputeOmapDigest(ObjectId id) => ComputeDigest(OmapReader.Read(_pg, id, after: null));

    // Include the lengths to distinguish "ab"+"c" from "a"+"bc".
    private static uint ComputeDigest(IEnumerable<KeyValuePair<string, byte[]>> values)
    {
        uint digest = 0;
        Span<byte> lengths = stackalloc byte[8];
        foreach (var (key, value) in values)
        {
            byte[] name = Encoding.UTF8.GetBytes(key);
            BitConverter.TryWriteBytes(lengths, name.Length);
            BitConverter.TryWriteBytes(lengths[4..], value.Length);
            digest = Crc32C.Append(Crc32C.Append(Crc32C.Append(digest, lengths), name), value);
        }

        return digest;
    }
}
