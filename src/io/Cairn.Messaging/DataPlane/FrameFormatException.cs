namespace Cairn.Messaging.DataPlane;

/// <summary>A peer sent a malformed frame. The connection is closed.</summary>
public sealed class FrameFormatException(string message, Exception? inner = null) : IOException(message, inner);
