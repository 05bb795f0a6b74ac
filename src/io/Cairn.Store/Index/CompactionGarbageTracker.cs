namespace Cairn.Store.Index;

/// <summary>
/// Tracks the garbage produced by on-disk compaction, for which FASTER allocates two new pages each time. The GC collects these only in gen
/// 2, and lets them grow to the size of the other long-lived data (the in-memory log and the hash table). That is 4 MiB for every 8 MiB
/// compacted, or hundreds of MiB for an index of ten million objects.
/// </summary>
/// <param name="maxBytes">
/// The amount of garbage that justifies a full collection. A collection takes only milliseconds, since the large objects hold no
/// references.
/// </param>
internal sealed class CompactionGarbageTracker(long maxBytes)
{
    private int _fullCollections;
    private long _bytes;

    /// <param name="bytes">The amount of garbage just produced.</param>
    /// <param name="fullCollections">The number of full collections so far. Each one has freed all earlier garbage.</param>
    /// <returns>Whether to collect.</returns>
    public bool AddAndCheckLimit(long bytes, int fullCollections)
    {
        _bytes = bytes + (fullCollections == _fullCollections ? _bytes : 0);
        _fullCollections = fullCollections;
        return _bytes >= maxBytes;
    }
}
