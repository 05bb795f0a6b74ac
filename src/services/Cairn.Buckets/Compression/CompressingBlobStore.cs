using System.Runtime.CompilerServices;
using Cairn.Buckets.Data;
using Cairn.Common;

namespace Cairn.Buckets.Compression;

/// <summary>Writes and reads the plain data of blobs, whether or not they are compressed.</summary>
/// <remarks>
/// The encoded form of a compressed blob is stored like the data of any other blob. So <see cref="BlobStore"/> encrypts
/// it and cuts it into pieces, and knows nothing about frames.
/// </remarks>
internal readonly struct CompressingBlobStore(BlobStore store)
{
    /// <summary>Reads a stream to its end and stores it, like <see cref="BlobStore.WriteAsync"/>.</summary>
    /// <param name="blob">
    /// It is compressed if it has the record from <see cref="FrameLayout.DescribeWorstCase"/>. Afterward, the record
    /// covers what has been sent to the pool, even after a failure. It is removed if no frame has been compressed.
    /// </param>
    public Task WriteAsync(Blob blob, Stream source, byte[]? key, CancellationToken token) =>
        blob.Compression is null
            ? store.WriteAsync(blob, source, key, token)
            : WriteFramesAsync(blob, source, key, token);

    /// <inheritdoc cref="BlobStore.ReadAsync"/>
    /// <exception cref="CairnException">A piece is missing or too short, or compressed data is damaged.</exception>
    public IAsyncEnumerable<ReadOnlyMemory<byte>> ReadAsync(
        IReadOnlyList<Blob> blobs,
        long offset,
        long length,
        byte[]? key,
        CancellationToken token
    ) =>
        IsAnyCompressed(blobs)
            ? ConcatenateAsync(PlanRuns(blobs, new ByteRange(offset, offset + length), key, token))
            : store.ReadAsync(blobs, offset, length, key, token);

    private static bool IsAnyCompressed(IReadOnlyList<Blob> blobs)
    {
        for (int i = 0; i < blobs.Count; i++)
        {
            if (blobs[i].Compression is not null)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Returns a blob that has the same pieces, and the encoded form as its data.</summary>
    private static Blob GetEncodedForm(Blob blob) =>
        new(blob) { Size = blob.Compression.EncodedSize, Compression = null };

    private static async IAsyncEnumerable<ReadOnlyMemory<byte>> ConcatenateAsync(
        IEnumerable<IAsyncEnumerable<ReadOnlyMemory<byte>>> runs
    )
    {
        foreach (IAsyncEnumerable<ReadOnlyMemory<byte>> run in runs)
        {
            await foreach (ReadOnlyMemory<byte> chunk in run)
            {
                yield return chunk;
            }
        }
    }

    /// <summary>Decompresses the frame at the start of a buffer, and returns the wanted part.</summary>
    private static ReadOnlyMemory<byte> Decompress(FrameLayout layout, FrameRead read, byte[] buffer)
    {
        Memory<byte> frame = buffer.AsMemory(0, read.PlainBytes);
        if (!FrameCodec.TryDecompress(frame.Span, read.Length))
        {
            throw layout.CreateDamage($"the frame at offset {read.Offset} cannot be decompressed");
        }

        return frame[read.Wanted];
    }

    private async Task WriteFramesAsync(Blob blob, Stream source, byte[]? key, CancellationToken token)
    {
        Blob encoded = GetEncodedForm(blob);
        await using FrameEncoder encoder = new(source, blob.Size, blob.Compression.FrameBytes, store.Budget);
        try
        {
            await store.WriteAsync(encoded, encoder, key, token);
        }
        finally
        {
            blob.Size = encoder.PlainBytes;
            blob.Compression.EncodedSize = encoded.Size;
            blob.LastLoss = encoded.LastLoss;
        }

        if (encoded.HasInline)
        {
            blob.Inline = encoded.Inline;
        }

        if (!encoder.HasCompressedFrame)
        {
            blob.Compression = null;
        }

        Invariant.Require(
            blob.Compression is null ? encoded.Size == blob.Size : FrameLayout.IsValid(blob.Size, blob.Compression),
            $"blob {blob.Id} of {blob.Size} bytes could not be read from its {encoded.Size} encoded bytes"
        );
    }

    /// <summary>
    /// Divides a range into the reads of single compressed blobs, and of the uncompressed ones between them. The latter
    /// are read together, so that their reads overlap.
    /// </summary>
    private IEnumerable<IAsyncEnumerable<ReadOnlyMemory<byte>>> PlanRuns(
        IReadOnlyList<Blob> blobs,
        ByteRange wanted,
        byte[]? key,
        CancellationToken token
    )
    {
        long plannedUntil = wanted.Start;
        long blobStart = 0;
        foreach (Blob blob in blobs)
        {
            ByteRange overlap = wanted.Intersect(new ByteRange(blobStart, blobStart + blob.Size));
            if (blob.Compression is not null && !overlap.IsEmpty)
            {
                if (plannedUntil < overlap.Start)
                {
                    yield return store.ReadAsync(blobs, plannedUntil, overlap.Start - plannedUntil, key, token);
                }

                yield return ReadFramesAsync(blob, overlap.RelativeTo(blobStart), key, token);
                plannedUntil = overlap.End;
            }

            blobStart += blob.Size;
        }

        if (plannedUntil < wanted.End)
        {
            yield return store.ReadAsync(blobs, plannedUntil, wanted.End - plannedUntil, key, token);
        }
    }

    private async IAsyncEnumerable<ReadOnlyMemory<byte>> ReadFramesAsync(
        Blob blob,
        ByteRange wanted,
        byte[]? key,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        FrameLayout layout = FrameLayout.Of(blob);
        Blob encoded = GetEncodedForm(blob);
        byte[] buffer = store.Budget.RentFrame((int)Math.Min(layout.FrameBytes, layout.PlainBytes));
        try
        {
            foreach (ByteRange section in layout.Divide(wanted))
            {
                FrameRead[] reads = await ReadTableAsync(layout, encoded, section, key, token);
                await using ChunkReader data = Open(encoded, new ByteRange(reads[0].Offset, reads[^1].End), key, token);
                foreach (FrameRead read in reads)
                {
                    // One read from the pool can contain thousands of frames.
                    token.ThrowIfCancellationRequested();

                    if (!read.IsRaw)
                    {
                        await data.FillAsync(buffer.AsMemory(0, read.Length));
                        yield return Decompress(layout, read, buffer);
                        continue;
                    }

                    int remaining = read.Length;
                    while (remaining > 0)
                    {
                        ReadOnlyMemory<byte> chunk = await data.ReadAsync(remaining);
                        remaining -= chunk.Length;
                        yield return chunk;
                    }
                }
            }
        }
        finally
        {
            store.Budget.ReturnFrame(buffer);
        }
    }

    private async ValueTask<FrameRead[]> ReadTableAsync(
        FrameLayout layout,
        Blob encoded,
        ByteRange section,
        byte[]? key,
        CancellationToken token
    )
    {
        ByteRange range = layout.LocateEntries(section);
        byte[] entries = new byte[range.Length];
        await using ChunkReader table = Open(encoded, range, key, token);
        await table.FillAsync(entries);
        return layout.PlanReads(section, entries);
    }

    private ChunkReader Open(Blob encoded, ByteRange range, byte[]? key, CancellationToken token) =>
        new(store.ReadAsync([encoded], range.Start, range.Length, key, token).GetAsyncEnumerator(token));
}
