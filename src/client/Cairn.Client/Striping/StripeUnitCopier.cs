namespace Cairn.Client.Striping;

/// <summary>Copies everything after the first stripe unit to a stream, reading a few units ahead.</summary>
internal sealed class StripeUnitCopier(StripedObjectReader content)
{
    private readonly int _unitCount = (int)((content.Size + content.StripeUnitBytes - 1) / content.StripeUnitBytes);

    /// <summary>
    /// Writes every stripe unit except the first, which the caller has already written, to a stream in order.
    /// </summary>
    public async Task CopyToAsync(Stream destination, IProgress<long>? progress, CancellationToken cancellationToken)
    {
        Queue<Task<ReadBuffer>> reads = new();
        int nextToRead = 1;
        try
        {
            for (int index = 1; index < _unitCount; index++)
            {
                // Several reads are kept in flight ahead of the unit that is being written.
                while (nextToRead < _unitCount && reads.Count < StripedObject.MaxUnitsInFlight)
                {
                    reads.Enqueue(ReadUnitAsync(nextToRead, cancellationToken));
                    nextToRead++;
                }

                using ReadBuffer unit = await reads.Dequeue().NoContext();
                await destination.WriteAsync(unit.Memory, cancellationToken).NoContext();
                progress?.Report(unit.Memory.Length);
            }
        }
        finally
        {
            // After a failure, release the buffers of the reads that are still in flight.
            foreach (Task<ReadBuffer> pending in reads)
            {
                _ = DisposeWhenCompleteAsync(pending);
            }
        }
    }

    private Task<ReadBuffer> ReadUnitAsync(int index, CancellationToken cancellationToken)
    {
        long offset = (long)index * content.StripeUnitBytes;
        int length = (int)Math.Min(content.StripeUnitBytes, content.Size - offset);
        return content.ReadAsync(offset, length, cancellationToken);
    }

    private static async Task DisposeWhenCompleteAsync(Task<ReadBuffer> read)
    {
        await ((Task)read).NoContext(ConfigureAwaitOptions.SuppressThrowing);
        if (read.IsCompletedSuccessfully)
        {
            ReadBuffer buffer = await read.NoContext();
            buffer.Dispose();
        }
    }
}
