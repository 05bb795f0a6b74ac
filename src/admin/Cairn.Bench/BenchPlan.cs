namespace Cairn.Bench;

/// <summary>
/// Maps each operation of a run to a chunk of an object. The mapping is deterministic, so a run can be verified
/// afterwards without a log.
/// </summary>
/// <param name="options">The parameters of the run.</param>
/// <param name="seed">
/// The seed for the random order. A run that repeated the order of an earlier run would find its data in the caches.
/// </param>
internal sealed class BenchPlan(BenchOptions options, ulong seed)
{
    /// <summary>The number of distinct chunks, or 0 for no limit.</summary>
    public long ChunkCount => options.Objects * options.ChunksPerObject;

    /// <summary>Returns the number of the chunk that an operation accesses.</summary>
    public long GetChunkNumber(long operation)
    {
        if (ChunkCount == 0)
        {
            return operation;
        }

        if (options.Pattern == BenchPattern.Sequential)
        {
            return operation % ChunkCount;
        }

        // The high half of the product is less than ChunkCount, and is determined by the upper bits of the hash.
        return (long)Math.BigMul(Hash(operation), (ulong)ChunkCount, out _);
    }

    public long GetObjectNumber(long chunk) => chunk / options.ChunksPerObject;

    public int GetOffset(long chunk) => (int)(chunk % options.ChunksPerObject) * options.OpSize;

    /// <summary>Whether an operation of a mixed run is a read.</summary>
    /// <remarks>This uses the lower bits of the hash, so it is independent of the choice of chunk.</remarks>
    public bool IsRead(long operation, int readPercent) => (uint)Hash(operation) % 100 < readPercent;

    /// <summary>
    /// Returns the chunks (parts of objects) whose contents are known: those that an operation has written, and that
    /// no failed operation has touched. Every write to a chunk stores the same data, so their order does not matter.
    /// </summary>
    /// <param name="operations">The number of operations that were started. They are numbered from 0.</param>
    /// <param name="failed">The numbers of those that failed.</param>
    public IReadOnlyList<long> GetAcknowledgedChunks(long operations, IReadOnlySet<long> failed)
    {
        HashSet<long> uncertain = [.. failed.Select(GetChunkNumber)];

        // A long run revisits its chunks, so the loop stops once it has found all that are not uncertain.
        bool isUnlimited = ChunkCount == 0;
        long maxWritten = isUnlimited ? long.MaxValue : ChunkCount - uncertain.Count;

        HashSet<long> written = [];
        for (long operation = 0; operation < operations && written.Count < maxWritten; operation++)
        {
            long chunk = GetChunkNumber(operation);
            if (!uncertain.Contains(chunk))
            {
                written.Add(chunk);
            }
        }

        return [.. written];
    }

    /// <summary>Derives a pseudorandom number from the operation number, without a lookup table.</summary>
    /// <remarks>Source: Steele, Lea, Flood, "Fast Splittable Pseudorandom Number Generators", 2014.</remarks>
    private ulong Hash(long operation)
    {
        ulong mixed = seed + ((ulong)operation * 0x9E3779B97F4A7C15);
        mixed = (mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9;
        mixed = (mixed ^ (mixed >> 27)) * 0x94D049BB133111EB;
        return mixed ^ (mixed >> 31);
    }
}
