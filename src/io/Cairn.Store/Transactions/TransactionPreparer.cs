using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Staging;

namespace Cairn.Store.Transactions;

/// <summary>
/// Performs the parts of a submission that need no lock: encodes the header, copies small writes, and checksums bulk
/// data. Bulk data is copied only if it cannot be written from the submitter's memory.
/// </summary>
internal sealed class TransactionPreparer(
    StoreOptions options,
    int maxRecordBytes,
    AlignedBufferPool buffers,
    StagedBlobPool stagedBlobPool
)
{
    /// <summary>The maximum amount of small writes in one transaction that is staged.</summary>
    private const int MaxStagedBytesPerTransaction = 512 << 10;

    public void Prepare(StoreTransaction transaction, PendingTransaction pending)
    {
        StoreTransactionCodec.Encode(transaction, pending.Header, payload: null);
        if (transaction.DataBytes == 0)
        {
            return;
        }

        int bulkThreshold = GetBulkThreshold(transaction);
        ClassifyWrites(transaction, bulkThreshold, pending);
        if (pending.BulkBytes > 0)
        {
            ReadOnlyMemory<byte> borrowed = FindZeroCopyBuffer(pending);
            pending.Bulk = borrowed.IsEmpty ? new BulkData(buffers.Rent(pending.BulkBytes)) : new BulkData(borrowed);
            CopyAndChecksum(pending);
        }
    }

    /// <summary>
    /// Returns the submitter's memory if the bulk data is a single block-aligned write, which needs no copy.
    /// </summary>
    /// <returns>Empty memory if the bulk data must be copied.</returns>
    private static ReadOnlyMemory<byte> FindZeroCopyBuffer(PendingTransaction pending)
    {
        ReadOnlyMemory<byte> borrowed = default;
        foreach (PreparedWrite prepared in pending.Writes)
        {
            // Small (staged) writes are not part of the bulk data.
            if (prepared.Staged is not null)
            {
                continue;
            }

            bool isSecondBulkWrite = !borrowed.IsEmpty;
            if (isSecondBulkWrite || !CanBorrow(prepared.Write))
            {
                return default;
            }

            borrowed = prepared.Write.Data;
        }

        return borrowed;
    }

    private static bool CanBorrow(WriteData write) =>
        write.Data.Length >= IObjectStore.MinBorrowedBytes
        && write.Offset % IBlockFile.BlockSize == 0
        && BulkData.IsAligned(write.Data.Span);

    /// <summary>
    /// Returns the size at which a write counts as bulk data. Many small writes in one transaction also count, because
    /// they would otherwise fill an entire WAL record.
    /// </summary>
    private int GetBulkThreshold(StoreTransaction transaction)
    {
        int maxSmallBytes = Math.Min(MaxStagedBytesPerTransaction, maxRecordBytes / 2);
        if (transaction.DataBytes <= maxSmallBytes)
        {
            return options.MinBulkBytes;
        }

        long smallBytes = 0;
        foreach (StoreOp op in transaction)
        {
            if (op is WriteData write && write.Data.Length < options.MinBulkBytes)
            {
                smallBytes += write.Data.Length;
            }
        }

        return smallBytes > maxSmallBytes ? 0 : options.MinBulkBytes;
    }

    /// <summary>
    /// Adds each write with data to the pending transaction, as either a staged write or a bulk write. A staged write
    /// is acknowledged once it is in the WAL, which is on the DB device if there is one. A bulk write is acknowledged
    /// only after its data is in a segment on the main device.
    /// </summary>
    private void ClassifyWrites(StoreTransaction transaction, int bulkThreshold, PendingTransaction pending)
    {
        foreach (StoreOp op in transaction)
        {
            if (op is not WriteData write || write.Data.IsEmpty)
            {
                continue;
            }

            // A small write is staged in memory and the WAL. A large one goes directly to a segment.
            if (write.Data.Length < bulkThreshold)
            {
                // The blob gets its ID later, when the transaction has a sequence number.
                StagedBlob blob = stagedBlobPool.Rent(id: default, write.Data.Span);
                pending.AddStagedWrite(write, blob);
            }
            else
            {
                List<PreparedExtent> pieces = SplitAtChunkBoundaries(write, pending);
                pending.Writes.Add(new PreparedWrite(write, Staged: null, pieces));
            }
        }
    }

    /// <summary>
    /// Splits a bulk write into one piece per chunk, and reserves whole blocks of the transaction's bulk data for each.
    /// </summary>
    private static List<PreparedExtent> SplitAtChunkBoundaries(WriteData write, PendingTransaction pending)
    {
        var pieces = new List<PreparedExtent>();
        int done = 0;
        while (done < write.Data.Length)
        {
            ulong position = write.Offset + (ulong)done;
            uint chunk = (uint)(position / ExtentLayout.ChunkBytes);
            int offsetInChunk = (int)(position % ExtentLayout.ChunkBytes);
            int length = Math.Min(write.Data.Length - done, ExtentLayout.ChunkBytes - offsetInChunk);
            uint[] checksums = new uint[ExtentLayout.GetChecksumUnitCount(length)];

            pieces.Add(new PreparedExtent(chunk, offsetInChunk, length, DataOffset: pending.BulkBytes, checksums));
            pending.BulkBytes += AlignedBuffer.RoundUp(length);
            done += length;
        }

        return pieces;
    }

    /// <summary>
    /// Fills in the checksums of the pieces of all bulk (large) writes. It also copies their data, unless that is
    /// borrowed, which means that it goes to disk directly from the submitter's memory.
    /// </summary>
    private static void CopyAndChecksum(PendingTransaction pending)
    {
        Span<byte> copy = pending.Bulk.Copy;
        bool isBorrowed = copy.IsEmpty;
        foreach (PreparedWrite write in pending.Writes)
        {
            ReadOnlyMemory<byte> remaining = write.Write.Data;
            foreach (PreparedExtent piece in write.Pieces)
            {
                ReadOnlyMemory<byte> data = remaining[..piece.Length];
                remaining = remaining[piece.Length..];

                ReadOnlySpan<byte> bytes = data.Span;
                if (!isBorrowed)
                {
                    CopyPaddedToBlocks(bytes, copy[piece.DataOffset..]);
                }

                // Memory that is backed by a ChecksummedMemory already has checksums. Any other memory yields none.
                ReadOnlySpan<uint> precomputed = ChecksummedMemory.GetChecksums(data);
                FillChecksums(bytes, precomputed, piece.Checksums);
            }
        }
    }

    /// <summary>Copies data, and fills the rest of its last block with zeroes.</summary>
    private static void CopyPaddedToBlocks(ReadOnlySpan<byte> data, Span<byte> destination)
    {
        Span<byte> blocks = destination[..AlignedBuffer.RoundUp(data.Length)];
        data.CopyTo(blocks);
        blocks[data.Length..].Clear();
    }

    /// <summary>Takes over the checksums that came with the data, and computes those of the remaining units.</summary>
    private static void FillChecksums(ReadOnlySpan<byte> bytes, ReadOnlySpan<uint> precomputed, uint[] checksums)
    {
        precomputed.CopyTo(checksums);
        for (int unit = precomputed.Length; unit < checksums.Length; unit++)
        {
            int start = unit * ExtentLayout.UnitBytes;
            int end = Math.Min(start + ExtentLayout.UnitBytes, bytes.Length);
            checksums[unit] = Crc32C.Compute(bytes[start..end]);
        }
    }
}
