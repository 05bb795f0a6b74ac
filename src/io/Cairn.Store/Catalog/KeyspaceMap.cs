using Cairn.Objects.Binary;

namespace Cairn.Store.Catalog;

/// <summary>
/// A range of sort hashes, including both bounds, and the keyspace that has its objects, or 0 if it has none.
/// </summary>
internal readonly record struct KeyspaceRange(uint First, uint Last, ulong Keyspace);

/// <summary>
/// Maps the hashes of a collection to the keyspaces in which its objects are stored. The keys of objects name a
/// keyspace instead of the collection, so splitting or removing a PG changes only this map.
/// </summary>
internal sealed class KeyspaceMap
{
    /// <summary>The ranges, in order. They cover all hashes. Only a split creates a second one.</summary>
    private KeyspaceRange[] _ranges = [new(0, uint.MaxValue, 0)];

    /// <summary>A copy of the first range, which saves almost every lookup a CPU cache miss.</summary>
    private KeyspaceRange _first = new(0, uint.MaxValue, 0);

    public KeyspaceRange Find(uint sortHash)
    {
        if (sortHash <= _first.Last)
        {
            return _first;
        }

        int at = 0;
        while (_ranges[at].Last < sortHash)
        {
            at++;
        }

        return _ranges[at];
    }

    /// <summary>Returns the ranges that have a keyspace, clipped to the given bounds.</summary>
    public KeyspaceRange[] List(uint first = 0, uint last = uint.MaxValue) =>
        [.. Clip(first, last).Where(static r => r.Keyspace != 0)];

    public void Assign(KeyspaceRange range)
    {
        List<KeyspaceRange> joined = [];
        foreach (
            KeyspaceRange next in Clip(0, range.First - 1L).Append(range).Concat(Clip(range.Last + 1L, uint.MaxValue))
        )
        {
            if (joined.Count > 0 && joined[^1].Keyspace == next.Keyspace)
            {
                joined[^1] = joined[^1] with { Last = next.Last };
            }
            else
            {
                joined.Add(next);
            }
        }

        (_ranges, _first) = ([.. joined], joined[0]);
    }

    public void Encode(ByteWriter writer)
    {
        foreach (KeyspaceRange range in List())
        {
            writer.WriteUInt32(range.First);
            writer.WriteUInt32(range.Last);
            writer.WriteVarUInt(range.Keyspace);
        }
    }

    /// <summary>Decodes the rest of a record.</summary>
    public void Decode(ByteReader reader)
    {
        while (reader.Remaining > 0)
        {
            Assign(new KeyspaceRange(reader.ReadUInt32(), reader.ReadUInt32(), reader.ReadVarUInt()));
        }
    }

    private IEnumerable<KeyspaceRange> Clip(long first, long last) =>
        _ranges
            .Where(r => Math.Max(r.First, first) <= Math.Min(r.Last, last))
            .Select(r => r with { First = (uint)Math.Max(r.First, first), Last = (uint)Math.Min(r.Last, last) });
}
