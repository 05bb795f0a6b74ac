using Cairn.Maps.Codecs;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    // `with` copies this field, so the next map can reuse what it has in common with this one.
    private MapEncoding? _encoding;

    private MapEncoding Encoding =>
        _encoding is { } known && ReferenceEquals(known.Map, this) ? known : _encoding = new MapEncoding(this, _encoding);

    /// <summary>The canonical encoding: equal maps, equal bytes.</summary>
    public byte[] Encode() => Encoding.ToArray();

    /// <summary>
    /// The CRC-32C by which programs of every age check what an incremental gave: of the part of the encoding that all know.
    /// </summary>
    public uint ComputeCrc() => Encoding.ComputeCrc();

    /// <exception cref="MapFormatException">The bytes are no OSDMap.</exception>
    public static OsdMap Decode(ReadOnlySpan<byte> bytes) =>
        MapFormatException.Guard(
            "OSDMap",
            bytes.ToArray(),
            static b => OsdMapDecoder.FromWire(Wire.OsdMapFull.Parser.ParseFrom(b)).Named(MapEncoding.DigestOf(b)));

    /// <summary>
    /// As the other, of a map that a program encoded which may not have known all of it: its digest is that of the whole.
    /// </summary>
    /// <exception cref="MapFormatException">The bytes are no OSDMap.</exception>
    public static OsdMap Decode(ReadOnlySpan<byte> bytes, ulong digest) => Decode(bytes).Named(digest);
}
