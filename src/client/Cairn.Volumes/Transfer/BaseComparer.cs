using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Transfer;

/// <summary>A sink that stores nothing, and fails if an extent differs from the base snapshot of a diff.</summary>
/// <param name="baseline">The base snapshot, or null if the volume must be empty, so that any extent differs.</param>
internal sealed class BaseComparer(Volume? baseline, Func<Exception> createMismatchError) : IExtentSink
{
    public bool IsOrdered => false;

    public async Task WriteAsync(ExtentBatch batch, CancellationToken token)
    {
        if (baseline is null)
        {
            throw createMismatchError();
        }

        foreach (DiffRecord record in batch.GetRecords())
        {
            bool isSame = await HasSameDataAsync(baseline, record, token).NoContext();
            if (!isSame)
            {
                throw createMismatchError();
            }
        }
    }

    public Task CompleteAsync(long size, CancellationToken token) => Task.CompletedTask;

    /// <summary>Compares a record with a snapshot. It reads in parts, because a hole can be of any size.</summary>
    private static async Task<bool> HasSameDataAsync(Volume snapshot, DiffRecord record, CancellationToken token)
    {
        byte[] buffer = new byte[Math.Min(record.Length, ExtentBatch.MaxExtentBytes)];
        for (long done = 0; done < record.Length; done += buffer.Length)
        {
            Memory<byte> stored = buffer.AsMemory(0, (int)Math.Min(buffer.Length, record.Length - done));
            await SnapshotSource.ReadExactlyAsync(snapshot, record.Offset + done, stored, token).NoContext();

            bool isSame = record.Data is null
                ? !stored.Span.ContainsAnyExcept((byte)0)
                : stored.Span.SequenceEqual(record.Data.Value.Span.Slice((int)done, stored.Length));
            if (!isSame)
            {
                return false;
            }
        }

        return true;
    }
}
