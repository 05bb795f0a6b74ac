using System.Text;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Builds this copy's scrub map of a chunk. It reads the metadata at once. A deep scrub then reads the data piece by piece.
/// </summary>
internal sealed class ScrubMapBuilder
{
    private const int ReadBytes = 1 << 20;
    private const int ListBatch = 64;

    private readonly PgContext _pg;
    private readonly ScrubRequest _request;
    private readonly Action<IReadOnlyList<ScrubEntry>> _then;
    private readonly List<ScrubEntry> _entries = [];
    private readonly Queue<(ObjectId State, ulong Offset, ulong End)> _parts = [];
    private int _reading = -1;

    private ScrubMapBuilder(PgContext pg, ScrubRequest request, Action<IReadOnlyList<ScrubEntry>> then)
    {
        _pg = pg;
        _request = request;
        _then = then;
    }

    /// <param name="then">Called once, unless the interval ends before.</param>
    public static void Build(PgContext pg, ScrubRequest request, Action<IReadOnlyList<ScrubEntry>> then)
    {
        var builder = new ScrubMapBuilder(pg, request, then);
        builder.List(request.After, request.UpTo);
        if (request.Deep)
        {
            builder.ReadNext();
        }
        else
        {
            then(builder._entries);
        }
    }

    private void List(ObjectId? after, ObjectId? upTo)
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

                if (!_request.OfKept)
                {
                    uint xattrs = stat.HasPast ? StatesDigest(id) : XattrDigest(id);
                    _entries.Add(new ScrubEntry(id, stat.Version, stat.Size, xattrs, OmapDigest(id), DataDigest: 0, ReadFailed: false));
                }
                else if (stat.Older != 0)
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
            AddParts(_entries[_reading]);
        }

        if (_parts.Count == 0)
        {
            _then(_entries);
            return;
        }

        (ObjectId state, ulong offset, ulong end) = _parts.Dequeue();
        int length = (int)Math.Min(ReadBytes, end - offset);
        _pg.Reads.Read(state, offset, length, ReadPurpose.Scrub, read =>
        {
            ScrubEntry entry = _entries[_reading];
            if (read.Data is { } data && data.Length == length)
            {
                _entries[_reading] = state.Snapshot != ObjectId.Head
                    ? entry
                    : entry with { DataDigest = Crc32C.Append(entry.DataDigest, data.Span) };
            }
            else if (state.Snapshot == ObjectId.Head || _pg.Catalog.TryStat(_pg.Id, state, out _)) // Otherwise it was trimmed.
            {
                _entries[_reading] = entry with { ReadFailed = true };
                _parts.Clear();
            }

            ReadNext();
        });
    }

    /// <summary>
    /// Of older states only what they don't share is read, to see that it can be: what that is may differ from copy to copy, and is not
    /// compared.
    /// </summary>
    private void AddParts(ScrubEntry entry)
    {
        if (!_request.OfKept)
        {
            AddParts(entry.Object, new StoredRange(0, entry.Size));
            return;
        }

        foreach ((ObjectId state, _) in ObjectStates.List(_pg.Catalog, _pg.Id, entry.Object).Skip(1))
        {
            foreach (StoredRange range in _pg.Catalog.ListChanges(_pg.Id, state))
            {
                AddParts(state, range);
            }
        }
    }

    private void AddParts(ObjectId state, StoredRange range)
    {
        for (ulong at = range.Offset; at < range.End; at += ReadBytes)
        {
            _parts.Enqueue((state, at, Math.Min(range.End, at + ReadBytes)));
        }
    }

    /// <summary>A digest of the object's xattrs, and of everything in its older states except their data.</summary>
    private uint StatesDigest(ObjectId head)
    {
        uint digest = 0;
        Span<byte> fields = stackalloc byte[48];
        foreach ((ObjectId id, ObjectStat stat) in ObjectStates.List(_pg.Catalog, _pg.Id, head))
        {
            BitConverter.TryWriteBytes(fields, id.Snapshot);
            BitConverter.TryWriteBytes(fields[8..], stat.Since);
            BitConverter.TryWriteBytes(fields[16..], stat.Size);
            BitConverter.TryWriteBytes(fields[24..], stat.Version.Version);
            BitConverter.TryWriteBytes(fields[32..], stat.IsGone ? 1 : 0);
            BitConverter.TryWriteBytes(fields[36..], XattrDigest(id));
            BitConverter.TryWriteBytes(fields[40..], id.Snapshot == ObjectId.Head ? 0 : OmapDigest(id));
            fields[44..].Clear();
            digest = Crc32C.Append(digest, fields);
        }

        return digest;
    }

    private uint XattrDigest(ObjectId id) => Digest(_pg.Catalog.GetXattrs(_pg.Id, id));

    private uint OmapDigest(ObjectId id) => Digest(OmapEntries.Read(_pg, id, after: null));

    // Lengths keep "ab"+"c" apart from "a"+"bc".
    private static uint Digest(IEnumerable<KeyValuePair<string, byte[]>> values)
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
