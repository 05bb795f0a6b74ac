using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using Cairn.Buckets.Losses;
using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Buckets.Data;

/// <summary>
/// Streams blobs to and from the data pool, where each is cut into pieces. It knows nothing about keys.
/// </summary>
/// <remarks>
/// A transfer keeps several reads or writes in flight while it can get large buffers from the budget. Otherwise it
/// continues with one small buffer at a time. No read or write crosses the end of a piece. The data of a compressed
/// blob is read and written only through <see cref="Compression.CompressingBlobStore"/>.
/// </remarks>
/// <param name="pool">
/// The data pool. It is opened only when data is accessed, so that a bucket can be listed and emptied after its pool
/// has been removed.
/// </param>
internal sealed class BlobStore(Lazy<PoolContext> pool, KnownLosses losses, BucketRecord bucket, BufferBudget budget)
{
    /// <summary>The number of reads or writes that one transfer has in flight.</summary>
    private const int Window = 8;

    /// <summary>The number of pieces whose existence is checked at once.</summary>
    private const int CheckBatch = 32;

    /// <summary>The xattr in which a piece that is still being written has the offset of its next chunk.</summary>
    private const string NextOffsetXattr = "next";

    /// <summary>The epoch in which the bucket was opened, which was before anything was read from its index.</summary>
    public required Epoch OpenedIn { get; init; }

    public BufferBudget Budget => budget;

    /// <summary>Reads a stream to its end, and stores it one chunk at a time.</summary>
    /// <remarks>
    /// A chunk in a large buffer is written in the background while the next is read. If the shared budget has no large
    /// buffer, the chunk uses the one small buffer of this transfer, and is written before the next is read.
    /// </remarks>
    /// <param name="blob">
    /// On entry, its size is the maximum that is allowed. Afterward, it is what has been sent to the pool, even after a
    /// failure.
    /// </param>
    /// <param name="key">The encryption key, or null to store the data unencrypted.</param>
    public async Task WriteAsync(Blob blob, Stream source, byte[]? key, CancellationToken token)
    {
        Invariant.Require(
            blob.IsEncrypted == (key is not null),
            $"blob {blob.Id} must be written with a key if and only if it is marked as encrypted"
        );
        Invariant.Require(blob.Compression is null, $"blob {blob.Id} is marked as compressed, but has no frames");

        using SegmentCipher? cipher = key is null ? null : new(key, blob.Id);

        if (!blob.HasInline)
        {
            blob.LastLoss = losses.Last;
        }

        // From here on, the size of the blob counts the bytes that have been read from the stream.
        long maxSize = blob.Size;
        blob.Size = 0;

        byte[] smallBuffer = ArrayPool<byte>.Shared.Rent(BufferBudget.SmallBytes);
        Queue<Task> writesInFlight = new();
        try
        {
            bool hasMore = true;
            while (hasMore)
            {
                // Waiting for earlier writes limits their number, and reports their failures early.
                while (IsWindowFullOrOldestDone(writesInFlight))
                {
                    await writesInFlight.Dequeue();
                }

                // The chunk is appended to the blob. Stored sizes exceed plain ones by the tags that encryption adds.
                long storedOffset = SegmentCipher.GetStoredSize(blob);
                LargeBuffer? largeBuffer = TryRentLargeBuffer(blob, maxSize);
                Task write = Task.CompletedTask;
                try
                {
                    // A blob is stored as several objects (pieces), and a chunk must not span two of them.
                    Memory<byte> chunk = LimitToPiece(largeBuffer?.Memory ?? smallBuffer, storedOffset);
                    (int plainBytes, int storedBytes) = await FillAsync(source, chunk, cipher, storedOffset, token);
                    blob.Size = AddWithinLimit(blob.Size, plainBytes, maxSize);

                    // Only the end of the stream leaves a chunk partly filled.
                    hasMore = storedBytes == chunk.Length;
                    if (storedBytes > 0)
                    {
                        write = StoreAsync(blob, storedOffset, chunk[..storedBytes], hasMore);
                    }
                }
                finally
                {
                    // A large buffer goes back to the budget after its write, or at once if none was started.
                    writesInFlight.Enqueue(TrackBackgroundWrite(write, largeBuffer));
                }

                // The transfer has only one small buffer, which cannot be refilled until it has been written.
                if (largeBuffer is null)
                {
                    await write;
                }
            }
        }
        finally
        {
            BufferRelease.ReturnToSharedPool(smallBuffer);

            // If a write has failed, its exception replaces any other, because the caller needs it to know whether the
            // data may still reach the pool. Of several failed writes, only the first is reported.
            await Task.WhenAll(writesInFlight);
        }
    }

    /// <summary>Reads a range of a sequence of blobs. Each chunk is valid until the next one is requested.</summary>
    /// <remarks>Several reads run ahead of the caller, and their data is returned in order.</remarks>
    /// <param name="key">The decryption key, or null if the blobs are not encrypted.</param>
    /// <exception cref="CairnException">A piece is missing or too short.</exception>
    public async IAsyncEnumerable<ReadOnlyMemory<byte>> ReadAsync(
        IReadOnlyList<Blob> blobs,
        long offset,
        long length,
        byte[]? key,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        RemainingRange unrequested = new() { Offset = offset, Length = length };
        Queue<PendingRead> readsInFlight = new();
        byte[]? plaintext = key is null ? null : ArrayPool<byte>.Shared.Rent(SegmentCipher.PlainBytes);
        try
        {
            while (unrequested.Length > 0 || readsInFlight.Count > 0)
            {
                StartReads(blobs, ref unrequested, readsInFlight, token);

                // The read stays in the queue while the caller uses its data, so that it is released if the caller
                // stops early.
                PendingRead oldest = readsInFlight.Peek();
                ReadBuffer buffer = await oldest.Data;
                ReadOnlyMemory<byte> data = buffer.Memory;
                using SegmentCipher? cipher = oldest.Blob.IsEncrypted
                    ? new(key!, SegmentCipher.GetCipherId(oldest.Blob))
                    : null;
                if (cipher is null)
                {
                    yield return data;
                }
                else
                {
                    // Encrypted data is returned one segment at a time, each in the same buffer.
                    long yielded = 0;
                    while (yielded < oldest.Plan.PlainBytes)
                    {
                        ReadOnlyMemory<byte> chunk = DecryptNextChunk(cipher, oldest.Plan, data, yielded, plaintext);
                        yielded += chunk.Length;
                        yield return chunk;
                    }
                }

                // A large read holds a share of the buffer budget of all transfers, which is released with its buffer.
                readsInFlight.Dequeue();
                await ReleaseReadAsync(oldest.Data, oldest.IsLarge);
            }
        }
        finally
        {
            // Reads remain only after a failure, or if the caller has stopped early.
            await Task.WhenAll(readsInFlight.Select(read => ReleaseReadAsync(read.Data, read.IsLarge)));

            // Decrypted data must not stay in a pooled buffer.
            plaintext.AsSpan().Clear();
            BufferRelease.ReturnToSharedPool(plaintext ?? []);
        }
    }

    /// <summary>Removes the pieces of a blob that exist, from the first to the last.</summary>
    /// <exception cref="FencedException">The indexes have lost data since the bucket was opened.</exception>
    public Task RemoveAsync(Blob blob, CancellationToken token) => RemovePiecesAsync(blob, OpenedIn, token);

    /// <summary>Removes the pieces of a blob that was never committed. No rollback can make an index refer to it.</summary>
    public Task RemoveUncommittedAsync(Blob blob, CancellationToken token) =>
        RemovePiecesAsync(blob, Epoch.None, token);

    /// <summary>Lists the names and the sizes of a blob's pieces. A blob that is stored in the index has none.</summary>
    public IEnumerable<(string Name, long Bytes)> ListPieces(Blob blob)
    {
        long storedSize = blob.HasInline ? 0 : SegmentCipher.GetStoredSize(blob);
        for (long offset = 0; offset < storedSize; offset += bucket.PieceBytes)
        {
            yield return (GetName(blob, offset), Math.Min(bucket.PieceBytes, storedSize - offset));
        }
    }

    /// <summary>Returns whether a piece of a blob exists, has its full size, and has lost no blocks.</summary>
    public async Task<bool> HasPieceAsync(Blob blob, string name, long bytes, CancellationToken token)
    {
        try
        {
            // A piece is only ever appended to, so an older version of it is shorter.
            ObjectInfo piece = await pool.Value.StatAsync(name, token);
            if (piece.Size != bytes)
            {
                return false;
            }

            // A map that is known to be outdated may not show the loss yet.
            bool mayLackBlocks =
                losses.MayBeOutdated || losses.MayHaveLostBlocks(bucket.DataPool, name, after: blob.LastLoss);
            return !mayLackBlocks || await IsReadableAsync(name, bytes, token);
        }
        catch (CairnException e) when (e is ObjectNotFoundException or PoolNotFoundException)
        {
            return false;
        }
    }

    /// <summary>Finds a blob that lacks a piece. That normally takes one request for each piece.</summary>
    public async Task<Blob?> FindIncompleteAsync(IEnumerable<Blob> blobs, CancellationToken token)
    {
        var pieces = blobs.SelectMany(blob => ListPieces(blob).Select(piece => (Blob: blob, Piece: piece)));
        foreach (var batch in pieces.Chunk(CheckBatch))
        {
            var checks = batch.Select(item => HasPieceAsync(item.Blob, item.Piece.Name, item.Piece.Bytes, token));
            bool[] exist = await Task.WhenAll(checks);
            int missing = Array.IndexOf(exist, false);
            if (missing >= 0)
            {
                return batch[missing].Blob;
            }
        }

        return null;
    }

    /// <summary>
    /// Verifies the blobs that were written or last verified before a loss of data. Normally there are none, and no
    /// request is made.
    /// </summary>
    /// <returns>A blob that lacks a piece. If there is none, all blobs are marked as verified.</returns>
    public async ValueTask<Blob?> FindLostAsync(IReadOnlyList<Blob> blobs, CancellationToken token)
    {
        if (losses.MayBeOutdated)
        {
            await losses.WaitForMapAsync();
        }

        // Uploads must continue while the monitors have no quorum, so without a current map all blobs are verified.
        bool isMapOutdated = losses.MayBeOutdated;
        uint lastLoss = losses.Last;
        if (!isMapOutdated && AreVerified(blobs, lastLoss))
        {
            return null;
        }

        Blob[] unverified = [.. isMapOutdated ? blobs : ExceptVerified(blobs, lastLoss)];
        Blob? lost = await FindIncompleteAsync(unverified, token);
        if (lost is not null)
        {
            return lost;
        }

        foreach (Blob blob in unverified)
        {
            blob.LastLoss = lastLoss;
        }

        return null;
    }

    /// <summary>
    /// Refuses a commit if a loss has been accepted since <see cref="FindLostAsync"/> verified the blobs. That is likely
    /// if the same disks held the data and the index, because the commit then waits for the index until the acceptance.
    /// </summary>
    public void RequireNoNewLoss(IReadOnlyList<Blob> blobs)
    {
        if (!AreVerified(blobs, losses.Last))
        {
            throw new S3Exception(S3Error.SlowDown, "The cluster has lost data during the request. Send it again.");
        }
    }

    /// <summary>
    /// Fails a request whose commit has been applied, if its data was lost while that write was on its way. The client
    /// still has the data, but may delete it after a success.
    /// </summary>
    /// <exception cref="CairnException">A blob lacks a piece.</exception>
    public async ValueTask RequireIntactAfterCommitAsync(IReadOnlyList<Blob> blobs)
    {
        Blob? incomplete = await FindLostAsync(blobs, CancellationToken.None);
        if (incomplete is null)
        {
            return;
        }

        await losses.RefreshAsync(CancellationToken.None);
        if (incomplete.LastLoss == losses.Last)
        {
            // There has been no loss, so the object has already been replaced or deleted, and its data collected.
            return;
        }

        throw new CairnException(CairnStatus.IoError, $"blob {incomplete.Id} was lost during its commit");
    }

    private static bool AreVerified(IReadOnlyList<Blob> blobs, uint lastLoss)
    {
        for (int i = 0; i < blobs.Count; i++)
        {
            if (blobs[i].LastLoss != lastLoss)
            {
                return false;
            }
        }

        return true;
    }

    private static IEnumerable<Blob> ExceptVerified(IReadOnlyList<Blob> blobs, uint lastLoss) =>
        blobs.Where(blob => blob.LastLoss != lastLoss);

    /// <summary>
    /// Returns whether the window is full, or the oldest write has ended and its result can be checked.
    /// </summary>
    private static bool IsWindowFullOrOldestDone(Queue<Task> writes)
    {
        if (writes.Count >= Window)
        {
            return true;
        }

        return writes.TryPeek(out Task? oldest) && oldest.IsCompleted;
    }

    /// <summary>
    /// Reads from a stream until the buffer is full or the stream ends, and encrypts the data in place.
    /// </summary>
    /// <remarks>
    /// Encrypted data is stored as segments of a fixed size, each followed by its authentication tag.
    /// </remarks>
    /// <param name="cipher">Null if the blob is not encrypted.</param>
    /// <param name="offset">The offset of the buffer in the stored blob.</param>
    /// <returns>
    /// The number of bytes read, and the number that they take in the buffer together with their tags.
    /// </returns>
    private static async ValueTask<(int PlainBytes, int StoredBytes)> FillAsync(
        Stream source,
        Memory<byte> buffer,
        SegmentCipher? cipher,
        long offset,
        CancellationToken token
    )
    {
        int plainBytes = 0;
        int storedBytes = 0;
        while (storedBytes < buffer.Length)
        {
            // Without encryption, one read fills the buffer. With encryption, each read fills one segment.
            Memory<byte> room = cipher is null ? buffer : buffer.Slice(storedBytes, SegmentCipher.PlainBytes);
            int readBytes = await ReadUntilFullAsync(source, room, token);

            // SealSegment encrypts the bytes and returns their length with the tag. Without a cipher, it returns
            // readBytes.
            plainBytes += readBytes;
            storedBytes += SealSegment(cipher, buffer.Span[storedBytes..], readBytes, offset + storedBytes);

            bool hasStreamEnded = readBytes < room.Length;
            if (hasStreamEnded)
            {
                break;
            }
        }

        return (plainBytes, storedBytes);
    }

    /// <summary>
    /// Reads until the buffer is full or the stream ends, and returns the number of bytes. Stream.ReadAtLeastAsync would
    /// continue on the thread pool, where the simulator cannot follow.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal static async ValueTask<int> ReadUntilFullAsync(Stream source, Memory<byte> buffer, CancellationToken token)
    {
        int total = 0;
        while (total < buffer.Length)
        {
            int read = await source.ReadAsync(buffer[total..], token);
            if (read == 0)
            {
                break;
            }

            total += read;
        }

        return total;
    }

    /// <summary>Decrypts the next segment of a read, and returns the part of it that is wanted.</summary>
    /// <param name="data">The stored bytes that the read has returned.</param>
    /// <param name="returned">The number of wanted bytes that earlier chunks of this read have covered.</param>
    /// <param name="plain">The buffer for the result.</param>
    private static ReadOnlyMemory<byte> DecryptNextChunk(
        SegmentCipher cipher,
        in ReadPlan plan,
        ReadOnlyMemory<byte> data,
        long returned,
        Memory<byte> plain
    )
    {
        (long segmentIndex, long skip) = Math.DivRem(plan.Skip + returned, SegmentCipher.PlainBytes);
        int segmentStart = (int)(segmentIndex * SegmentCipher.StoredBytes);
        int segmentLength = Math.Min(data.Length - segmentStart, SegmentCipher.StoredBytes);

        long segmentNumber = (plan.StoredOffset + segmentStart) / SegmentCipher.StoredBytes;
        cipher.Decrypt(segmentNumber, data.Span.Slice(segmentStart, segmentLength), plain.Span);

        long count = Math.Min(plan.PlainBytes - returned, SegmentCipher.PlainBytes - skip);
        return plain.Slice((int)skip, (int)count);
    }

    /// <summary>Returns the size of a blob after more bytes have been read, or throws if that is too large.</summary>
    internal static long AddWithinLimit(long size, int plainBytes, long maxSize)
    {
        if (plainBytes > maxSize - size)
        {
            throw new S3Exception(S3Error.EntityTooLarge, $"The body is longer than {maxSize} bytes.");
        }

        return size + plainBytes;
    }

    /// <summary>
    /// Returns the blob in which a range starts, and makes the offset of the range relative to that blob.
    /// </summary>
    private static Blob AdvanceToBlob(IReadOnlyList<Blob> blobs, ref RemainingRange rest)
    {
        while (rest.Offset >= blobs[rest.BlobIndex].Size)
        {
            rest.Offset -= blobs[rest.BlobIndex].Size;
            rest.BlobIndex++;
        }

        return blobs[rest.BlobIndex];
    }

    /// <summary>
    /// Encrypts the data at the start of a buffer in place if there is a cipher, and returns its stored length, which
    /// then includes the tag.
    /// </summary>
    private static int SealSegment(SegmentCipher? cipher, Span<byte> buffer, int plainBytes, long storedOffset)
    {
        if (cipher is null || plainBytes == 0)
        {
            return plainBytes;
        }

        int bytesWithTag = plainBytes + SegmentCipher.TagBytes;
        long segmentNumber = storedOffset / SegmentCipher.StoredBytes;
        cipher.Encrypt(segmentNumber, buffer[..bytesWithTag]);
        return bytesWithTag;
    }

    /// <summary>
    /// Returns a large buffer if the rest of a blob may not fit in a small one, and the budget has one.
    /// </summary>
    private LargeBuffer? TryRentLargeBuffer(Blob blob, long limit)
    {
        bool needsLarge = limit - blob.Size > SegmentCipher.PlainBytes && !blob.HasInline;
        return needsLarge ? budget.TryRent() : null;
    }

    /// <summary>
    /// Returns a task that ends when a write from a large buffer has ended and the buffer has been returned. A write
    /// from the small buffer is awaited directly, so it needs no tracking.
    /// </summary>
    private Task TrackBackgroundWrite(Task write, LargeBuffer? largeBuffer)
    {
        return largeBuffer is null ? Task.CompletedTask : ReturnBufferAfterWriteAsync(write, largeBuffer);
    }

    /// <summary>
    /// Returns the part of a buffer that can be written at a stored offset without leaving the piece.
    /// </summary>
    private Memory<byte> LimitToPiece(Memory<byte> buffer, long offset)
    {
        long length = Math.Min(buffer.Length, GetRestOfPiece(offset));
        return buffer[..(int)length];
    }

    /// <summary>Returns the number of bytes from a stored offset to the end of its piece.</summary>
    private long GetRestOfPiece(long offset) => bucket.PieceBytes - (offset % bucket.PieceBytes);

    /// <summary>
    /// Starts reads for the next parts of a range, and advances the range past them. The window limits the number of
    /// reads in flight, and the budget limits the large buffers of all transfers.
    /// </summary>
    /// <param name="rest">The part of the requested range for which no read has been started yet.</param>
    /// <param name="reads">The reads in flight, to which the new ones are added.</param>
    private void StartReads(
        IReadOnlyList<Blob> blobs,
        ref RemainingRange rest,
        Queue<PendingRead> reads,
        CancellationToken token
    )
    {
        while (rest.Length > 0 && reads.Count < Window)
        {
            // A large read reserves a buffer from the budget here. If the range is short or the budget is used up, the
            // read is small. The budget does not cover that, so it starts only if no other read is in flight.
            bool isLarge = rest.Length > BufferBudget.SmallBytes && budget.TryReserve();
            if (!isLarge && reads.Count > 0)
            {
                return;
            }

            // This makes rest.Offset relative to the blob. The range counts plain bytes, without the tags of
            // encryption.
            Blob blob = AdvanceToBlob(blobs, ref rest);
            int bufferBytes = isLarge ? BufferBudget.LargeBytes : BufferBudget.SmallBytes;
            ReadPlan plan = PlanRead(blob, rest.Offset, rest.Length, bufferBytes);
            Task<ReadBuffer> data = LoadAsync(blob, plan.StoredOffset, plan.StoredBytes, token);
            reads.Enqueue(new PendingRead(data, blob, plan, isLarge));

            rest.Offset += plan.PlainBytes;
            rest.Length -= plan.PlainBytes;
        }
    }

    /// <summary>
    /// Plans the longest read of the start of a range that fits in the buffer, the piece and the blob.
    /// </summary>
    private ReadPlan PlanRead(Blob blob, long offset, long length, int bufferBytes)
    {
        // A read consists of whole segments. An unencrypted blob is treated as if each byte were a segment.
        int plainPerSegment = blob.IsEncrypted ? SegmentCipher.PlainBytes : 1;
        int storedPerSegment = blob.IsEncrypted ? SegmentCipher.StoredBytes : 1;
        (long firstSegment, long skip) = Math.DivRem(offset, plainPerSegment);
        long storedOffset = firstSegment * storedPerSegment;

        long maxSegments = Math.Min(bufferBytes, GetRestOfPiece(storedOffset)) / storedPerSegment;
        long wantedBytes = Math.Min(length, blob.Size - offset);
        long plainBytes = Math.Min(wantedBytes, (maxSegments * plainPerSegment) - skip);

        // The last segment of a blob can be shorter than the others.
        long segments = (skip + plainBytes + plainPerSegment - 1) / plainPerSegment;
        long restOfBlob = SegmentCipher.GetStoredSize(blob) - storedOffset;
        int storedBytes = (int)Math.Min(segments * storedPerSegment, restOfBlob);

        return new ReadPlan(storedOffset, storedBytes, skip, plainBytes);
    }

    /// <summary>Returns the name of the piece that contains a stored offset.</summary>
    private string GetName(Blob blob, long offset) => $"{bucket.Id}.{blob.Id}.{offset / bucket.PieceBytes}";

    /// <summary>
    /// Stores part of a blob. It cannot be canceled, because the write could then arrive after the caller has removed
    /// the pieces.
    /// </summary>
    /// <param name="hasMore">Whether another chunk of the blob may follow.</param>
    private async Task StoreAsync(Blob blob, long offset, ReadOnlyMemory<byte> data, bool hasMore)
    {
        if (blob.HasInline)
        {
            blob.Inline = ByteString.CopyFrom([.. blob.Inline.Span, .. data.Span]);
            return;
        }

        long offsetInPiece = offset % bucket.PieceBytes;
        Invariant.Require(
            offsetInPiece + data.Length <= bucket.PieceBytes,
            $"a write at offset {offset} of blob {blob.Id} crosses the end of its piece"
        );

        // The earlier chunks of a piece no longer exist if the upload has stalled until they were collected, or if they
        // were lost with their PG. A plain write would leave zeros in their place, so each chunk checks its offset.
        ObjectOperation append = new();
        if (offsetInPiece > 0)
        {
            append.CompareXattr(NextOffsetXattr, ValueComparison.Equal, EncodeOffset(offsetInPiece));
        }

        append.Write(offsetInPiece, data);
        long end = offsetInPiece + data.Length;
        if (hasMore && end < bucket.PieceBytes)
        {
            append.SetXattr(NextOffsetXattr, EncodeOffset(end));
        }

        try
        {
            await pool.Value.ExecuteAsync(GetName(blob, offset), append, CancellationToken.None);
        }
        catch (CairnException e) when (e is ConditionFailedException or ObjectNotFoundException)
        {
            throw new S3Exception(S3Error.RequestTimeout, "An earlier part of the upload is no longer stored.");
        }
    }

    private static byte[] EncodeOffset(long offset)
    {
        byte[] encoded = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(encoded, offset);
        return encoded;
    }

    /// <summary>
    /// Reads a range of a blob as it is stored. The range must be within one piece, which is one pool object.
    /// </summary>
    private async Task<ReadBuffer> LoadAsync(Blob blob, long offset, int length, CancellationToken token)
    {
        if (blob.HasInline)
        {
            // The data of a small blob is in its index entry, which has already been read.
            return new ReadBuffer(blob.Inline.Memory.Slice((int)offset, length));
        }

        string name = GetName(blob, offset);
        long offsetInPiece = offset % bucket.PieceBytes;
        ReadBuffer data = await pool.Value.ReadBufferAsync(name, offsetInPiece, length, token);
        if (data.Memory.Length != length)
        {
            data.Dispose();
            throw new CairnException(
                CairnStatus.IoError,
                $"the object {name} in pool {pool.Value.PoolName} is too short"
            );
        }

        return data;
    }

    /// <summary>Reads a whole piece in small chunks, and returns whether that has succeeded.</summary>
    private async Task<bool> IsReadableAsync(string name, long bytes, CancellationToken token)
    {
        try
        {
            for (long offset = 0; offset < bytes; offset += BufferBudget.SmallBytes)
            {
                int length = (int)Math.Min(BufferBudget.SmallBytes, bytes - offset);
                using ReadBuffer chunk = await pool.Value.ReadBufferAsync(name, offset, length, token);
            }

            return true;
        }
        catch (CairnException e) when (e.Status == CairnStatus.IoError)
        {
            return false;
        }
    }

    /// <param name="decidedIn">The epoch after which a loss fences the removal, or none for the current one.</param>
    private async Task RemovePiecesAsync(Blob blob, Epoch decidedIn, CancellationToken token)
    {
        foreach (string[] batch in ListPieces(blob).Select(static piece => piece.Name).Chunk(Window))
        {
            await Task.WhenAll(batch.Select(name => RemovePieceAsync(name, decidedIn, token)));
        }
    }

    private async Task RemovePieceAsync(string name, Epoch decidedIn, CancellationToken token)
    {
        try
        {
            await pool.Value.AsOfEpoch(decidedIn.Value).RemoveAsync(name, token);
        }
        catch (CairnException e) when (e is ObjectNotFoundException or PoolNotFoundException)
        {
            // The piece was never written, or it has already been removed.
        }
    }

    /// <summary>Returns a large buffer to the budget when the write that uses it has ended.</summary>
    private async Task ReturnBufferAfterWriteAsync(Task write, LargeBuffer buffer)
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

    /// <summary>
    /// Waits until a read has ended, ignores any failure, and frees the read's buffer and reservation.
    /// </summary>
    private async Task ReleaseReadAsync(Task<ReadBuffer> read, bool isLarge)
    {
        await ((Task)read).ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext
        );

        if (read.IsCompletedSuccessfully)
        {
            ReadBuffer buffer = await read;
            buffer.Dispose();
        }

        if (isLarge)
        {
            budget.Release();
        }
    }

    /// <summary>
    /// The stored range that one read fetches from a blob, and the part of its decrypted data that is wanted.
    /// </summary>
    /// <param name="Skip">The number of decrypted bytes that precede the wanted ones.</param>
    /// <param name="PlainBytes">The number of wanted bytes.</param>
    private readonly record struct ReadPlan(long StoredOffset, int StoredBytes, long Skip, long PlainBytes);

    /// <summary>A read that has been started.</summary>
    /// <param name="IsLarge">Whether it holds a reservation in the budget.</param>
    private readonly record struct PendingRead(Task<ReadBuffer> Data, Blob Blob, ReadPlan Plan, bool IsLarge);

    /// <summary>The part of a requested range for which no read has been started yet.</summary>
    private struct RemainingRange
    {
        public int BlobIndex { get; set; }

        /// <summary>The offset from the start of that blob. It can be beyond the blob's end.</summary>
        public long Offset { get; set; }

        public long Length { get; set; }
    }
}
