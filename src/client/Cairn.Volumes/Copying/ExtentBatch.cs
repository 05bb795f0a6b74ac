using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Copying;

/// <summary>Fills a buffer with the data extents of a batch, one after another.</summary>
internal delegate Task BatchReader(Memory<byte> buffer, CancellationToken token);

/// <summary>The extents that a copy reads, paces, writes and reports together.</summary>
/// <param name="Extents">At least one extent, in ascending order. One that is not data is made zero.</param>
internal sealed record ExtentBatch(IReadOnlyList<VolumeExtent> Extents)
{
    /// <summary>The most bytes that the engine reads for a batch.</summary>
    public const int MaxBytes = 8 << 20;

    /// <summary>The size at which sources split data, and so the size of a read or a write.</summary>
    public const int MaxExtentBytes = 4 << 20;

    /// <summary>
    /// The content of the data extents, one after another. It is empty before <see cref="Read"/> has run, and in an
    /// <see cref="ObjectCopy"/>.
    /// </summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>Reads the data into a buffer of the engine, or is null if the batch needs no read.</summary>
    public BatchReader? Read { get; init; }

    public long Offset => Extents[0].Offset;

    public long End => Extents[^1].Offset + Extents[^1].Length;

    public long DataBytes => Extents.Sum(static extent => extent.IsData ? extent.Length : 0);

    /// <param name="data">The data, which the source must never change again.</param>
    public static ExtentBatch FromData(long offset, ReadOnlyMemory<byte> data) =>
        new([new VolumeExtent(offset, data.Length, IsData: true)]) { Data = data };

    public static ExtentBatch FromZeros(long offset, long length) =>
        new([new VolumeExtent(offset, length, IsData: false)]);

    public static ExtentBatch FromRecord(DiffRecord record) =>
        record.Data is null ? FromZeros(record.Offset, record.Length) : FromData(record.Offset, record.Data.Value);

    /// <summary>Returns each extent with its part of the data.</summary>
    public IEnumerable<DiffRecord> GetRecords()
    {
        int position = 0;
        foreach (VolumeExtent extent in Extents)
        {
            if (!extent.IsData)
            {
                yield return new DiffRecord(extent.Offset, extent.Length, Data: null);
                continue;
            }

            int length = (int)extent.Length;
            yield return new DiffRecord(extent.Offset, length, Data.Slice(position, length));
            position += length;
        }
    }
}
