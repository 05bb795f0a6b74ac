using System.Collections.Concurrent;
using System.Numerics;
using FASTER.core;

namespace Cairn.Store.Index;

/// <summary>
/// The part of the index that is in memory: a FasterKV with the current value of recently used records, and the filters
/// and inner nodes of tables. Every lookup starts here, and every update is written through it. FASTER's hybrid log is
/// the eviction policy: a record that is read in the immutable region is copied to the tail, and the others drop off
/// the head. Not thread-safe.
/// </summary>
internal sealed unsafe class IndexCache : IDisposable
{
    private const int PageBytes = 256 << 10;
    private const int MaxRecordBytes = PageBytes / 2;
    private const int MinPages = 4;

    /// <summary>The hash table has one bucket for this many bytes of the cache.</summary>
    private const int CacheBytesPerBucket = 512;

    private const int BucketBytes = 64;

    private readonly long _memoryBytes;
    private readonly Hit _hit = new();
    private FasterKV<SpanByte, SpanByte> _faster = null!;
    private ClientSession<SpanByte, SpanByte, SpanByte, Hit, Empty, Callbacks> _session = null!;

    public IndexCache(long memoryBytes)
    {
        // FASTER needs a power of two.
        long wantedBytes = Math.Max(memoryBytes, MinPages * PageBytes);
        _memoryBytes = 1L << BitOperations.Log2((ulong)wantedBytes);
        Start();
    }

    /// <summary>
    /// The address at which the cache is restarted. FASTER's addresses have 47 bits and then wrap around, after which
    /// new records cannot be found.
    /// </summary>
    public long MaxAddress { get; init; } = 1L << 46;

    /// <param name="value">The value, which is valid until the next call.</param>
    public bool TryGet(scoped ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        RestartIfExhausted();
        fixed (byte* start = key)
        {
            SpanByte wrappedKey = SpanByte.FromPointer(start, key.Length);
            SpanByte input = default;
            Hit hit = _hit;
            Status status = _session.Read(ref wrappedKey, ref input, ref hit);
            if (status.IsPending)
            {
                // The record has just been evicted, and the null device returns nothing.
                _session.CompletePending(wait: true);
            }

            value = status.Found ? new ReadOnlySpan<byte>(hit.Start, hit.Length) : default;
            return status.Found;
        }
    }

    /// <summary>Caches a record. If it is too large, any older value of the key is removed instead.</summary>
    public void Put(scoped ReadOnlySpan<byte> key, scoped ReadOnlySpan<byte> value)
    {
        RestartIfExhausted();
        fixed (byte* keyStart = key)
        fixed (byte* valueStart = value)
        {
            SpanByte wrappedKey = SpanByte.FromPointer(keyStart, key.Length);
            SpanByte wrappedValue = SpanByte.FromPointer(valueStart, value.Length);
            if (key.Length + value.Length <= MaxRecordBytes)
            {
                _session.Upsert(ref wrappedKey, ref wrappedValue);
            }
            else
            {
                _session.Delete(ref wrappedKey);
            }
        }
    }

    /// <summary>
    /// Empties the cache. FASTER treats the records before the start of its log as deleted, and reuses their hash
    /// entries.
    /// </summary>
    public void Clear() => _faster.Log.ShiftBeginAddress(_faster.Log.TailAddress);

    public void Dispose()
    {
        _session.Dispose();
        _faster.Dispose();
    }

    private void RestartIfExhausted()
    {
        if (_faster.Log.TailAddress > MaxAddress)
        {
            Dispose();
            Start();
        }
    }

    private void Start()
    {
        _faster = new FasterKV<SpanByte, SpanByte>(
            new FasterKVSettings<SpanByte, SpanByte>
            {
                IndexSize = _memoryBytes / CacheBytesPerBucket * BucketBytes,
                LogDevice = new NullDevice(),
                PageSize = PageBytes,
                MemorySize = _memoryBytes,
                MutableFraction = 0.75,
                ReadCopyOptions = new ReadCopyOptions(ReadCopyFrom.AllImmutable, ReadCopyTo.MainLog),
                EqualityComparer = new KeyComparer(),
                ConcurrencyControlMode = ConcurrencyControlMode.None, // The store's lock is sufficient.
            }
        );
        _session = _faster.For(new Callbacks()).NewSession<Callbacks>();
    }

    /// <summary>
    /// Cleared caches for stores that are opened later with the same options. A new FasterKV zeroes 12 MiB regardless
    /// of its size, which matters when thousands of small stores are opened, as in the power-loss tests.
    /// </summary>
    internal sealed class Pool : ConcurrentBag<IndexCache>;

    /// <summary>The location of the value that a lookup has found: in FASTER's log, or in <see cref="Copy"/>.</summary>
    private sealed class Hit
    {
        public byte[] Copy { get; } = GC.AllocateUninitializedArray<byte>(MaxRecordBytes, pinned: true);

        public byte* Start { get; set; }

        public int Length { get; set; }
    }

    private sealed class Callbacks : SpanByteFunctions<SpanByte, Hit, Empty>
    {
        /// <summary>
        /// Copies the value, because its page may be evicted to make room for the record at the tail.
        /// </summary>
        public override bool SingleReader(
            ref SpanByte key,
            ref SpanByte input,
            ref SpanByte value,
            ref Hit dst,
            ref ReadInfo readInfo
        )
        {
            value.AsReadOnlySpan().CopyTo(dst.Copy);
            fixed (byte* start = dst.Copy)
            {
                dst.Start = start;
            }

            dst.Length = value.Length;
            return true;
        }

        public override bool ConcurrentReader(
            ref SpanByte key,
            ref SpanByte input,
            ref SpanByte value,
            ref Hit dst,
            ref ReadInfo readInfo
        )
        {
            dst.Start = value.ToPointer();
            dst.Length = value.Length;
            return true;
        }
    }

    /// <summary>The hash is seeded, because clients choose the names in the keys.</summary>
    private sealed class KeyComparer : IFasterEqualityComparer<SpanByte>
    {
        public long GetHashCode64(ref SpanByte k)
        {
            HashCode hash = default;
            hash.AddBytes(k.AsReadOnlySpan());
            return (long)BloomFilter.Mix((uint)hash.ToHashCode());
        }

        public bool Equals(ref SpanByte k1, ref SpanByte k2) => k1.AsReadOnlySpan().SequenceEqual(k2.AsReadOnlySpan());
    }
}
