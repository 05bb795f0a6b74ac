using Cairn.Common;
using Cairn.Store.Devices;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>
/// The data of one small write. It stays in memory until it is destaged to a segment, and the WAL keeps it durable in
/// the meantime.
/// </summary>
/// <remarks>
/// The staging table and the transaction's commit share it. It returns to its pool when both have released it.
/// </remarks>
internal sealed class StagedBlob(StagedBlobPool buffers, int capacity)
{
    private const long NoLocation = -1;
    private const long LocationPending = -2;

    /// <summary>The memory that the blob itself, its entry in the table, and an extent take.</summary>
    private const int OverheadBytes = 256;

    private readonly byte[] _data = GC.AllocateUninitializedArray<byte>(capacity);
    private ChunkId _firstChunk;
    private List<ChunkId>? _extraChunks;
    private int _refCount;

    /// <summary>
    /// The slot in the upper 32 bits and the position in the lower 32, or else <see cref="NoLocation"/> or
    /// <see cref="LocationPending"/>. The thread that commits the write sets it without a lock.
    /// </summary>
    private long _location;

    /// <summary>
    /// The checksum of the data, if it is a single unit that may be destaged in place. It is computed on arrival, while
    /// the data is still in the CPU cache.
    /// </summary>
    public uint Checksum { get; private set; }

    public int Capacity => _data.Length;

    public StagedWriteId Id { get; set; }

    public int Length { get; private set; }

    /// <summary>The memory use, including the overhead.</summary>
    public int MemoryBytes => _data.Length + OverheadBytes;

    public ReadOnlySpan<byte> Data => _data.AsSpan(0, Length);

    /// <summary>The length, rounded up to the block size.</summary>
    public int BlockBytes => AlignedBuffer.RoundUp(Length);

    /// <summary>
    /// Whether the data can be block-aligned with little padding. If so, it gets its own blocks in the WAL batch, and
    /// may stay there permanently.
    /// </summary>
    public bool FillsBlocks => ExtentLayout.ShouldBlockAlignInWal(Length);

    /// <summary>
    /// The number of extents that refer to the data, in memory or in index records. This and the following members are
    /// guarded by the store's lock.
    /// </summary>
    public int ExtentRefs { get; set; }

    /// <summary>Whether the data should be cached once it is destaged.</summary>
    public bool ShouldCache { get; set; }

    /// <summary>The chunk that was written, or the last of them.</summary>
    public Chunk? Chunk { get; set; }

    /// <summary>The write that was staged after this one.</summary>
    public StagedBlob? Newer { get; set; }

    /// <summary>
    /// The number of chunks that have referred to the data. This is one, except for writes across a chunk boundary and
    /// for clones.
    /// </summary>
    public int ChunkCount { get; private set; }

    /// <summary>Initializes the blob for a new write. Called by the pool.</summary>
    public void Initialize(StagedWriteId id, ReadOnlySpan<byte> data)
    {
        Id = id;
        Length = data.Length;
        data.CopyTo(_data);

        bool needsChecksum = FillsBlocks && Length <= ExtentLayout.UnitBytes;
        Checksum = needsChecksum ? Crc32C.Compute(data) : 0;

        ExtentRefs = 0;
        ShouldCache = false;
        Newer = null;
        _location = FillsBlocks ? LocationPending : NoLocation;
        ChunkCount = 0;
        _extraChunks = null;
        _refCount = 1;
    }

    public ChunkId GetChunk(int index) => index == 0 ? _firstChunk : _extraChunks![index - 1];

    /// <summary>Records that a chunk refers to the data, unless that is already known.</summary>
    public void AddChunk(ChunkId chunk)
    {
        if (ChunkCount == 0)
        {
            _firstChunk = chunk;
            ChunkCount = 1;
            return;
        }

        bool isKnown = _firstChunk == chunk || (_extraChunks is not null && _extraChunks.Contains(chunk));
        if (isKnown)
        {
            return;
        }

        _extraChunks ??= [];
        _extraChunks.Add(chunk);
        ChunkCount++;
    }

    /// <summary>Records that the data is durable in its own blocks of a WAL file.</summary>
    /// <param name="slot">
    /// The file's segment, or null if the file is not a segment and the data must be copied to one.
    /// </param>
    public void SetLocation(int? slot, int position)
    {
        long location = NoLocation;
        if (slot is not null)
        {
            location = ((long)slot.Value << 32) | (uint)position;
        }

        Volatile.Write(ref _location, location);
    }

    /// <summary>Whether the write is still being committed, which may give it a location in a segment.</summary>
    public bool IsLocationPending => Volatile.Read(ref _location) == LocationPending;

    /// <summary>The location of the data in a segment, or null if it is not in a segment, or not yet.</summary>
    public (int Slot, int Position)? Location
    {
        get
        {
            long location = Volatile.Read(ref _location);
            if (location < 0)
            {
                return null;
            }

            return (Slot: (int)(location >> 32), Position: (int)location);
        }
    }

    /// <summary>Creates an extent for all of the data at its location in the segment.</summary>
    /// <param name="offset">
    /// The first byte's offset in the chunk. It is negative if the write began in the previous chunk.
    /// </param>
    public Extent ToStoredExtent(int offset)
    {
        (int slot, int position) = Location!.Value;
        if (Length <= ExtentLayout.UnitBytes)
        {
            return new Extent(offset, Length, slot, position, skip: 0, storedLength: Length, Checksum);
        }

        return Extent.FromData(offset, Data, slot, position);
    }

    public void AddRef()
    {
        int count = Interlocked.Increment(ref _refCount);
        Invariant.Require(count > 1, $"staged write {Id} must not be used after its buffer was released");
    }

    public void Release()
    {
        int remaining = Interlocked.Decrement(ref _refCount);
        Invariant.Require(remaining >= 0, $"staged write {Id} must be released only once for each reference");
        if (remaining == 0)
        {
            Chunk = null;
            BufferRelease.OnReleased(_data);
            buffers.Return(this);
        }
    }
}
