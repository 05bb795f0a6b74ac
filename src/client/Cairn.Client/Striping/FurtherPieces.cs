namespace Cairn.Client.Striping;

/// <summary>Copies everything after a file's first piece to a stream, reading a few pieces ahead.</summary>
internal sealed class FurtherPieces(FileContent content)
{
    private readonly int _end = (int)((content.Size + content.PieceBytes - 1) / content.PieceBytes);

    public async Task CopyToAsync(Stream destination, IProgress<long>? progress, CancellationToken cancellationToken)
    {
        Queue<Task<ReadBuffer>> reads = new();
        int next = 1;
        try
        {
            for (int index = 1; index < _end; index++)
            {
                for (; next < _end && reads.Count < StripedObject.PiecesInFlight; next++)
                {
                    long offset = (long)next * content.PieceBytes;
                    reads.Enqueue(content.ReadAsync(offset, (int)Math.Min(content.PieceBytes, content.Size - offset), cancellationToken));
                }

                using ReadBuffer piece = await reads.Dequeue().ConfigureAwait(false);
                await destination.WriteAsync(piece.Memory, cancellationToken).ConfigureAwait(false);
                progress?.Report(piece.Memory.Length);
            }
        }
        finally
        {
            // After a failure, release the pieces that are still being read.
            foreach (Task<ReadBuffer> late in reads)
            {
                _ = DropAsync(late);
            }
        }
    }

    private static async Task DropAsync(Task<ReadBuffer> read)
    {
        await ((Task)read).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (read.IsCompletedSuccessfully)
        {
            (await read.ConfigureAwait(false)).Dispose();
        }
    }
}
