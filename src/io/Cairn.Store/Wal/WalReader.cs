using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;
using Cairn.Store.Devices;
using Cairn.Store.Staging;

namespace Cairn.Store.Wal;

/// <summary>Reads the WAL from a file on, in order, up to its end, and tells an end from damage.</summary>
internal sealed class WalReader(IBlockStorage storage, ulong salt)
{
    private readonly List<(WalFile File, ulong FirstSequence)> _files = [];

    /// <summary>Files read, with the sequence each begins with.</summary>
    public IReadOnlyList<(WalFile File, ulong FirstSequence)> Files => _files;

    /// <summary>The highest file number there is, read or not.</summary>
    public ulong LastNumber { get; private set; }

    /// <summary>The sequence that would have come next.</summary>
    public ulong NextSequence { get; private set; }

    /// <summary>The last batch read so far.</summary>
    public WalBatch LastBatch { get; private set; }

    /// <summary>The file and offset where reading ended; null if there is no file.</summary>
    public (WalFile File, long Position)? End { get; private set; }

    /// <summary>Whether to record damage in <see cref="Damage"/> and stop there, instead of throwing. Repair uses this.</summary>
    public bool TolerateDamage { get; init; }

    public string? Damage { get; private set; }

    /// <summary>If there is damage, the highest sequence number in the intact batches after it.</summary>
    public ulong LostUntil { get; private set; }

    /// <summary>Where the data in the records is copied to.</summary>
    public StagedBuffers Buffers { get; init; } = new(0);

    /// <param name="each">Called for each transaction, in order.</param>
    /// <exception cref="StoreFailedException">Transactions are missing or damaged, and later ones follow them.</exception>
    public void Read(ulong firstFile, ulong firstSequence, Action<WalRecord> each) =>
        ReadRaw(firstFile, firstSequence, entry => each(WalRecord.Decode(entry, Buffers)));

    /// <param name="each">Called for each transaction. Its bytes are only valid during the call.</param>
    /// <exception cref="StoreFailedException">Transactions are missing or damaged, and later ones follow them.</exception>
    public void ReadRaw(ulong firstFile, ulong firstSequence, Action<WalEntry> each)
    {
        NextSequence = firstSequence;
        LastNumber = firstFile - 1;
        foreach (WalFile wal in WalFormat.List(storage).Where(f => f.Number >= firstFile))
        {
            using IBlockFile file = storage.Open(wal.Name, create: false);
            using var content = new AlignedBuffer(Math.Max(IBlockFile.BlockSize, AlignedBuffer.RoundUp((int)file.Length)));
            Memory<byte> bytes = content.Memory[..((int)file.Length & -IBlockFile.BlockSize)];
            file.Read(0, bytes.Span);
            ulong first = NextSequence;
            int end = Damage is not null ? 0 : ReadFile(bytes, wal, each);
            RequireNothingBehind(bytes.Span, wal, end);
            if (end > 0)
            {
                _files.Add((wal, first));
            }

            LastNumber = wal.Number;
            if (Damage is null || end > 0)
            {
                End = (wal, end);
            }
        }
    }

    private int ReadFile(Memory<byte> file, WalFile wal, Action<WalEntry> each)
    {
        int end = 0;
        int at = 0;
        while (at < file.Length)
        {
            if (TryBatch(file.Span[at..], wal.Number) is { } batch && batch.FirstSequence == NextSequence)
            {
                LastBatch = new WalBatch(wal, at, batch.FirstSequence);
                ReadRecords(file.Slice(at, batch.Length), batch, wal, at, each);
                at += AlignedBuffer.RoundUp(batch.Length);
                end = at;
            }
            else
            {
                // This is the end, unless the next transaction follows. In that case the broken block was a seal.
                at += IBlockFile.BlockSize;
            }
        }

        return end;
    }

    private void ReadRecords(Memory<byte> batch, BatchHeader header, WalFile wal, int at, Action<WalEntry> each)
    {
        try
        {
            int next = header.Bytes;
            for (uint i = 0; i < header.Count; i++)
            {
                var reader = new ByteReader(batch.Span[next..]);
                int firstBlock = header.IsOld ? 0 : reader.Count((batch.Length - header.BlocksFrom) / IBlockFile.BlockSize);
                int blocks = header.BlocksFrom + firstBlock * IBlockFile.BlockSize;
                int length = reader.Bytes().Length;
                next = batch.Length - reader.Remaining;
                each(new WalEntry(NextSequence, batch.Slice(next - length, length), batch[blocks..], wal.Slot, at + blocks));
                NextSequence++;
            }
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException($"{wal.Name} at {at}: record {NextSequence} cannot be decoded: {e.Message}", e);
        }
    }

    /// <summary>
    /// Batches are written one after the other, each synced before the next: a whole one behind a broken one means damage.
    /// </summary>
    private void RequireNothingBehind(ReadOnlySpan<byte> file, WalFile wal, int end)
    {
        for (int at = end; at < file.Length; at += IBlockFile.BlockSize)
        {
            if (TryBatch(file[at..], wal.Number) is { } batch && batch.FirstSequence >= NextSequence)
            {
                Damage ??= $"{wal.Name} is damaged at {end}: "
                    + $"transaction {NextSequence} is missing or broken, but {batch.FirstSequence} follows at {at}";
                LostUntil = batch.FirstSequence + batch.Count - 1;
                if (!TolerateDamage)
                {
                    throw new StoreFailedException(Damage + ". 'cairn-osd store repair --truncate-wal' drops it and all later ones");
                }
            }
        }
    }

    private BatchHeader? TryBatch(ReadOnlySpan<byte> at, ulong number)
    {
        bool isOld = BinaryPrimitives.ReadUInt32LittleEndian(at) == WalFormat.OldBatchMagic;
        int length = BinaryPrimitives.ReadInt32LittleEndian(at[8..]);
        return (isOld || BinaryPrimitives.ReadUInt32LittleEndian(at) == WalFormat.BatchMagic)
            && BinaryPrimitives.ReadUInt64LittleEndian(at[16..]) == number
            && BinaryPrimitives.ReadUInt64LittleEndian(at[32..]) == salt
            && length >= (isOld ? WalFormat.OldHeaderBytes : WalFormat.HeaderBytes) && length <= at.Length
            && BinaryPrimitives.ReadUInt32LittleEndian(at[4..]) == Crc32C.Compute(at[8..length])
            ? new BatchHeader(
                isOld,
                length,
                BinaryPrimitives.ReadUInt32LittleEndian(at[12..]),
                BinaryPrimitives.ReadUInt64LittleEndian(at[24..]),
                isOld ? 0 : BinaryPrimitives.ReadInt32LittleEndian(at[40..]))
            : null;
    }

    private readonly record struct BatchHeader(bool IsOld, int Length, uint Count, ulong FirstSequence, int BlocksFrom)
    {
        public int Bytes => IsOld ? WalFormat.OldHeaderBytes : WalFormat.HeaderBytes;
    }
}

/// <summary>Where a batch is.</summary>
/// <param name="FirstSequence">The sequence number of the batch's first transaction. For a seal, that of the next transaction.</param>
internal readonly record struct WalBatch(WalFile File, long Position, ulong FirstSequence);
