using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Transfer;

/// <summary>Writes the records of an <see cref="RbdDiff"/> after its header, and then the end tag.</summary>
internal sealed class RbdDiffWriter(Stream output) : IExtentSink
{
    public bool IsOrdered => true;

    public async Task WriteAsync(ExtentBatch batch, CancellationToken token)
    {
        foreach (DiffRecord record in batch.GetRecords())
        {
            await output.WriteAsync(RbdDiff.Encode(record), token).NoContext();
            if (record.Data is not null)
            {
                await output.WriteAsync(record.Data.Value, token).NoContext();
            }
        }
    }

    public async Task CompleteAsync(long size, CancellationToken token)
    {
        await output.WriteAsync(new[] { RbdDiff.Tag.End }, token).NoContext();
        await output.FlushAsync(token).NoContext();
    }
}
