namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Constants of the protobuf encoding. Each field starts with a tag, which is a varint that contains the field number
/// and the wire type. A varint has seven bits of its value in each byte, least significant first.
/// </summary>
internal static class ProtoEncoding
{
    public const int VarintType = 0;
    public const int Fixed64Type = 1;
    public const int BytesType = 2;
    public const int Fixed32Type = 5;

    /// <summary>The number of low bits of a tag that contain the wire type.</summary>
    public const int WireTypeBits = 3;
    public const int WireTypeMask = (1 << WireTypeBits) - 1;
    public const int MaxFieldNumber = (1 << 29) - 1;

    public const int MaxVarintBytes = 10;
    public const int VarintBitsPerByte = 7;
    public const int VarintValueMask = 0x7f;

    /// <summary>The bit that is set in every byte of a varint except the last.</summary>
    public const int VarintContinuationBit = 0x80;
}
