using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Index;

namespace Cairn.Store.Reading;

/// <summary>Lists an omap as a head or a clone sees it. See <see cref="OmapTable"/>.</summary>
/// <param name="generation">The clone's generation, or 0 for the current values.</param>
internal sealed class OmapLister(IndexReader index, ulong omap, ulong generation)
{
    /// <summary>
    /// A clone's entries are read in batches of at most this many, because many of them may not have existed yet.
    /// </summary>
    private const int MaxBatch = 1024;

    private const int MaxWindowLeaves = 16;

    private readonly RecordKey _key = new();

    /// <summary>
    /// Returns the first entries of a range. The index is only scanned forward, so a reverse listing reads it in
    /// windows.
    /// </summary>
    public List<KeyValuePair<string, byte[]>> List(OmapRange range, int max)
    {
        if (!range.IsReverse)
        {
            return List(range.From, range.To, max);
        }

        List<KeyValuePair<string, byte[]>> found = [];
        for (int leaves = 1; !range.IsEmpty && found.Count < max; leaves = Math.Min(2 * leaves, MaxWindowLeaves))
        {
            string start = FindWindowStart(RecordKind.Omap, range, leaves);
            start =
                generation == 0 ? start : FindWindowStart(RecordKind.OmapHistory, range with { From = start }, leaves);
            found.AddRange(Enumerable.Reverse(List(start, range.To, int.MaxValue)).Take(max - found.Count));
            range = range with { To = start };
        }

        return found;
    }

    /// <summary>Returns a key in the range from which a limited number of records follow.</summary>
    private string FindWindowStart(RecordKind kind, OmapRange range, int leaves)
    {
        // Without its terminator, the end is not above a separator that is read as the same text.
        byte[] end = range.To is null
            ? _key.Begin(kind).Number(omap).ToPrefixEnd()
            : _key.Begin(kind).Number(omap).Text(range.To).Bytes[..^1].ToArray();
        byte[] start = index.FindWindowStart(end, leaves);
        if (start.SequenceCompareTo(_key.Begin(kind).Number(omap).Text(range.From).Bytes) <= 0)
        {
            return range.From;
        }

        var fields = new RecordKeyReader(start);
        fields.ReadNumber();
        return fields.ReadText() is var key && range.Contains(key) ? key : range.From;
    }

    /// <summary>Returns the first entries from a key, which is inclusive, up to another, which is exclusive.</summary>
    private List<KeyValuePair<string, byte[]>> List(string from, string? to, int max)
    {
        if (generation == 0)
        {
            return Read(RecordKind.Omap, from, to, max)!;
        }

        List<KeyValuePair<string, byte[]>> found = [];
        for (string? start = from; start is not null && found.Count < max; )
        {
            int batch = Math.Min(max - found.Count, MaxBatch);
            List<KeyValuePair<string, byte[]?>> old = Read(RecordKind.OmapHistory, start, to, batch);
            string? end = old.Count == batch ? old[^1].Key + '\0' : null;
            List<KeyValuePair<string, byte[]?>> current = Read(RecordKind.Omap, start, end ?? to, batch);
            end = current.Count == batch ? current[^1].Key + '\0' : end;
            found.AddRange(
                old.Where(e => end is null || Utf8Order.Instance.Compare(e.Key, end) < 0)
                    .UnionBy(current, static e => e.Key)
                    .Where(static e => e.Value is not null)
                    .OrderBy(static e => e.Key, Utf8Order.Instance)
                    .Take(max - found.Count)!
            );
            start = end;
        }

        return found;
    }

    /// <returns>The entries. In the history, a null value means that the key did not exist.</returns>
    private List<KeyValuePair<string, byte[]?>> Read(RecordKind kind, string from, string? to, int max)
    {
        List<KeyValuePair<string, byte[]?>> entries = [];
        byte[] end = to is null
            ? _key.Begin(kind).Number(omap).ToPrefixEnd()
            : _key.Begin(kind).Number(omap).Text(to).ToArray();
        index.Scan(new IndexScan(_key.Begin(kind).Number(omap).Text(from).ToArray(), end, (key, value) =>
            {
                var fields = new RecordKeyReader(key);
                fields.ReadNumber();
                string name = fields.ReadText();
                if (
                    kind == RecordKind.Omap
                    || (fields.ReadNumber() >= generation && (entries.Count == 0 || entries[^1].Key != name))
                )
                {
                    entries.Add(new(name, value.SequenceEqual(OmapTable.Absent) ? null : RecordWriter.Unwrap(value)));
                }

                return entries.Count < max;
            }));
        return entries;
    }
}
