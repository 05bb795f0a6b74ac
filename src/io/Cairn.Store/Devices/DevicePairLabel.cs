using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Store.Layout;

namespace Cairn.Store.Devices;

/// <summary>
/// The label on each of the two devices of a <see cref="SplitStorage"/>. It identifies the store and the device's role
/// in it.
/// </summary>
/// <param name="IsFast">Whether this is the device for the WAL and the index.</param>
/// <param name="Token">
/// A token shared by both devices. It changes at every startup, so that a stale copy of either device is detected.
/// </param>
/// <param name="NextToken">
/// The token that the data device may already have. It differs from the current token only during rotation.
/// </param>
internal sealed record DevicePairLabel(StoreIdentity Identity, bool IsFast, Guid Token, Guid NextToken)
{
    private const string Name = "pair";
    private const ulong Magic = 0x31524941504e5243; // "CRNPAIR1"
    private const uint FormatVersion = 1;

    /// <summary>Reads and decodes the label file of a device.</summary>
    /// <returns>Null if the device is not part of a split store.</returns>
    public static DevicePairLabel? Read(IBlockStorage device)
    {
        if (!device.Exists(Name))
        {
            return null;
        }

        var reader = new ByteReader(ReadFile(device).Content);
        try
        {
            var fsid = new Guid(reader.ReadBytes());
            var osdUuid = new Guid(reader.ReadBytes());
            int osdId = (int)reader.ReadVarInt();
            var identity = new StoreIdentity(fsid, osdUuid, osdId);

            bool isFast = reader.ReadVarInt() != 0;
            var token = new Guid(reader.ReadBytes());
            var nextToken = new Guid(reader.ReadBytes());
            return new DevicePairLabel(identity, isFast, token, nextToken);
        }
        catch (Exception e) when (e is MalformedDataException or ArgumentException)
        {
            throw new StoreFailedException($"the device label file '{Name}' is corrupt: {e.Message}", e);
        }
    }

    public static IReadOnlyList<BadCopy> FindBadCopies(IBlockStorage device) => ReadFile(device).BadCopies;

    /// <summary>Writes the label durably. After a crash the device has either this label or the previous one.</summary>
    public void Write(IBlockStorage device)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.WriteBytes(Identity.Fsid.ToByteArray());
        writer.WriteBytes(Identity.OsdUuid.ToByteArray());
        writer.WriteVarInt(Identity.OsdId);
        writer.WriteVarInt(IsFast ? 1 : 0);
        writer.WriteBytes(Token.ToByteArray());
        writer.WriteBytes(NextToken.ToByteArray());
        MirroredFile.Write(device, Name, Magic, FormatVersion, content.WrittenSpan);
    }

    private static MirroredContent ReadFile(IBlockStorage device) =>
        MirroredFile.Read(device, Name, Magic, oldest: FormatVersion, newest: FormatVersion);
}
