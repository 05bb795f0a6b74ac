using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Index;

namespace Cairn.Store.Reading;

/// <summary>Lists an omap as a head or a clone sees it. See <see cref="OmapTable"/>.</summary>
/// <param name="scan">Completes a scan.</param>
/// <param name="generation">The clone's generation, or 0 for the current values.</param>
internal sealed class OmapLister(Action<IndexScan> scan, ulong omap, ulong generation)
{
    /// <summary>A clone's entries are read in batches of at most this many, because many of them may not have existed yet.</summary>
    private const int MaxBatch = 1024;

    private readonly RecordKey _key = new();

    /// <summary>Returns the first entries from a key, which is inclusive, up to another, which is exclusive.</summary>
    public List<KeyValuePair<string, byte[]>> List(string from, string? to, int max)
    {
        if (generation == 0)
        {
            return Read(RecordKind.Omap, from, to, max)!;
        }

        List<KeyValuePair<string, byte[]>> found = [];
        for (string? start = from; start is not null && found.Count < max;)
        {
            int batch = Math.Min(max - found.Count, MaxBatch);
            List<KeyValuePair<string, byte[]?>> old = Read(RecordKind.OmapHistory, start, to, batch);
            string? end = old.Count == batch ? old[^1].Key + '\0' : null;
            List<KeyValuePair<string, byte[]?>> current = Read(RecordKind.Omap, start, end ?? to, batch);
            end = current.Count == batch ? current[^1].Key + '\0' : end;
            found.AddRange(old.Where(e => end is null || Utf8Order.Instance.Compare(e.Key, end) < 0).UnionBy(current, static e => e.Key)
                .Where(static e => e.Value is not null).OrderBy(static e => e.Key, Utf8Order.Instance).Take(max - found.Count)!);
            start = end;
        }

        return found;
    }

    /// <returns>The entries. In the history, a null value means that the key did not exist.</returns>
    private List<KeyValuePair<string, byte[]?>> Read(RecordKind kind, string from, string? to, int max)
    {
        List<KeyValuePair<string, byte[]?>> entries = [];
        byte[] end = to is null ? _key.Begin(kind).Number(omap).ToPrefixEnd() : _key.Begin(kind).Number(omap).Text(to).ToArray();
        scan(new IndexScan(_key.Begin(kind).Number(omap).Text(from).ToArray(), end, (key, value) =>
        {
            var fields = new RecordKeyReader(key);
            fields.ReadNumber();
            string name = fields.ReadText();
            if (kind == RecordKind.Omap || (fields.ReadNumber() >= generation && (entries.Count == 0 || entries[^1].Key != name)))
            {
                entries.Add(new(name, value.SequenceEqual(OmapTable.Absent) ? null : RecordWriter.Unwrap(value)));
            }

            return entries.Count < max;
        }));
        return entries;
    }
}
