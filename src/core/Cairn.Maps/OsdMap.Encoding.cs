using Cairn.Maps.Codecs;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    // `with` copies this field, so the next map can reuse what it has in common with this one.
    private MapEncoding? _encoding;

    private MapEncoding Encoding
    {
        get
        {
            MapEncoding? encoding = _encoding;
            if (encoding is null || !ReferenceEquals(encoding.Map, this))
            {
                encoding = new MapEncoding(this, previous: _encoding);
                _encoding = encoding;
            }

            return encoding;
        }
    }

    /// <summary>Returns the canonical encoding. Equal maps encode to identical bytes.</summary>
    public byte[] Encode() => Encoding.ToArray();

    /// <summary>
    /// Computes the CRC-32C that every release uses to verify the result of an incremental. It covers only the part of
    /// the encoding that all releases know.
    /// </summary>
    public uint ComputeCrc() => Encoding.ComputeCrc();

    /// <exception cref="MapFormatException">The bytes are not a valid OSDMap.</exception>
    public static OsdMap Decode(ReadOnlySpan<byte> bytes) =>
        MapFormatException.DecodeOrThrow("OSDMap", bytes.ToArray(), Parse);

    /// <summary>
    /// Decodes a map that may have been re-encoded by a release that dropped unknown fields. The given digest is that
    /// of the complete map.
    /// </summary>
    /// <exception cref="MapFormatException">The bytes are not a valid OSDMap.</exception>
    public static OsdMap Decode(ReadOnlySpan<byte> bytes, ulong digest) => Decode(bytes).WithDigest(digest);

    private static OsdMap Parse(byte[] bytes)
    {
        Wire.OsdMapFull wire = Wire.OsdMapFull.Parser.ParseFrom(bytes);
        OsdMap map = OsdMapDecoder.FromWire(wire);
        return map.WithDigest(MapEncoding.ComputeDigest(bytes));
    }
}
