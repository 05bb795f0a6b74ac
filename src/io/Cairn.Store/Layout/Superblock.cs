using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Store.Devices;

namespace Cairn.Store.Layout;

/// <summary>The parameters set by mkfs: the store's identity and layout. Only the capacity can change.</summary>
/// <param name="Salt">
/// A random value that is part of every WAL batch, so that another store's batch is never mistaken for ours.
/// </param>
internal sealed record Superblock(
    StoreIdentity Identity,
    ulong Salt,
    long CapacityBytes,
    int SegmentBytes,
    int WalFileBytes
)
{
    public const string Name = "superblock";
    private const ulong Magic = 0x4b434f4c424e5243; // "CRNBLOCK"

    /// <summary>The store's format version. FORMAT.md describes it.</summary>
    public const uint FormatVersion = 7;

    /// <summary>The format version of release 0.1, which is the oldest that can be read.</summary>
    public const uint OldestFormatVersion = 6;

    /// <summary>The format version that the superblock on disk has.</summary>
    public uint StoredVersion { get; private init; } = FormatVersion;

    public void Write(IBlockStorage storage)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.WriteBytes(Identity.Fsid.ToByteArray());
        writer.WriteBytes(Identity.OsdUuid.ToByteArray());
        writer.WriteVarInt(Identity.OsdId);
        writer.WriteUInt64(Salt);
        writer.WriteVarInt(CapacityBytes);
        writer.WriteVarInt(SegmentBytes);
        writer.WriteVarInt(WalFileBytes);
        MirroredFile.Write(storage, Name, Magic, FormatVersion, content.WrittenSpan);
    }

    /// <summary>Reads and decodes the superblock on disk.</summary>
    public static Superblock Read(IBlockStorage storage)
    {
        MirroredContent file = ReadFile(storage);
        var reader = new ByteReader(file.Content);
        try
        {
            var fsid = new Guid(reader.ReadBytes());
            var osdUuid = new Guid(reader.ReadBytes());
            int osdId = (int)reader.ReadVarInt();
            var identity = new StoreIdentity(fsid, osdUuid, osdId);

            ulong salt = reader.ReadUInt64();
            long capacityBytes = reader.ReadVarInt();
            int segmentBytes = (int)reader.ReadVarInt();
            int walFileBytes = (int)reader.ReadVarInt();
            return new Superblock(identity, salt, capacityBytes, segmentBytes, walFileBytes)
            {
                StoredVersion = file.Version,
            };
        }
        catch (Exception e) when (e is MalformedDataException or ArgumentException)
        {
            throw new StoreFailedException($"{Name} is corrupt: {e.Message}", e);
        }
    }

    public static IReadOnlyList<BadCopy> FindBadCopies(IBlockStorage storage) => ReadFile(storage).BadCopies;

    private static MirroredContent ReadFile(IBlockStorage storage) =>
        MirroredFile.Read(storage, Name, Magic, OldestFormatVersion, FormatVersion);
}
