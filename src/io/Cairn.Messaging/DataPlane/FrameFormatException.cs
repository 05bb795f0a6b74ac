namespace Cairn.Messaging.DataPlane;

/// <summary>A peer sent a malformed frame. The connection is closed.</summary>
public sealed class FrameFormatException(string message, Exception? inner = null) : IOException(message, inner)
{
    /// <summary>Whether the frame may be valid, and is refused because its sender has too many like it in flight.</summary>
    internal bool IsOverLimit { get; init; }
}
