using Cairn.Objects.Binary;

namespace Cairn.Store.Catalog;

/// <summary>
/// A range of sort hashes, including both bounds, and the keyspace that has its objects, or 0 if it has none.
/// </summary>
internal readonly record struct KeyspaceRange(uint First, uint Last, ulong Keyspace)
{
    public bool Contains(uint sortHash) => sortHash >= First && sortHash <= Last;
}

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

    /// <summary>Returns the range that includes a hash.</summary>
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

    /// <summary>
    /// Maps the hashes of a range to its keyspace, and joins neighboring ranges that have the same keyspace.
    /// </summary>
    public void Assign(KeyspaceRange range)
    {
        // The map is rebuilt from its part before the range, the range itself, and its part after the range.
        IEnumerable<KeyspaceRange> before = Clip(0, range.First - 1L);
        IEnumerable<KeyspaceRange> after = Clip(range.Last + 1L, uint.MaxValue);

        List<KeyspaceRange> joined = [];
        foreach (KeyspaceRange next in before.Append(range).Concat(after))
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

        _ranges = [.. joined];

        // Lookups use a copy of the first range, which saves them a CPU cache miss.
        _first = joined[0];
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
            uint first = reader.ReadUInt32();
            uint last = reader.ReadUInt32();
            ulong keyspace = reader.ReadVarUInt();
            Assign(new KeyspaceRange(first, last, keyspace));
        }
    }

    /// <summary>Enumerates the parts of the ranges that are within the inclusive bounds.</summary>
    private IEnumerable<KeyspaceRange> Clip(long first, long last)
    {
        foreach (KeyspaceRange range in _ranges)
        {
            long clippedFirst = Math.Max(range.First, first);
            long clippedLast = Math.Min(range.Last, last);
            if (clippedFirst <= clippedLast)
            {
                yield return range with
                {
                    First = (uint)clippedFirst,
                    Last = (uint)clippedLast,
                };
            }
        }
    }
}
