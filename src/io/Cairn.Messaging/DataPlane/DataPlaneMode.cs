namespace Cairn.Messaging.DataPlane;

/// <summary>How a data-plane connection is protected. The numeric values are part of the wire format.</summary>
public enum DataPlaneMode : byte
{
    /// <summary>Certificate authentication followed by unencrypted, checksummed frames. For trusted networks.</summary>
    Crc = 1,

    /// <summary>TLS 1.3.</summary>
    Secure = 2,
}
