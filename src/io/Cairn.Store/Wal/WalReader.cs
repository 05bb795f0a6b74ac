using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;
using Cairn.Store.Devices;
using Cairn.Store.Staging;

namespace Cairn.Store.Wal;

/// <summary>
/// Reads the WAL in order from a given file to its end, and distinguishes the end of the log from corruption.
/// </summary>
internal sealed class WalReader(IBlockStorage storage, ulong salt)
{
    private readonly List<(WalFile File, ulong FirstSequence)> _files = [];

    /// <summary>The files read, each with its first sequence number.</summary>
    public IReadOnlyList<(WalFile File, ulong FirstSequence)> Files => _files;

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
        StagedBlobPool buffers = new(0);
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
        foreach (WalFile wal in WalFormat.List(storage).Where(f => f.Number >= firstFile))
        {
            using IBlockFile file = storage.Open(wal.Name, create: false);
            using var content = new AlignedBuffer(
                Math.Max(IBlockFile.BlockSize, AlignedBuffer.RoundUp((int)file.Length))
            );
            Memory<byte> bytes = content.Memory[..((int)file.Length & -IBlockFile.BlockSize)];
            file.Read(0, bytes.Span);
            ulong first = NextSequence;
            int end = Corruption is not null ? 0 : ReadFile(bytes, wal, visitor);
            CheckForLaterBatches(bytes.Span, wal, end);
            if (end > 0)
            {
                _files.Add((wal, first));
            }

            LastNumber = wal.Number;
            if (Corruption is null || end > 0)
            {
                End = (wal, end);
            }
        }
    }

    private int ReadFile(Memory<byte> file, WalFile wal, Action<WalEntry> visitor)
    {
        int end = 0;
        int at = 0;
        while (at < file.Length)
        {
            if (TryParseBatch(file.Span[at..], wal.Number) is { } batch && batch.FirstSequence == NextSequence)
            {
                LastBatch = new WalBatchLocation(wal, at, batch.FirstSequence);
                ReadRecords(file.Slice(at, batch.Length), batch, wal, at, visitor);
                at += AlignedBuffer.RoundUp(batch.Length);
                end = at;
            }
            else
            {
                // This is the end of the log, unless the next transaction follows, in which case the corrupt block was
                // a seal.
                at += IBlockFile.BlockSize;
            }
        }

        return end;
    }

    private void ReadRecords(Memory<byte> batch, BatchHeader header, WalFile wal, int at, Action<WalEntry> visitor)
    {
        try
        {
            int next = WalFormat.HeaderBytes;
            for (uint i = 0; i < header.Count; i++)
            {
                var reader = new ByteReader(batch.Span[next..]);
                int firstBlock = reader.ReadCount((batch.Length - header.BlocksOffset) / IBlockFile.BlockSize);
                int blocks = header.BlocksOffset + firstBlock * IBlockFile.BlockSize;
                int length = reader.ReadBytes().Length;
                next = batch.Length - reader.Remaining;
                visitor(
                    new WalEntry(
                        NextSequence,
                        batch.Slice(next - length, length),
                        batch[blocks..],
                        wal.Slot,
                        at + blocks
                    )
                );
                NextSequence++;
            }
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException(
                $"cannot decode record {NextSequence} in {wal.Name} at offset {at}: {e.Message}",
                e
            );
        }
    }

    /// <summary>
    /// Checks that no valid batch follows the end. Each batch is synced before the next is written, so an intact batch
    /// after an invalid one indicates corruption.
    /// </summary>
    private void CheckForLaterBatches(ReadOnlySpan<byte> file, WalFile wal, int end)
    {
        for (int at = end; at < file.Length; at += IBlockFile.BlockSize)
        {
            if (TryParseBatch(file[at..], wal.Number) is { } batch && batch.FirstSequence >= NextSequence)
            {
                Corruption ??=
                    $"{wal.Name} is corrupt at offset {end}: transaction {NextSequence} is missing or invalid, "
                    + $"but transaction {batch.FirstSequence} follows at offset {at}";
                LastLostSequence = batch.FirstSequence + batch.Count - 1;
                if (!TolerateCorruption)
                {
                    throw new StoreFailedException(
                        Corruption
                            + ". Run 'cairn-osd store repair --truncate-wal' to discard the missing transaction and all later ones"
                    );
                }
            }
        }
    }

    private BatchHeader? TryParseBatch(ReadOnlySpan<byte> at, ulong number)
    {
        bool belongsToFile =
            BinaryPrimitives.ReadUInt32LittleEndian(at) == WalFormat.BatchMagic
            && BinaryPrimitives.ReadUInt64LittleEndian(at[16..]) == number
            && BinaryPrimitives.ReadUInt64LittleEndian(at[32..]) == salt;
        int length = BinaryPrimitives.ReadInt32LittleEndian(at[8..]);
        if (!belongsToFile || length < WalFormat.HeaderBytes || length > at.Length)
        {
            return null;
        }

        if (BinaryPrimitives.ReadUInt32LittleEndian(at[4..]) != Crc32C.Compute(at[8..length]))
        {
            return null;
        }

        return new BatchHeader(
            length,
            Count: BinaryPrimitives.ReadUInt32LittleEndian(at[12..]),
            FirstSequence: BinaryPrimitives.ReadUInt64LittleEndian(at[24..]),
            BlocksOffset: BinaryPrimitives.ReadInt32LittleEndian(at[40..])
        );
    }

    private readonly record struct BatchHeader(int Length, uint Count, ulong FirstSequence, int BlocksOffset);
}

/// <summary>The location of a WAL batch.</summary>
/// <param name="FirstSequence">
/// The sequence number of the batch's first transaction. For a seal, that of the next transaction.
/// </param>
internal readonly record struct WalBatchLocation(WalFile File, long Position, ulong FirstSequence);
