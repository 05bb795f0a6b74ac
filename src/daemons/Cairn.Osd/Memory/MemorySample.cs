namespace Cairn.Osd.Memory;

/// <summary>A sample of the process's memory use.</summary>
/// <param name="Resident">The resident size of the process, in bytes.</param>
/// <param name="Cache">The size of the data cache, in bytes.</param>
/// <param name="HasEvicted">Whether the cache has evicted data since the last sample.</param>
/// <param name="Garbage">
/// The heap growth since the last full collection, which is an upper bound on the garbage.
/// </param>
/// <param name="FullCollections">The number of full collections so far.</param>
/// <param name="FullPause">The pause time of the last full collection.</param>
internal readonly record struct MemorySample(
    long Resident,
    long Cache,
    bool HasEvicted,
    long Garbage,
    int FullCollections,
    TimeSpan FullPause
);
