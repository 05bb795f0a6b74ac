using Cairn.Messaging.DataPlane.Wire;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// A data-plane message. It is immutable, and the data it references is borrowed until it has been sent.
/// </summary>
public abstract class Frame
{
    /// <summary>The length of the payload in bytes.</summary>
    public abstract int PayloadLength { get; }

    /// <summary>Writes the header, and adds the parts of the payload in order.</summary>
    internal abstract void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload);
}
