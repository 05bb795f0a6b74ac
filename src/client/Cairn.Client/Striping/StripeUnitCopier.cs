namespace Cairn.Client.Striping;

/// <summary>Copies everything after the first stripe unit to a stream, reading a few units ahead.</summary>
internal sealed class StripeUnitCopier(StripedObjectReader content)
{
    private readonly int _end = (int)((content.Size + content.StripeUnitBytes - 1) / content.StripeUnitBytes);

    public async Task CopyToAsync(Stream destination, IProgress<long>? progress, CancellationToken cancellationToken)
    {
        Queue<Task<ReadBuffer>> reads = new();
        int next = 1;
        try
        {
            for (int index = 1; index < _end; index++)
            {
                for (; next < _end && reads.Count < StripedObject.MaxUnitsInFlight; next++)
                {
                    long offset = (long)next * content.StripeUnitBytes;
                    reads.Enqueue(
                        content.ReadAsync(
                            offset,
                            (int)Math.Min(content.StripeUnitBytes, content.Size - offset),
                            cancellationToken
                        )
                    );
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

    private static async Task DisposeWhenCompleteAsync(Task<ReadBuffer> read)
    {
        await ((Task)read).NoContext(ConfigureAwaitOptions.SuppressThrowing);
        if (read.IsCompletedSuccessfully)
        {
            (await read.NoContext()).Dispose();
        }
    }
}
