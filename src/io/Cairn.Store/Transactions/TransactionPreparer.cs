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
    public void Prepare(StoreTransaction transaction, PendingTransaction pending)
    {
        StoreTransactionCodec.Encode(transaction, pending.Header, null);
        if (transaction.DataBytes == 0)
        {
            return;
        }

        ClassifyWrites(transaction, GetBulkThreshold(transaction), pending);
        if (pending.BulkBytes > 0)
        {
            ReadOnlyMemory<byte> borrowed = FindZeroCopyBuffer(pending);
            pending.Bulk = borrowed.IsEmpty ? new BulkData(buffers.Rent(pending.BulkBytes)) : new BulkData(borrowed);
            CopyAndChecksum(pending);
        }
    }

    /// <summary>
    /// Returns the submitter's memory if the bulk data is a single block-aligned write; otherwise, empty memory.
    /// </summary>
    private static ReadOnlyMemory<byte> FindZeroCopyBuffer(PendingTransaction pending)
    {
        ReadOnlyMemory<byte> borrowed = default;
        foreach (PreparedWrite prepared in pending.Writes)
        {
            if (prepared.Staged is not null)
            {
                continue;
            }

            WriteData write = prepared.Write;
            if (
                !borrowed.IsEmpty
                || write.Data.Length < IObjectStore.MinBorrowedBytes
                || write.Offset % IBlockFile.BlockSize != 0
                || !BulkData.IsAligned(write.Data.Span)
            )
            {
                return default;
            }

            borrowed = write.Data;
        }

        return borrowed;
    }

    /// <summary>
    /// Returns the size at which a write counts as bulk data. Many small writes in one transaction also count, because
    /// they would otherwise fill an entire WAL record.
    /// </summary>
    private int GetBulkThreshold(StoreTransaction transaction)
    {
        int maxSmall = Math.Min(512 << 10, maxRecordBytes / 2);
        if (transaction.DataBytes <= maxSmall)
        {
            return options.MinBulkBytes;
        }

        long small = transaction
            .Ops.OfType<WriteData>()
            .Where(w => w.Data.Length < options.MinBulkBytes)
            .Sum(static w => (long)w.Data.Length);
        return small > maxSmall ? 0 : options.MinBulkBytes;
    }

    private void ClassifyWrites(StoreTransaction transaction, int bulkThreshold, PendingTransaction pending)
    {
        foreach (StoreOp op in transaction)
        {
            if (op is not WriteData { Data.IsEmpty: false } write)
            {
                continue;
            }

            if (write.Data.Length < bulkThreshold)
            {
                pending.AddStagedWrite(write, stagedBlobPool.Rent(default, write.Data.Span));
            }
            else
            {
                pending.Writes.Add(new PreparedWrite(write, null, SplitAtChunkBoundaries(write, pending)));
            }
        }
    }

    private static List<PreparedExtent> SplitAtChunkBoundaries(WriteData write, PendingTransaction pending)
    {
        var pieces = new List<PreparedExtent>();
        for (int done = 0; done < write.Data.Length; )
        {
            ulong at = write.Offset + (ulong)done;
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int length = Math.Min(write.Data.Length - done, ExtentLayout.ChunkBytes - inChunk);
            pieces.Add(
                new PreparedExtent(
                    (uint)(at / ExtentLayout.ChunkBytes),
                    inChunk,
                    length,
                    pending.BulkBytes,
                    new uint[ExtentLayout.GetChecksumUnitCount(length)]
                )
            );
            pending.BulkBytes += AlignedBuffer.RoundUp(length);
            done += length;
        }

        return pieces;
    }

    private static void CopyAndChecksum(PendingTransaction pending)
    {
        Span<byte> copy = pending.Bulk.Copy;
        foreach (PreparedWrite write in pending.Writes)
        {
            ReadOnlyMemory<byte> data = write.Write.Data;
            foreach (PreparedExtent piece in write.Pieces)
            {
                ReadOnlySpan<byte> bytes = data.Span[..piece.Length];
                if (!copy.IsEmpty)
                {
                    Span<byte> target = copy.Slice(piece.DataOffset, AlignedBuffer.RoundUp(piece.Length));
                    bytes.CopyTo(target);
                    target[piece.Length..].Clear();
                }

                ReadOnlySpan<uint> precomputed = ChecksummedMemory.GetChecksums(data[..piece.Length]);
                precomputed.CopyTo(piece.Checksums);
                data = data[piece.Length..];
                for (int unit = precomputed.Length; unit < piece.Checksums.Length; unit++)
                {
                    int at = unit * ExtentLayout.UnitBytes;
                    piece.Checksums[unit] = Crc32C.Compute(
                        bytes[at..Math.Min(at + ExtentLayout.UnitBytes, piece.Length)]
                    );
                }
            }
        }
    }
}
