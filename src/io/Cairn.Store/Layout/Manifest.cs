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
/// <param name="Runs">The runs, oldest first.</param>
internal sealed record Manifest(
    ulong Checkpoint, ulong Sequence, ulong WalFile, ulong WalSequence, ulong NextRun, IReadOnlyList<IndexRun> Runs)
{
    public const string Name = "manifest";
    private const ulong Magic = 0x54534546494e414d; // "MANIFEST"
    private const int MaxRuns = 1 << 16;

    public long RunBytes => Runs.Sum(static r => r.Bytes);

    public void Write(IBlockStorage storage)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.WriteVarUInt(Checkpoint);
        writer.WriteVarUInt(Sequence);
        writer.WriteVarUInt(WalFile);
        writer.WriteVarUInt(WalSequence);
        writer.WriteVarUInt(NextRun);
        writer.WriteVarUInt((ulong)Runs.Count);
        foreach (IndexRun run in Runs)
        {
            writer.WriteVarUInt(run.Id);
            writer.WriteVarInt(run.Bytes);
            writer.WriteVarInt(run.Entries);
        }

        MirroredFile.Write(storage, Name, Magic, Superblock.FormatVersion, content.WrittenSpan);
    }

    public static Manifest Read(IBlockStorage storage)
    {
        var reader = new ByteReader(
            MirroredFile.Read(storage, Name, Magic, Superblock.OldestFormatVersion, Superblock.FormatVersion).Content);
        try
        {
            (ulong checkpoint, ulong sequence, ulong walFile, ulong walSequence, ulong nextRun) =
                (reader.ReadVarUInt(), reader.ReadVarUInt(), reader.ReadVarUInt(), reader.ReadVarUInt(), reader.ReadVarUInt());
            var runs = new IndexRun[reader.ReadCount(MaxRuns)];
            for (int i = 0; i < runs.Length; i++)
            {
                runs[i] = new IndexRun(reader.ReadVarUInt(), reader.ReadVarInt(), reader.ReadVarInt());
            }

            reader.EnsureFullyConsumed();
            return new Manifest(checkpoint, sequence, walFile, walSequence, nextRun, runs);
        }
        catch (MalformedDataException e)
        {
            throw new StoreFailedException($"{Name} is corrupt: {e.Message}", e);
        }
    }
}
