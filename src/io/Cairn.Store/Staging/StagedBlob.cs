using Cairn.Common;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>
/// The data of one small write. It stays in memory until it is moved to a segment, and the WAL keeps it durable meanwhile.
/// </summary>
/// <remarks>The staging table and the transaction's commit share it. It returns to its pool when both have released it.</remarks>
internal sealed class StagedBlob(StagedBuffers buffers, int capacity)
{
    private readonly byte[] _data = GC.AllocateUninitializedArray<byte>(capacity);
    private (ulong Uid, uint Chunk) _chunk;
    private List<(ulong Uid, uint Chunk)>? _furtherChunks;
    private int _holders;

    private const long NoPlace = -1;
    private const long PlaceToCome = -2;

    /// <summary>The slot and position, or one of the constants above. The commit thread sets it without a lock.</summary>
    private long _place;

    /// <summary>
    /// Checksum of the data, if it is one unit that may stay where the WAL has it: the data was in the processor's cache when it came, and
    /// is not later.
    /// </summary>
    public uint Sum { get; private set; }

    public int Capacity => _data.Length;

    public StagedId Id { get; set; }

    public int Length { get; private set; }

    /// <summary>The memory use, including the overhead of the blob itself, its entry in the table, and an extent.</summary>
    public int MemoryBytes => _data.Length + 256;

    public ReadOnlySpan<byte> Data => _data.AsSpan(0, Length);

    /// <summary>The length, rounded up to whole blocks.</summary>
    public int BlockBytes => AlignedBuffer.RoundUp(Length);

    /// <summary>
    /// Whether the data wastes little in blocks of its own. If so, it gets such blocks in its WAL batch, and may stay there for good.
    /// </summary>
    public bool FillsBlocks => ExtentLayout.FillsBlocks(Length);

    /// <summary>
    /// How many extents refer to the data, in memory or in index records. The store's lock guards this and everything below.
    /// </summary>
    public int Uses { get; set; }

    /// <summary>Whether the data should be cached once it is moved.</summary>
    public bool IsRead { get; set; }

    /// <summary>The onode of the object that was written.</summary>
    public Onode? Onode { get; set; }

    /// <summary>The write that was staged after this one.</summary>
    public StagedBlob? Newer { get; set; }

    /// <summary>How many chunks have referred to the data. It is one, except for writes across a chunk boundary and for clones.</summary>
    public int ChunkCount { get; private set; }

    /// <summary>Called by the pool to set the blob up for a new write.</summary>
    public void Fill(StagedId id, ReadOnlySpan<byte> data)
    {
        Id = id;
        Length = data.Length;
        data.CopyTo(_data);
        Sum = FillsBlocks && Length <= ExtentLayout.UnitBytes ? Crc32C.Compute(data) : 0;
        Uses = 0;
        IsRead = false;
        Newer = null;
        _place = FillsBlocks ? PlaceToCome : NoPlace;
        ChunkCount = 0;
        _furtherChunks = null;
        _holders = 1;
    }

    public (ulong Uid, uint Chunk) ChunkAt(int index) => index == 0 ? _chunk : _furtherChunks![index - 1];

    public void AddChunk(ulong uid, uint chunk)
    {
        if (ChunkCount == 0)
        {
            _chunk = (uid, chunk);
            ChunkCount = 1;
        }
        else if (_chunk != (uid, chunk) && _furtherChunks?.Contains((uid, chunk)) != true)
        {
            (_furtherChunks ??= []).Add((uid, chunk));
            ChunkCount++;
        }
    }

    /// <summary>Records that the data is durable in blocks of its own in a WAL file.</summary>
    /// <param name="slot">The file's segment. Null if the file is not a segment, so that the data has to be moved to one.</param>
    public void SetPlace(int? slot, int position) => Volatile.Write(ref _place, slot is { } s ? (long)s << 32 | (uint)position : NoPlace);

    /// <summary>Whether the write is still being committed, which may give it a place in a segment.</summary>
    public bool AwaitsPlace => Volatile.Read(ref _place) == PlaceToCome;

    /// <returns>Null if the data is not in a segment, or not yet.</returns>
    public (int Slot, int Position)? Place => Volatile.Read(ref _place) is var place and >= 0 ? ((int)(place >> 32), (int)place) : null;

    /// <summary>An extent for all of the data at its place in the segment.</summary>
    /// <param name="offset">The first byte's offset in the chunk. It is negative if the write began in the previous chunk.</param>
    public Extent Stored(int offset)
    {
        (int slot, int position) = Place!.Value;
        return Length <= ExtentLayout.UnitBytes
            ? new Extent(offset, Length, slot, position, 0, Length, Sum)
            : Extent.Of(offset, Data, slot, position);
    }

    public void Hold() => Interlocked.Increment(ref _holders);

    public void Release()
    {
        if (Interlocked.Decrement(ref _holders) == 0)
        {
            Onode = null;
            buffers.Return(this);
        }
    }
}
