using System.Collections;
using System.Collections.Concurrent;
using System.Numerics;
using Cairn.Common;

namespace Cairn.Volumes.Writing;

/// <summary>
/// The object map of a volume, as known to its exclusive writer. It has one bit per object and is loaded in chunks on
/// first use. Reading, discarding or zeroing a nonexistent object then requires no OSD operation. Thread-safe.
/// </summary>
internal sealed class ObjectBitmap
{
    /// <summary>The number of objects in a chunk, which covers 1 TiB of 4 MiB objects with 32 KiB of memory.</summary>
    public const int ChunkObjects = 1 << 18;

    /// <summary>
    /// For a range of more objects than this, listing those that exist is cheaper than asking for each by name.
    /// </summary>
    public const int MaxProbedObjects = 4 * ChunkObjects;

    /// <summary>
    /// How long loading a chunk waits for a PG. One that is down must not block the whole volume, so its objects are
    /// assumed to exist.
    /// </summary>
    public static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(3);

    private const int BitsPerWord = 64;

    private readonly ConcurrentDictionary<int, ulong[]> _chunks = new(concurrencyLevel: 1, capacity: 1);

    public static int GetChunkIndex(long number) => (int)(number / ChunkObjects);

    /// <summary>Returns the first object of the chunk that contains this object.</summary>
    public static long GetChunkStart(long number) => number - (number % ChunkObjects);

    /// <summary>Whether the chunk that contains the object has been loaded.</summary>
    public bool IsLoaded(long number) => GetChunk(GetChunkIndex(number)) is not null;

    /// <summary>Loads a chunk. One that is already loaded is kept, because it may record newer writes.</summary>
    /// <param name="exists">
    /// Which objects of the chunk exist, starting with its first. Objects beyond the given bits are assumed to exist,
    /// because the volume may have been grown and written to by another client.
    /// </param>
    public void LoadChunk(int chunk, BitArray exists) => _chunks.TryAdd(chunk, ToWords(exists));

    /// <summary>
    /// Loads a chunk of a snapshot, which has no writes to record, whether or not it was loaded before.
    /// </summary>
    /// <inheritdoc cref="LoadChunk"/>
    public void ReplaceChunk(int chunk, BitArray exists) => _chunks[chunk] = ToWords(exists);

    /// <summary>
    /// Whether the object may exist. It is true if the object's state is unknown, so that the caller queries the
    /// cluster.
    /// </summary>
    public bool MayExist(long number)
    {
        ulong[]? words = GetChunk(GetChunkIndex(number));
        if (words is null)
        {
            return true;
        }

        ulong word = Volatile.Read(ref words[GetWordIndex(number)]);
        return (word & GetBitMask(number)) != 0;
    }

    /// <summary>Records that an object exists. Its chunk must be loaded.</summary>
    public void Add(long number)
    {
        ref ulong word = ref GetLoadedWord(number);
        ulong mask = GetBitMask(number);
        if ((Volatile.Read(ref word) & mask) == 0)
        {
            Interlocked.Or(ref word, mask);
        }
    }

    /// <summary>Records that an object does not exist. Its chunk must be loaded.</summary>
    public void Remove(long number) => Interlocked.And(ref GetLoadedWord(number), ~GetBitMask(number));

    /// <summary>Lists the objects in a range that may exist, in order.</summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public List<long> FindAll(long from, long to)
    {
        List<long> found = [];
        for (long number = FindNext(from, to); number < to; number = FindNext(number + 1, to))
        {
            found.Add(number);
        }

        return found;
    }

    /// <summary>Finds the next object that may exist, skipping a whole word of absent objects at a time.</summary>
    /// <returns>
    /// The first object from <paramref name="from"/> up to but excluding <paramref name="to"/> that may exist, or
    /// <paramref name="to"/> if there is none.
    /// </returns>
    public long FindNext(long from, long to)
    {
        while (from < to)
        {
            // Any object of a chunk that has not been loaded may exist.
            ulong[]? words = GetChunk(GetChunkIndex(from));
            if (words is null)
            {
                return from;
            }

            int bitIndex = (int)(from % BitsPerWord);
            ulong remainingBits = Volatile.Read(ref words[GetWordIndex(from)]) >> bitIndex;
            if (remainingBits != 0)
            {
                return Math.Min(to, from + BitOperations.TrailingZeroCount(remainingBits));
            }

            from += BitsPerWord - bitIndex;
        }

        return to;
    }

    private ulong[]? GetChunk(int chunk) => _chunks.TryGetValue(chunk, out ulong[]? words) ? words : null;

    private ref ulong GetLoadedWord(long number)
    {
        ulong[]? words = GetChunk(GetChunkIndex(number));
        Invariant.Require(
            words is not null,
            $"object {number} is changed before its chunk of the object map is loaded"
        );
        return ref words[GetWordIndex(number)];
    }

    private static ulong[] ToWords(BitArray exists)
    {
        Invariant.Require(
            exists.Length <= ChunkObjects,
            $"a chunk of the object map cannot have {exists.Length} objects"
        );

        ulong[] words = new ulong[ChunkObjects / BitsPerWord];
        Array.Fill(words, ulong.MaxValue);
        for (int i = 0; i < exists.Length; i++)
        {
            if (!exists[i])
            {
                words[i / BitsPerWord] &= ~GetBitMask(i);
            }
        }

        return words;
    }

    private static int GetWordIndex(long number) => (int)(number % ChunkObjects) / BitsPerWord;

    private static ulong GetBitMask(long number) => 1UL << (int)(number % BitsPerWord);
}
