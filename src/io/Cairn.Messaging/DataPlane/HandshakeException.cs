namespace Cairn.Messaging.DataPlane;

/// <summary>The handshake failed. The numeric values of the reasons are part of the wire format.</summary>
public sealed class HandshakeException(HandshakeFailure reason, string message, Exception? inner = null)
    : IOException(message, inner)
{
    public HandshakeFailure Reason { get; } = reason;
}

public enum HandshakeFailure
{
    /// <summary>The peer does not speak this protocol.</summary>
    NotCairn = 0,

    /// <summary>The peer belongs to a different cluster.</summary>
    WrongFsid = 1,

    /// <summary>The entity at the address is not the expected one.</summary>
    WrongPeer = 2,

    WrongVersion = 3,

    /// <summary>One end uses crc mode and the other secure mode.</summary>
    WrongMode = 4,

    NotAuthenticated = 5,

    /// <summary>The peer has reached its connection limit.</summary>
    Busy = 6,
}
