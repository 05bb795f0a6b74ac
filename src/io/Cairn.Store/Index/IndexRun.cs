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
        (int low, int high) = (0, tables.Count);
        while (low < high)
        {
            int middle = (low + high) / 2;
            (low, high) = key.SequenceCompareTo(tables[middle].Last) > 0 ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    /// <summary>Returns the table whose range includes the key, or null.</summary>
    public IndexTable? Find(ReadOnlySpan<byte> key) =>
        Seek(key) is var at && at < tables.Count && key.SequenceCompareTo(tables[at].First) >= 0 ? tables[at] : null;

    /// <summary>Returns the part of the run that starts at this key.</summary>
    public IndexRun From(byte[] key) =>
        new([.. tables.Skip(Seek(key)).Select(t => key.SequenceCompareTo(t.First) > 0 ? t with { First = key } : t)]);
}
