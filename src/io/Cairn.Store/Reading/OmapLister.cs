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

    private bool IsClone => generation != 0;

    /// <summary>Returns the first entries of a range, in its direction.</summary>
    public List<KeyValuePair<string, byte[]>> List(OmapRange range, int max) =>
        range.IsReverse ? ListReverse(range, max) : ListForward(range.From, range.To, max);

    /// <summary>
    /// Returns the last entries of a range, in descending order. The index is only scanned forward, so the range is
    /// read in windows. They move from its end toward its start, and double in size up to a limit.
    /// </summary>
    private List<KeyValuePair<string, byte[]>> ListReverse(OmapRange range, int max)
    {
        List<KeyValuePair<string, byte[]>> found = [];

        // A window is measured in leaves, which are the pages of the index that hold the records.
        int windowLeaves = 1;
        while (!range.IsEmpty && found.Count < max)
        {
            string start = FindWindowStart(RecordKind.Omap, range, windowLeaves);

            // A snapshot clone also reads the history, which holds the old values of keys that have changed since. The
            // window is narrowed again, so that it does not span too many of those records either.
            if (IsClone)
            {
                start = FindWindowStart(RecordKind.OmapHistory, range with { From = start }, windowLeaves);
            }

            List<KeyValuePair<string, byte[]>> window = ListForward(start, range.To, max: int.MaxValue);
            window.Reverse();
            found.AddRange(window.Take(max - found.Count));

            range = range with { To = start };
            windowLeaves = Math.Min(2 * windowLeaves, MaxWindowLeaves);
        }

        return found;
    }

    /// <summary>Returns the lowest key that a read has not covered, or null if it did not reach its limit.</summary>
    private static string? FindCutoff(List<KeyValuePair<string, byte[]?>> entries, int limit) =>
        entries.Count == limit ? entries[^1].Key + '\0' : null;

    /// <returns>Null if the record is an old value which says that the key did not exist.</returns>
    private static byte[]? DecodeValue(ReadOnlySpan<byte> record) =>
        record.SequenceEqual(OmapTable.Absent) ? null : RecordWriter.Unwrap(record);

    /// <summary>
    /// Combines the history with the current entries. If both have a key, the history wins. Entries of the history at
    /// or after <paramref name="end"/> are left out, and so are the keys that did not exist when the clone was created.
    /// </summary>
    private static IEnumerable<KeyValuePair<string, byte[]>> Overlay(
        List<KeyValuePair<string, byte[]?>> history,
        List<KeyValuePair<string, byte[]?>> current,
        string? end
    )
    {
        var historyInRange = history.Where(entry => end is null || Utf8Order.Instance.Compare(entry.Key, end) < 0);
        var combined = historyInRange.UnionBy(current, static entry => entry.Key);
        var existing = combined.Where(static entry => entry.Value is not null);
        return existing.OrderBy(static entry => entry.Key, Utf8Order.Instance)!;
    }

    /// <summary>Returns a key in the range from which a limited number of records follow.</summary>
    private string FindWindowStart(RecordKind kind, OmapRange range, int leaves)
    {
        // The terminator of the end key is cut off, so that the end is not above a separator of the index that is read
        // as the same text.
        byte[] end = range.To is null ? GetPrefix(kind).ToPrefixEnd() : GetKey(kind, range.To).Bytes[..^1].ToArray();
        byte[] start = index.FindWindowStart(end, leaves);
        if (start.SequenceCompareTo(GetKey(kind, range.From).Bytes) <= 0)
        {
            return range.From;
        }

        var fields = new RecordKeyReader(start);
        fields.ReadNumber(); // This skips the omap ID.
        string key = fields.ReadText();
        return range.Contains(key) ? key : range.From;
    }

    /// <summary>Returns the first entries from a key, which is inclusive, up to another, which is exclusive.</summary>
    private List<KeyValuePair<string, byte[]>> ListForward(string from, string? to, int max)
    {
        if (!IsClone)
        {
            return Read(RecordKind.Omap, from, to, max)!;
        }

        // A clone combines the current values with saved old ones, which can hide keys. So one batch may be too few.
        List<KeyValuePair<string, byte[]>> found = [];
        string? start = from;
        while (start is not null && found.Count < max)
        {
            int wanted = max - found.Count;
            CloneBatch batch = ReadCloneBatch(start, to, limit: Math.Min(wanted, MaxBatch));

            // A batch can exceed the wanted number. Dropping the excess leaves no gap, because the loop then ends.
            found.AddRange(batch.Entries.Take(wanted));
            start = batch.NextKey;
        }

        return found;
    }

    /// <summary>
    /// Reads one batch of the entries that a snapshot clone sees: the old value of each key that has changed since the
    /// snapshot (the history), and the current value of every other key.
    /// </summary>
    private CloneBatch ReadCloneBatch(string from, string? to, int limit)
    {
        // A read that reaches the limit is cut off, and says nothing about later keys.
        List<KeyValuePair<string, byte[]?>> history = Read(RecordKind.OmapHistory, from, to, limit);
        string? historyCutoff = FindCutoff(history, limit);

        List<KeyValuePair<string, byte[]?>> current = Read(RecordKind.Omap, from, historyCutoff ?? to, limit);
        string? currentCutoff = FindCutoff(current, limit);

        // The batch ends at the earlier cutoff. The second read never passes that of the first.
        string? batchEnd = currentCutoff ?? historyCutoff;
        return new CloneBatch(Overlay(history, current, batchEnd), NextKey: batchEnd);
    }

    /// <summary>Reads the first entries of a range, either of the current values or of the history.</summary>
    /// <returns>The entries. In the history, a null value means that the key did not exist.</returns>
    private List<KeyValuePair<string, byte[]?>> Read(RecordKind kind, string from, string? to, int max)
    {
        List<KeyValuePair<string, byte[]?>> entries = [];

        bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> record)
        {
            AddIfVisible(kind, key, record, entries);
            return entries.Count < max;
        }

        byte[] start = GetKey(kind, from).ToArray();
        byte[] end = to is null ? GetPrefix(kind).ToPrefixEnd() : GetKey(kind, to).ToArray();
        index.Scan(new IndexScan(start, end, Visit));
        return entries;
    }

    /// <summary>
    /// Adds the entry of a record, unless it is an old value (saved for snapshot clones) that this clone does not see.
    /// </summary>
    private void AddIfVisible(
        RecordKind kind,
        ReadOnlySpan<byte> key,
        ReadOnlySpan<byte> record,
        List<KeyValuePair<string, byte[]?>> entries
    )
    {
        // The key consists of the omap ID, the entry's name and, for an old value, the generation that saved it.
        var fields = new RecordKeyReader(key);
        fields.ReadNumber(); // This skips the omap ID.
        string name = fields.ReadText();
        if (kind == RecordKind.OmapHistory)
        {
            // The clone sees only the first value saved at or after its generation. The list shows if that was found.
            ulong savedGeneration = fields.ReadNumber();
            if (!IsOldValueVisible(name, savedGeneration, entries))
            {
                return;
            }
        }

        // A null value means that the key did not exist when the clone was created.
        entries.Add(new(name, DecodeValue(record)));
    }

    /// <summary>
    /// Whether the clone sees an old value. A value is saved under the newest clone's generation just before it
    /// changes, so the first one saved at or after this clone's generation is the one that it was created with.
    /// </summary>
    private bool IsOldValueVisible(string name, ulong savedGeneration, List<KeyValuePair<string, byte[]?>> listed)
    {
        // The history is sorted by name and then by generation, so only the last entry can have the same name.
        bool isAlreadyListed = listed.Count > 0 && listed[^1].Key == name;
        return savedGeneration >= generation && !isAlreadyListed;
    }

    /// <summary>Returns the start that the keys of all of the omap's records of this kind share.</summary>
    private RecordKey GetPrefix(RecordKind kind) => _key.Begin(kind).Number(omap);

    private RecordKey GetKey(RecordKind kind, string key) => GetPrefix(kind).Text(key);

    /// <param name="NextKey">The key at which the next batch starts, or null at the end of the range.</param>
    private readonly record struct CloneBatch(IEnumerable<KeyValuePair<string, byte[]>> Entries, string? NextKey);
}
