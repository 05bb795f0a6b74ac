using System.Buffers;
using Cairn.Store.Commit;

namespace Cairn.Store.Segments;

/// <summary>A range of a segment that is being written. Reads are served from here until it is on disk.</summary>
internal sealed class PendingAppend(Segment segment, int position, int length, BulkData data, int dataOffset)
{
    public Segment Segment => segment;

    public int Position => position;

    public int Length { get; private set; } = length;

    /// <summary>The end offset of the range in the transaction's bulk data.</summary>
    public int DataEnd => dataOffset + Length;

    public ReadOnlySpan<byte> Bytes => data.Slice(dataOffset, Length);

    public MemoryHandle Pin() => data.Pin(dataOffset, Length);

    /// <summary>Extends the range by bytes that follow it both in the data and in the segment.</summary>
    public void Extend(int bytes) => Length += bytes;
}
