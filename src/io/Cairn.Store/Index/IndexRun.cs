namespace Cairn.Store.Index;

/// <summary>
/// A sorted run: tables whose key ranges do not overlap, in order. A newer run overrides the older ones.
/// </summary>
internal sealed class IndexRun(IReadOnlyList<IndexTable> tables)
{
    public IReadOnlyList<IndexTable> Tables => tables;

    public long Bytes { get; } = tables.Sum(static t => t.Bytes);

    public long Records { get; } = tables.Sum(static t => (long)t.Records);

    /// <summary>Returns the index of the first table that ends at or after the key, or the number of tables.</summary>
    public int Seek(ReadOnlySpan<byte> key)
    {
        int low = 0;
        int high = tables.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (key.SequenceCompareTo(tables[middle].Last) > 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    /// <summary>Returns the table whose range includes the key, or null.</summary>
    public IndexTable? Find(ReadOnlySpan<byte> key)
    {
        int at = Seek(key);
        if (at == tables.Count)
        {
            return null;
        }

        IndexTable table = tables[at];
        return key.SequenceCompareTo(table.First) >= 0 ? table : null;
    }

    /// <summary>Returns the part of the run that starts at this key.</summary>
    public IndexRun From(byte[] key)
    {
        List<IndexTable> remaining = [];
        for (int i = Seek(key); i < tables.Count; i++)
        {
            IndexTable table = tables[i];
            bool startsBeforeKey = key.SequenceCompareTo(table.First) > 0;
            remaining.Add(startsBeforeKey ? table with { First = key } : table);
        }

        return new IndexRun(remaining);
    }
}
