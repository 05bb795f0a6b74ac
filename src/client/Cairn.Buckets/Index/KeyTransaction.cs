namespace Cairn.Buckets.Index;

/// <summary>
/// A snapshot of some entries of one key, and the changes to them. It does no I/O. Reading an entry that is not in the
/// snapshot adds it to <see cref="Missing"/>, and the caller then repeats the decision on a larger snapshot.
/// </summary>
internal sealed class KeyTransaction(string key)
{
    private readonly SortedDictionary<string, (ReadOnlyMemory<byte> Raw, IndexEntry? Entry)> _snapshot = new(
        StringComparer.Ordinal
    );
    private readonly SortedDictionary<string, (ReadOnlyMemory<byte> Raw, IndexEntry? Entry)> _changes = new(
        StringComparer.Ordinal
    );

    public List<string> Missing { get; } = [];

    /// <summary>The garbage entries that the changes add, with the sizes of their data.</summary>
    public List<(string Id, GarbageRecord Garbage, long Bytes)> Discarded { get; } = [];

    public bool HasChanges => _changes.Count > 0;

    public BucketUsage Delta =>
        _changes.Aggregate(default(BucketUsage), (sum, change) =>
            sum
            + BucketUsage.Of(change.Key, change.Value.Raw.Length, change.Value.Entry)
            - (
                _snapshot.TryGetValue(change.Key, out var old)
                    ? BucketUsage.Of(change.Key, old.Raw.Length, old.Entry)
                    : default
            )
        );

    /// <summary>Adds an entry to the snapshot. An empty value means that it does not exist.</summary>
    public void Load(string name, ReadOnlyMemory<byte> raw) =>
        _snapshot[name] = (raw, raw.IsEmpty ? null : IndexEntry.Parser.ParseFrom(raw.Span));

    /// <summary>
    /// Reads the snapshot, regardless of changes. The noncurrent version without a suffix is the newest one.
    /// </summary>
    public IndexEntry? Get(Space space, string suffix = "")
    {
        string name = IndexNames.Format(space, key, suffix);
        if (!_snapshot.TryGetValue(name, out var found))
        {
            Missing.Add(name);
        }

        return found.Entry;
    }

    /// <summary>Sets an entry that has been read or is known not to exist. Null removes it.</summary>
    public void Set(Space space, string suffix, IndexEntry? entry) =>
        _changes[IndexNames.Format(space, key, suffix)] = (entry?.ToByteArray(), entry);

    /// <summary>
    /// Adds the steps that apply the changes if the snapshot is still current. The last one returns the shard's weight.
    /// </summary>
    public ObjectOperation AddTo(ObjectOperation operation)
    {
        // A newer noncurrent version cannot appear without a change to the latest version.
        foreach (
            var (name, (raw, _)) in _snapshot.Where(entry => entry.Key != IndexNames.Format(Space.Noncurrent, key))
        )
        {
            operation.CompareOmap(name, ValueComparison.Equal, raw);
        }

        string[] removed = [.. _changes.Where(static c => c.Value.Entry is null).Select(static c => c.Key)];
        if (removed.Length > 0)
        {
            operation.RemoveOmapKeys(removed);
        }

        return Delta.AddTo(
            operation.SetOmap(
                _changes
                    .Where(static c => c.Value.Entry is not null)
                    .Select(static c => KeyValuePair.Create(c.Key, c.Value.Raw))
            )
        );
    }
}
