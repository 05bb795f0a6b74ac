using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Store.Devices;
using Cairn.Store.Index;

namespace Cairn.Store.Layout;

/// <summary>Describes the latest checkpoint: the runs that make up the index, and where WAL replay starts.</summary>
/// <param name="Checkpoint">The checkpoint number.</param>
/// <param name="Sequence">The sequence number of the last transaction that the runs include.</param>
/// <param name="WalFile">The first WAL file that is still needed.</param>
/// <param name="WalSequence">The sequence number of the first transaction in that file.</param>
/// <param name="NextTable">The ID of the next index table that will be created.</param>
/// <param name="Runs">The runs, oldest first.</param>
internal sealed record Manifest(
    ulong Checkpoint,
    ulong Sequence,
    ulong WalFile,
    ulong WalSequence,
    ulong NextTable,
    IReadOnlyList<IndexRun> Runs
)
{
    public const string Name = "manifest";
    private const ulong Magic = 0x54534546494e414d; // "MANIFEST"
    private const int MaxRuns = 1 << 16;

    public long RunBytes
    {
        get
        {
            long bytes = 0;
            for (int i = 0; i < Runs.Count; i++)
            {
                bytes += Runs[i].Bytes;
            }

            return bytes;
        }
    }

    public IEnumerable<IndexTable> Tables => Runs.SelectMany(static r => r.Tables);

    /// <summary>Encodes the manifest, and atomically replaces the one on disk.</summary>
    public void Write(IBlockStorage storage)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.WriteVarUInt(Checkpoint);
        writer.WriteVarUInt(Sequence);
        writer.WriteVarUInt(WalFile);
        writer.WriteVarUInt(WalSequence);
        writer.WriteVarUInt(NextTable);

        writer.WriteVarUInt((ulong)Runs.Count);
        foreach (IndexRun run in Runs)
        {
            writer.WriteVarUInt((ulong)run.Tables.Count);
            foreach (IndexTable table in run.Tables)
            {
                table.Encode(writer);
            }
        }

        MirroredFile.Write(storage, Name, Magic, Superblock.FormatVersion, content.WrittenSpan);
    }

    /// <summary>Reads and decodes the manifest on disk.</summary>
    public static Manifest Read(IBlockStorage storage)
    {
        var reader = new ByteReader(ReadFile(storage).Content);
        try
        {
            ulong checkpoint = reader.ReadVarUInt();
            ulong sequence = reader.ReadVarUInt();
            ulong walFile = reader.ReadVarUInt();
            ulong walSequence = reader.ReadVarUInt();
            ulong nextTable = reader.ReadVarUInt();

            int runCount = reader.ReadCount(MaxRuns);
            List<IndexRun> runs = [];
            for (int i = 0; i < runCount; i++)
            {
                runs.Add(ReadRun(ref reader));
            }

            reader.EnsureFullyConsumed();
            return new Manifest(checkpoint, sequence, walFile, walSequence, nextTable, runs);
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException($"{Name} is corrupt: {e.Message}", e);
        }
    }

    public static IReadOnlyList<BadCopy> FindBadCopies(IBlockStorage storage) => ReadFile(storage).BadCopies;

    private static MirroredContent ReadFile(IBlockStorage storage)
    {
        try
        {
            return MirroredFile.Read(storage, Name, Magic, Superblock.OldestFormatVersion, Superblock.FormatVersion);
        }
        catch (FileNotFoundException e)
        {
            throw new StoreFailedException("the store's manifest is missing", e);
        }
    }

    private static IndexRun ReadRun(ref ByteReader reader)
    {
        int tableCount = reader.ReadCount(reader.Remaining);
        var tables = new IndexTable[tableCount];
        for (int i = 0; i < tables.Length; i++)
        {
            tables[i] = IndexTable.Decode(ref reader);
        }

        return new IndexRun(tables);
    }
}
