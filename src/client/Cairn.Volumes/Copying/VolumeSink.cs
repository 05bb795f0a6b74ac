using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Copying;

/// <summary>
/// Writes to a volume that a job has opened, possibly in another cluster. The volume applies overlapping writes in the
/// order of the calls, so later batches win.
/// </summary>
internal sealed class VolumeSink(Volume volume) : IExtentSink
{
    public bool IsOrdered => false;

    /// <summary>
    /// Whether the zeros at both ends of each data extent are omitted. That is correct only if the volume is new, and
    /// no range is written twice.
    /// </summary>
    public bool OmitsZeros { get; init; }

    public Task WriteAsync(ExtentBatch batch, CancellationToken token)
    {
        List<Task> writes = [];
        foreach (DiffRecord record in batch.GetRecords())
        {
            writes.Add(WriteRecordAsync(record, token));
        }

        return Task.WhenAll(writes);
    }

    /// <summary>
    /// Zeroes the rest of the volume, which is larger than its source if that has shrunk. What was cut off must not
    /// reappear if the volume grows later.
    /// </summary>
    public async Task CompleteAsync(long size, CancellationToken token) =>
        await volume.WriteZeroesAsync(size, volume.Size - size, allocate: false, token).NoContext();

    private async Task WriteRecordAsync(DiffRecord record, CancellationToken token)
    {
        if (record.Data is null)
        {
            await volume.WriteZeroesAsync(record.Offset, record.Length, allocate: false, token).NoContext();
            return;
        }

        ReadOnlyMemory<byte> data = record.Data.Value;
        List<Range> ranges = OmitsZeros ? ZeroBlocks.FindData(data.Span, ZeroBlocks.NoGaps) : [0..data.Length];
        foreach (Range range in ranges)
        {
            await volume.WriteAsync(record.Offset + range.Start.Value, data[range], token).NoContext();
        }
    }
}
