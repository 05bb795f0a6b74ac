using System.Collections;
using System.Numerics;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Records which objects of a volume exist, as known to its only writer. There is one bit for each object, loaded in chunks on first use.
/// Reading, discarding or zeroing a missing object then costs no operation. Thread-safe.
/// </summary>
internal sealed class ObjectBitmap
{
    /// <summary>1 TiB in objects of 4 MiB, for 32 KiB of memory.</summary>
    public const int ChunkObjects = 1 << 18;

    private const int BitsPerWord = 64;

    private readonly Lock _lock = new();
    private ulong[]?[] _chunks = new ulong[]?[4];

    public static int ChunkOf(long number) => (int)(number / ChunkObjects);

    /// <summary>Whether anything is known of the object.</summary>
    public bool Knows(long number) => ChunkAt(ChunkOf(number)) is not null;

    /// <param name="exists">
    /// Records which objects of a chunk exist, starting at its first. Objects beyond the given bits count as existing: the volume may have
    /// grown without our knowledge, and somebody may have written there.
    /// </param>
    public void Learn(int chunk, BitArray exists)
    {
        ulong[] words = new ulong[ChunkObjects / BitsPerWord];
        for (int i = 0; i < ChunkObjects; i++)
        {
            words[i / BitsPerWord] |= i >= exists.Length || exists[i] ? 1UL << (i % BitsPerWord) : 0;
        }

        lock (_lock)
        {
            ulong[]?[] chunks = _chunks;
            if (chunk >= chunks.Length)
            {
                Array.Resize(ref chunks, Math.Max(chunk + 1, chunks.Length * 2));
            }

            chunks[chunk] ??= words; // Keep a chunk that is already there: it may record newer writes.
            Volatile.Write(ref _chunks, chunks);
        }
    }

    /// <summary>Whether the object may exist. For an unknown object this is true, so that the caller asks the cluster.</summary>
    public bool MayExist(long number) =>
        ChunkAt(ChunkOf(number)) is not { } words || (Volatile.Read(ref words[WordOf(number)]) & BitOf(number)) != 0;

    public void Add(long number)
    {
        ref ulong word = ref ChunkAt(ChunkOf(number))![WordOf(number)];
        if ((Volatile.Read(ref word) & BitOf(number)) == 0)
        {
            Interlocked.Or(ref word, BitOf(number));
        }
    }

    public void Remove(long number) => Interlocked.And(ref ChunkAt(ChunkOf(number))![WordOf(number)], ~BitOf(number));

    /// <returns>
    /// Returns the first object that may exist, from <paramref name="from"/> up to but excluding <paramref name="to"/>. If there is none,
    /// it returns <paramref name="to"/>.
    /// </returns>
    public long NextOf(long from, long to)
    {
        while (from < to)
        {
            if (ChunkAt(ChunkOf(from)) is not { } words)
            {
                return from;
            }

            ulong rest = Volatile.Read(ref words[WordOf(from)]) >> (int)(from % BitsPerWord);
            if (rest != 0)
            {
                return Math.Min(to, from + BitOperations.TrailingZeroCount(rest));
            }

            from += BitsPerWord - (from % BitsPerWord);
        }

        return to;
    }

    private ulong[]? ChunkAt(int chunk)
    {
        ulong[]?[] chunks = Volatile.Read(ref _chunks);
        return chunk < chunks.Length ? Volatile.Read(ref chunks[chunk]) : null;
    }

    private static int WordOf(long number) => (int)(number % ChunkObjects) / BitsPerWord;

    private static ulong BitOf(long number) => 1UL << (int)(number % BitsPerWord);
}
