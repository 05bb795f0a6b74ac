using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;
using Cairn.Store.Devices;
using Cairn.Store.Staging;

namespace Cairn.Store.Wal;

/// <summary>
/// Reads the WAL in order from a given file to its end, and distinguishes the end of the log from corruption.
/// </summary>
/// <remarks>
/// A batch is accepted if it is intact and starts with the next expected sequence number. After the last such batch of
/// a file, the rest of the file is searched for later batches. A torn write leaves none, so finding one means that
/// transactions have been lost.
/// </remarks>
internal sealed class WalReader(IBlockStorage storage, ulong salt)
{
    private readonly List<ActiveWalFile> _files = [];

    /// <summary>The files read, each with its first sequence number.</summary>
    public IReadOnlyList<ActiveWalFile> Files => _files;

    /// <summary>The highest existing file number, whether or not the file was read.</summary>
    public ulong LastNumber { get; private set; }

    /// <summary>The next expected sequence number.</summary>
    public ulong NextSequence { get; private set; }

    /// <summary>The last batch read so far.</summary>
    public WalBatchLocation LastBatch { get; private set; }

    /// <summary>The file and offset where reading ended; null if there is no file.</summary>
    public (WalFile File, long Position)? End { get; private set; }

    /// <summary>
    /// Whether to record corruption in <see cref="Corruption"/> and stop there instead of throwing. Used for repair.
    /// </summary>
    public bool TolerateCorruption { get; init; }

    /// <summary>A description of the first corruption that was found, or null if there is none.</summary>
    public string? Corruption { get; private set; }

    /// <summary>
    /// If the WAL is corrupt, the highest sequence number in the intact batches after the corruption.
    /// </summary>
    public ulong LastLostSequence { get; private set; }

    /// <param name="visitor">Called for each transaction, in order.</param>
    /// <exception cref="StoreFailedException">
    /// Transactions are missing or corrupt, and later ones follow them.
    /// </exception>
    public void Read(ulong firstFile, ulong firstSequence, Action<WalRecord> visitor)
    {
        StagedBlobPool buffers = new(maxBytes: 0);
        ReadRaw(firstFile, firstSequence, entry => visitor(WalRecord.Decode(entry, buffers)));
    }

    /// <param name="visitor">Called for each transaction. Its bytes are only valid during the call.</param>
    /// <exception cref="StoreFailedException">
    /// Transactions are missing or corrupt, and later ones follow them.
    /// </exception>
    public void ReadRaw(ulong firstFile, ulong firstSequence, Action<WalEntry> visitor)
    {
        NextSequence = firstSequence;
        LastNumber = firstFile - 1;
        foreach (WalFile wal in WalFormat.List(storage))
        {
            if (wal.Number >= firstFile)
            {
                ReadFile(wal, visitor);
            }
        }
    }

    /// <summary>Reads one WAL file into memory, and visits its transactions.</summary>
    private void ReadFile(WalFile wal, Action<WalEntry> visitor)
    {
        using IBlockFile file = storage.Open(wal.Name, create: false);
        int fileBytes = (int)file.Length;
        int bufferBytes = Math.Max(IBlockFile.BlockSize, AlignedBuffer.RoundUp(fileBytes));
        using var buffer = new AlignedBuffer(bufferBytes);

        // Batches consist of whole blocks, so a partial block at the end is ignored.
        int wholeBlockBytes = fileBytes & -IBlockFile.BlockSize;
        Memory<byte> content = buffer.Memory[..wholeBlockBytes];
        file.Read(0, content.Span);
        ReadContent(content, wal, visitor);
    }

    private void ReadContent(Memory<byte> content, WalFile wal, Action<WalEntry> visitor)
    {
        if (Corruption is null)
        {
            ReadToEndOfLog(content, wal, visitor);
        }
        else
        {
            // After a corrupt file, no more transactions are visited. Later files are only searched for the lost ones.
            CheckForLaterBatches(content.Span, wal, end: 0);
        }

        LastNumber = wal.Number;
    }

    /// <summary>Visits the transactions in one WAL file, and records where the valid part of the log ends.</summary>
    private void ReadToEndOfLog(Memory<byte> content, WalFile wal, Action<WalEntry> visitor)
    {
        // Reading the batches advances NextSequence, so its value at the start of the file is saved.
        ulong firstSequence = NextSequence;
        int validBytes = ReadBatches(content, wal, visitor);

        // A newer, intact batch after the valid part proves that transactions were lost. This then sets Corruption.
        CheckForLaterBatches(content.Span, wal, end: validBytes);

        if (validBytes > 0)
        {
            _files.Add(new ActiveWalFile(wal, firstSequence));
            End = (wal, validBytes);
        }
        else if (Corruption is null)
        {
            // The file is merely empty, so the log ends at its start.
            End = (wal, 0);
        }
    }

    /// <summary>Visits the transactions of all batches in the file that continue the sequence.</summary>
    /// <returns>The offset after the last such batch, or 0 if there is none.</returns>
    private int ReadBatches(Memory<byte> file, WalFile wal, Action<WalEntry> visitor)
    {
        int endOfLastBatch = 0;
        int offset = 0;
        while (offset < file.Length)
        {
            bool isIntact = TryParseBatch(file.Span[offset..], wal.Number, out BatchHeader header);
            if (!isIntact || header.FirstSequence != NextSequence)
            {
                // This is usually the end of the log. But the block may be a damaged seal, which is a batch without
                // transactions. The expected transaction would then still follow, so the search continues.
                offset += IBlockFile.BlockSize;
                continue;
            }

            // ReadRecords advances NextSequence past the transactions of this batch.
            LastBatch = new WalBatchLocation(wal, offset, header.FirstSequence);
            ReadRecords(file.Slice(offset, header.Length), header, wal, offset, visitor);
            offset += AlignedBuffer.RoundUp(header.Length);
            endOfLastBatch = offset;
        }

        return endOfLastBatch;
    }

    /// <summary>
    /// Visits each transaction of an intact batch, which starts at <paramref name="batchOffset"/> in the file. A batch
    /// consists of a header, one record for each transaction, and then the blocks with their data.
    /// </summary>
    private void ReadRecords(
        Memory<byte> batch,
        BatchHeader header,
        WalFile wal,
        int batchOffset,
        Action<WalEntry> visitor
    )
    {
        try
        {
            // All offsets count from the start of the batch, except batchOffset and Position, which are file offsets.
            int blockCount = (batch.Length - header.BlocksOffset) / IBlockFile.BlockSize;
            int recordOffset = WalFormat.HeaderBytes;
            for (uint i = 0; i < header.Count; i++)
            {
                // ReadRecord advances recordOffset. firstBlock is the index of this record's first block in the block
                // area.
                Memory<byte> record = ReadRecord(batch, ref recordOffset, blockCount, out int firstBlock);
                int blocksOffset = header.BlocksOffset + (firstBlock * IBlockFile.BlockSize);
                var entry = new WalEntry(
                    NextSequence,
                    record,
                    Blocks: batch[blocksOffset..],
                    wal.Slot,
                    Position: batchOffset + blocksOffset
                );
                visitor(entry);

                NextSequence++;
            }
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException(
                $"cannot decode record {NextSequence} in {wal.Name} at offset {batchOffset}: {e.Message}",
                e
            );
        }
    }

    /// <summary>Returns the record at an offset of a batch, and advances the offset to the next record.</summary>
    private static Memory<byte> ReadRecord(Memory<byte> batch, ref int offset, int blockCount, out int firstBlock)
    {
        // Each record is preceded by the number of its first data block, and by its own length.
        var reader = new ByteReader(batch.Span[offset..]);
        firstBlock = reader.ReadCount(blockCount);
        int recordBytes = reader.ReadBytes().Length;
        offset = batch.Length - reader.Remaining;
        return batch.Slice(offset - recordBytes, recordBytes);
    }

    /// <summary>
    /// Checks that no valid batch follows the end. Each batch is synced before the next is written, so an intact batch
    /// after an invalid one indicates corruption.
    /// </summary>
    private void CheckForLaterBatches(ReadOnlySpan<byte> file, WalFile wal, int end)
    {
        for (int offset = end; offset < file.Length; offset += IBlockFile.BlockSize)
        {
            bool isIntact = TryParseBatch(file[offset..], wal.Number, out BatchHeader header);

            // A batch with an earlier sequence number does not show that anything is missing.
            if (!isIntact || header.FirstSequence < NextSequence)
            {
                continue;
            }

            // The first corruption is the one reported. A repair keeps scanning to find the last lost transaction.
            Corruption ??=
                $"{wal.Name} is corrupt at offset {end}: transaction {NextSequence} is missing or invalid, "
                + $"but transaction {header.FirstSequence} follows at offset {offset}";
            LastLostSequence = header.FirstSequence + header.Count - 1;

            if (!TolerateCorruption)
            {
                throw new StoreFailedException(
                    $"{Corruption}. Run 'cairn-osd store repair --truncate-wal' "
                        + "to discard the missing transaction and all later ones"
                );
            }
        }
    }

    /// <summary>Verifies the identity, length and checksum of a batch, and decodes its header.</summary>
    /// <returns>Whether the bytes start with an intact batch that this store wrote to the given file.</returns>
    private bool TryParseBatch(ReadOnlySpan<byte> bytes, ulong fileNumber, out BatchHeader header)
    {
        header = default;

        // WAL files are reused without being cleared, so they may contain batches from their earlier use.
        bool belongsToFile =
            BinaryPrimitives.ReadUInt32LittleEndian(bytes[WalHeaderOffsets.Magic..]) == WalFormat.BatchMagic
            && BinaryPrimitives.ReadUInt64LittleEndian(bytes[WalHeaderOffsets.FileNumber..]) == fileNumber
            && BinaryPrimitives.ReadUInt64LittleEndian(bytes[WalHeaderOffsets.Salt..]) == salt;
        if (!belongsToFile)
        {
            return false;
        }

        int length = BinaryPrimitives.ReadInt32LittleEndian(bytes[WalHeaderOffsets.Length..]);
        if (length < WalFormat.HeaderBytes || length > bytes.Length)
        {
            return false;
        }

        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(bytes[WalHeaderOffsets.Checksum..]);
        if (checksum != Crc32C.Compute(bytes[WalHeaderOffsets.ChecksummedStart..length]))
        {
            return false;
        }

        header = new BatchHeader(
            length,
            Count: BinaryPrimitives.ReadUInt32LittleEndian(bytes[WalHeaderOffsets.Count..]),
            FirstSequence: BinaryPrimitives.ReadUInt64LittleEndian(bytes[WalHeaderOffsets.FirstSequence..]),
            BlocksOffset: BinaryPrimitives.ReadInt32LittleEndian(bytes[WalHeaderOffsets.BlocksOffset..])
        );
        return true;
    }

    private readonly record struct BatchHeader(int Length, uint Count, ulong FirstSequence, int BlocksOffset);
}

/// <summary>The location of a WAL batch.</summary>
/// <param name="FirstSequence">
/// The sequence number of the batch's first transaction. For a seal, that of the next transaction.
/// </param>
internal readonly record struct WalBatchLocation(WalFile File, long Position, ulong FirstSequence);
