using System.Buffers;
using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Segments;
using Cairn.Store.Staging;
using Cairn.Store.Transactions;
using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>
/// A transaction that has been submitted but is not yet durable. Instances are reused with their lists and buffers, so
/// a small write allocates only what remains in memory afterwards.
/// </summary>
internal sealed class PendingTransaction
{
    private const int InitialHeaderBytes = 512;
    private const int InitialPrefixBytes = 64;
    private const int MaxRetainedBufferBytes = 64 << 10;

    /// <summary>The size of the staged data that is stored in the WAL record itself, rather than in blocks.</summary>
    private int _inlineDataBytes;

    /// <summary>The transaction's operations, encoded.</summary>
    public ArrayBufferWriter<byte> Header { get; private set; } = new(InitialHeaderBytes);

    /// <summary>The start of the WAL record: the location of the data and the length of the header.</summary>
    public ArrayBufferWriter<byte> RecordPrefix { get; private set; } = new(InitialPrefixBytes);

    /// <summary>The operations that write data, in order.</summary>
    public List<PreparedWrite> Writes { get; } = [];

    /// <summary>The placement of each write's data.</summary>
    public List<WriteDataLocation> Placements { get; } = [];

    /// <summary>The number of data bytes that are written to the WAL.</summary>
    public int StagedBytes { get; private set; }

    /// <summary>The size of the staged data that occupies full blocks in the WAL batch, including padding.</summary>
    public int BlockBytes { get; private set; }

    public BulkData Bulk { get; set; }

    /// <summary>The number of bytes of <see cref="Bulk"/> that are in use.</summary>
    public int BulkBytes { get; set; }

    /// <summary>The segment appends for the bulk data.</summary>
    public List<PendingAppend> Appends { get; } = [];

    /// <summary>
    /// Whether the bulk data has been written, and synced unless the WAL sync covers it. True if there is none. Guarded
    /// by the commit queue's lock.
    /// </summary>
    public bool IsBulkWritten { get; set; } = true;

    public ulong Sequence { get; set; }

    public PgId Pg { get; private set; }

    public ICommitSink Sink { get; private set; } = null!;

    public ulong Token { get; private set; }

    /// <summary>The length of the WAL record, excluding the data blocks.</summary>
    public int RecordBytes => RecordPrefix.WrittenCount + Header.WrittenCount + _inlineDataBytes;

    /// <summary>The memory that the transaction uses until it is durable.</summary>
    public long Bytes => RecordBytes + BlockBytes + Bulk.Capacity;

    /// <summary>Whether clients read this data from this store, in which case it should be cached.</summary>
    public bool ShouldCache { get; private set; }

    /// <summary>Whether the store itself rewrites data with the same content, which even a clone allows.</summary>
    public bool IsRewrite { get; set; }

    public void Initialize(PgId pg, ICommitSink sink, ulong token, bool shouldCache)
    {
        ShouldCache = shouldCache;
        Pg = pg;
        Sink = sink;
        Token = token;
    }

    public void AddStagedWrite(WriteData write, StagedBlob blob)
    {
        Writes.Add(new PreparedWrite(write, blob, Pieces: []));
        StagedBytes += blob.Length;
        if (blob.FillsBlocks)
        {
            BlockBytes += blob.BlockBytes;
        }
        else
        {
            _inlineDataBytes += blob.Length;
        }
    }

    /// <summary>Copies the record and its data blocks to a WAL batch.</summary>
    public void CopyTo(WalBatchBuffer batch)
    {
        Span<byte> remaining = batch.AddRecord(RecordBytes);
        RecordPrefix.WrittenSpan.CopyTo(remaining);
        remaining = remaining[RecordPrefix.WrittenCount..];

        Header.WrittenSpan.CopyTo(remaining);
        remaining = remaining[Header.WrittenCount..];

        CopyStagedData(batch, remaining);
    }

    /// <summary>
    /// Copies the data of the small writes into a WAL batch. A batch has a record for each transaction, and a separate
    /// area of whole disk blocks. <paramref name="remaining"/> is the unfilled end of this transaction's record.
    /// </summary>
    private void CopyStagedData(WalBatchBuffer batch, Span<byte> remaining)
    {
        foreach (PreparedWrite write in Writes)
        {
            // Only small (staged) writes have their data in the WAL. Bulk data is written to a segment.
            StagedBlob? blob = write.Staged;
            if (blob is null)
            {
                continue;
            }

            // Data that needs little padding gets its own disk blocks. Other data is appended to the record.
            if (blob.FillsBlocks)
            {
                batch.AddBlocks(blob.Data, blob.Checksum);
            }
            else
            {
                blob.Data.CopyTo(remaining);
                remaining = remaining[blob.Length..];
            }
        }
    }

    /// <summary>
    /// Records the on-disk location of each blob that is stored in data blocks. Must be called once the blocks are
    /// durable.
    /// </summary>
    /// <param name="slot">The segment that serves as the WAL file, or null if the WAL file is not a segment.</param>
    /// <param name="position">The position of the first block in that file.</param>
    public void SetBlobLocations(int? slot, int position)
    {
        foreach (PreparedWrite write in Writes)
        {
            if (write.Staged is { FillsBlocks: true } blob)
            {
                blob.SetLocation(slot, position);
                position += blob.BlockBytes;
            }
        }
    }

    /// <summary>Releases all memory and resets the object for another transaction.</summary>
    public void Clear(AlignedBufferPool buffers)
    {
        foreach (PreparedWrite write in Writes)
        {
            write.Staged?.Release();
        }

        Bulk.Return(buffers);
        Bulk = default;
        Header = ResetBuffer(Header);
        RecordPrefix = ResetBuffer(RecordPrefix);
        Writes.Clear();
        Placements.Clear();
        Appends.Clear();
        StagedBytes = 0;
        BlockBytes = 0;
        _inlineDataBytes = 0;
        BulkBytes = 0;
        IsBulkWritten = true; // A transaction without bulk data has no write to wait for.
        Sink = null!; // A pooled object must not keep its last submitter alive.
    }

    /// <summary>Empties a buffer for reuse, or replaces it if a large transaction has grown it too far.</summary>
    private static ArrayBufferWriter<byte> ResetBuffer(ArrayBufferWriter<byte> buffer)
    {
        if (buffer.Capacity > MaxRetainedBufferBytes)
        {
            return new ArrayBufferWriter<byte>(InitialHeaderBytes);
        }

        buffer.ResetWrittenCount();
        return buffer;
    }
}
