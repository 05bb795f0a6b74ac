using System.Buffers;
using System.Runtime.CompilerServices;
using Cairn.Common;

namespace Cairn.Buckets.Data;

/// <summary>
/// Streams blobs to and from the data pool, where each is cut into pieces. It knows nothing about keys.
/// </summary>
/// <param name="pool">
/// Opened only for data, so that a bucket can be listed and emptied after its pool has been removed.
/// </param>
internal sealed class BlobStore(Lazy<PoolContext> pool, BucketRecord bucket, BufferBudget budget)
{
    /// <summary>The number of reads or writes that one transfer has in flight.</summary>
    private const int Window = 8;

    /// <summary>Reads a stream to its end, and stores it.</summary>
    /// <param name="blob">
    /// Has the ID and the maximum size. Its size is then what has been sent to the pool, even after a failure.
    /// </param>
    public async Task WriteAsync(Blob blob, Stream source, byte[]? key, CancellationToken token)
    {
        using SegmentCipher? cipher = key is null ? null : new(key, blob.Id);
        (long limit, blob.Size) = (blob.Size, 0);
        byte[] small = ArrayPool<byte>.Shared.Rent(BufferBudget.SmallBytes);
        Queue<Task> writes = new();
        try
        {
            for (bool isFull = true; isFull; )
            {
                while (writes.Count >= Window || writes.TryPeek(out Task? oldest) && oldest.IsCompleted)
                {
                    await writes.Dequeue();
                }

                long offset = SegmentCipher.GetStoredSize(blob);
                byte[] buffer = (
                    limit - blob.Size > SegmentCipher.PlainBytes && !blob.HasInline ? budget.TryRent() : null
                ) ?? small;
                Task write = Task.CompletedTask;
                try
                {
                    Memory<byte> room = buffer.AsMemory(
                        0,
                        (int)Math.Min(buffer.Length, bucket.PieceBytes - (offset % bucket.PieceBytes))
                    );
                    (int size, int stored) = await FillAsync(source, room, cipher, offset, token);
                    blob.Size +=
                        size <= limit - blob.Size
                            ? size
                            : throw new S3Exception(S3Error.EntityTooLarge, $"The body is longer than {limit} bytes.");
                    isFull = stored == room.Length;
                    write = stored == 0 ? write : StoreAsync(blob, offset, room[..stored]);
                }
                finally
                {
                    writes.Enqueue(buffer == small ? Task.CompletedTask : ReturnAfterAsync(write, buffer));
                }

                await (buffer == small ? write : Task.CompletedTask);
            }
        }
        finally
        {
            BufferRelease.ReturnToSharedPool(small);

            // The failure of a write replaces any other, because it shows the caller whether a piece may still arrive.
            await Task.WhenAll(writes);
        }
    }

    /// <summary>Reads a range of a sequence of blobs. Each chunk is valid until the next one is requested.</summary>
    /// <exception cref="CairnException">A piece is missing or too short.</exception>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>> ReadAsync(
        IReadOnlyList<Blob> blobs,
        long offset,
        long length,
        byte[]? key,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        Queue<(Task<ReadBuffer> Data, Blob Blob, long Start, long Skip, long Count, bool IsLarge)> reads = new();
        byte[]? plain = key is null ? null : ArrayPool<byte>.Shared.Rent(SegmentCipher.PlainBytes);
        try
        {
            for (int index = 0; length > 0 || reads.Count > 0; )
            {
                while (
                    length > 0
                    && reads.Count < Window
                    && (length > BufferBudget.SmallBytes && budget.TryReserve()) is var isLarge
                    && (isLarge || reads.Count == 0)
                )
                {
                    for (; offset >= blobs[index].Size; index++)
                    {
                        offset -= blobs[index].Size;
                    }

                    (long start, int stored, long skip, long count) = PlanRead(blobs[index], offset, length, isLarge);
                    reads.Enqueue(
                        (LoadAsync(blobs[index], start, stored, token), blobs[index], start, skip, count, isLarge)
                    );
                    (offset, length) = (offset + count, length - count);
                }

                var next = reads.Peek();
                ReadOnlyMemory<byte> data = (await next.Data).Memory;
                using SegmentCipher? cipher = next.Blob.IsEncrypted ? new(key!, next.Blob.Id) : null;
                for (
                    long at = 0, skip = next.Skip, left = next.Count;
                    left > 0;
                    at += SegmentCipher.StoredBytes, skip = 0
                )
                {
                    ReadOnlyMemory<byte> chunk = data[(int)at..];
                    if (cipher is not null)
                    {
                        chunk = chunk[..Math.Min(chunk.Length, SegmentCipher.StoredBytes)];
                        cipher.Decrypt((next.Start + at) / SegmentCipher.StoredBytes, chunk.Span, plain);
                        chunk = plain.AsMemory((int)skip, (int)Math.Min(left, SegmentCipher.PlainBytes - skip));
                    }

                    left -= chunk.Length;
                    yield return chunk;
                }

                await ReleaseAsync(reads.Dequeue().Data, next.IsLarge);
            }
        }
        finally
        {
            await Task.WhenAll(reads.Select(read => ReleaseAsync(read.Data, read.IsLarge)));
            plain.AsSpan().Clear();
            BufferRelease.ReturnToSharedPool(plain ?? []);
        }
    }

    /// <summary>Removes the pieces of a blob that exist, from the first to the last.</summary>
    public async Task RemoveAsync(Blob blob, CancellationToken token)
    {
        long pieces = blob.HasInline
            ? 0
            : (SegmentCipher.GetStoredSize(blob) + bucket.PieceBytes - 1) / bucket.PieceBytes;
        foreach (int[] batch in Enumerable.Range(0, (int)pieces).Chunk(Window))
        {
            await Task.WhenAll(
                batch.Select(async piece =>
                {
                    try
                    {
                        await pool.Value.RemoveAsync(GetName(blob, (long)piece * bucket.PieceBytes), token);
                    }
                    catch (CairnException e) when (e is ObjectNotFoundException or PoolNotFoundException)
                    {
                        // It was never written, or it has been removed.
                    }
                })
            );
        }
    }

    private static async ValueTask<(int Size, int Stored)> FillAsync(
        Stream source,
        Memory<byte> buffer,
        SegmentCipher? cipher,
        long offset,
        CancellationToken token
    )
    {
        int size = 0,
            stored = 0;
        for (bool isFull = true; isFull && stored < buffer.Length; )
        {
            Memory<byte> room = cipher is null ? buffer : buffer.Slice(stored, SegmentCipher.PlainBytes);
            int read = await source.ReadAtLeastAsync(room, room.Length, throwOnEndOfStream: false, token);
            int length = cipher is null || read == 0 ? read : read + SegmentCipher.TagBytes;
            if (length > read)
            {
                cipher!.Encrypt((offset + stored) / SegmentCipher.StoredBytes, buffer.Span.Slice(stored, length));
            }

            (size, stored, isFull) = (size + read, stored + length, read == room.Length);
        }

        return (size, stored);
    }

    /// <summary>
    /// Returns the stored range for the next read, and the range of its decrypted data that is wanted.
    /// </summary>
    private (long Start, int Stored, long Skip, long Count) PlanRead(Blob blob, long offset, long length, bool isLarge)
    {
        (int plain, int stored) = blob.IsEncrypted ? (SegmentCipher.PlainBytes, SegmentCipher.StoredBytes) : (1, 1);
        (long segment, long skip) = Math.DivRem(offset, plain);
        long start = segment * stored;
        long room = Math.Min(
            isLarge ? BufferBudget.LargeBytes : BufferBudget.SmallBytes,
            bucket.PieceBytes - (start % bucket.PieceBytes)
        );
        long count = Math.Min(Math.Min(length, blob.Size - offset), (room / stored * plain) - skip);
        return (
            start,
            (int)Math.Min((skip + count + plain - 1) / plain * stored, SegmentCipher.GetStoredSize(blob) - start),
            skip,
            count
        );
    }

    private string GetName(Blob blob, long offset) => $"{bucket.Id}.{blob.Id}.{offset / bucket.PieceBytes}";

    /// <summary>
    /// Cannot be canceled, because the write could then arrive after the caller has removed the pieces.
    /// </summary>
    private async Task StoreAsync(Blob blob, long offset, ReadOnlyMemory<byte> data)
    {
        if (blob.HasInline)
        {
            blob.Inline = ByteString.CopyFrom([.. blob.Inline.Span, .. data.Span]);
        }
        else
        {
            await pool.Value.WriteAsync(
                GetName(blob, offset),
                offset % bucket.PieceBytes,
                data,
                CancellationToken.None
            );
        }
    }

    private async Task<ReadBuffer> LoadAsync(Blob blob, long offset, int length, CancellationToken token)
    {
        ReadBuffer data = blob.HasInline
            ? new(blob.Inline.Memory.Slice((int)offset, length))
            : await pool.Value.ReadBufferAsync(GetName(blob, offset), offset % bucket.PieceBytes, length, token);
        if (data.Memory.Length == length)
        {
            return data;
        }

        data.Dispose();
        throw new CairnException(
            CairnStatus.IoError,
            $"the object {GetName(blob, offset)} in pool {pool.Value.PoolName} is too short"
        );
    }

    private async Task ReturnAfterAsync(Task write, byte[] buffer)
    {
        try
        {
            await write;
        }
        finally
        {
            budget.Return(buffer);
        }
    }

    private async Task ReleaseAsync(Task<ReadBuffer> read, bool isLarge)
    {
        await ((Task)read).ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext
        );
        (read.IsCompletedSuccessfully ? await read : null)?.Dispose();
        if (isLarge)
        {
            budget.Release();
        }
    }
}
