using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Store.Layout;

namespace Cairn.Store.Devices;

/// <summary>
/// The label on each of the two devices of a <see cref="SplitStorage"/>. It says which store the device belongs to, and which half it is.
/// </summary>
/// <param name="IsFast">Whether this is the device for the log and the index.</param>
/// <param name="Token">Both devices have the same one. It changes at each start, so that an older copy of either is noticed.</param>
/// <param name="Next">The token that the data device may have got already. It differs only while the token is being changed.</param>
internal sealed record PairLabel(StoreIdentity Identity, bool IsFast, Guid Token, Guid Next)
{
    private const string Name = "pair";
    private const ulong Magic = 0x31524941504e5243; // "CRNPAIR1"
    private const uint FormatVersion = 1;

    /// <returns>Null if the device is not half of a split store.</returns>
    public static PairLabel? Read(IBlockStorage device)
    {
        if (!device.Exists(Name))
        {
            return null;
        }

        var reader = new ByteReader(DoubledFile.Read(device, Name, Magic, FormatVersion, FormatVersion).Content);
        try
        {
            var identity = new StoreIdentity(new Guid(reader.Bytes()), new Guid(reader.Bytes()), (int)reader.VarInt());
            return new PairLabel(identity, reader.VarInt() != 0, new Guid(reader.Bytes()), new Guid(reader.Bytes()));
        }
        catch (Exception e) when (e is MalformedDataException or ArgumentException)
        {
            throw new StoreFailedException($"{Name} is damaged: {e.Message}", e);
        }
    }

    /// <summary>Writes the label durably. After a crash the device has either this label or the previous one.</summary>
    public void Write(IBlockStorage device)
    {
        var content = new ArrayBufferWriter<byte>();
        var writer = new ByteWriter(content);
        writer.Bytes(Identity.Fsid.ToByteArray());
        writer.Bytes(Identity.OsdUuid.ToByteArray());
        writer.VarInt(Identity.OsdId);
        writer.VarInt(IsFast ? 1 : 0);
        writer.Bytes(Token.ToByteArray());
        writer.Bytes(Next.ToByteArray());
        DoubledFile.Write(device, Name, Magic, FormatVersion, content.WrittenSpan);
    }
}
