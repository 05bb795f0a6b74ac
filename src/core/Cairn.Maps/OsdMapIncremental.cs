using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Codecs;
using Google.Protobuf;

namespace Cairn.Maps;

/// <summary>
/// The changes from the map of one epoch to the next. It carries the CRC-32C of the map that it must produce, so
/// divergence is detected immediately.
/// </summary>
public sealed class OsdMapIncremental
{
    private readonly byte[] _encoded;

    private OsdMapIncremental(Wire.OsdMapDelta wire, byte[] encoded)
    {
        Wire = wire;
        _encoded = encoded;
        Fsid = new Guid(wire.Fsid.Span, bigEndian: true);
    }

    public Guid Fsid { get; }

    /// <summary>The epoch it produces.</summary>
    public Epoch Epoch => new(Wire.Epoch);

    /// <summary>The CRC-32C of the resulting map: <see cref="OsdMap.ComputeCrc"/>.</summary>
    public uint FullCrc => Wire.FullCrc;

    /// <summary>The digest of the map that it applies to, or 0 if the resulting map has no parent digest.</summary>
    public ulong Parent => Wire.Parent;

    /// <summary>The digest of the resulting map, or 0 if <see cref="Parent"/> is 0.</summary>
    public ulong Digest => Wire.Digest;

    internal Wire.OsdMapDelta Wire { get; }

    public ReadOnlyMemory<byte> Encode() => _encoded;

    /// <exception cref="MapFormatException">The bytes are not a valid incremental.</exception>
    public static OsdMapIncremental Decode(ReadOnlySpan<byte> bytes) =>
        MapFormatException.DecodeOrThrow("OSDMap incremental", bytes.ToArray(), Parse);

    /// <summary>
    /// Computes the incremental that transforms <paramref name="previous"/> into <paramref name="next"/>.
    /// </summary>
    /// <param name="previous">The map of some epoch e.</param>
    /// <param name="next">The map of epoch e + 1, of the same cluster.</param>
    public static OsdMapIncremental FromDiff(OsdMap previous, OsdMap next)
    {
        Invariant.Require(previous.Fsid == next.Fsid, "both maps of an incremental must belong to the same cluster");
        Invariant.Require(next.Epoch == previous.Epoch.Next, "the maps of an incremental must have consecutive epochs");

        Wire.OsdMapDelta wire = OsdMapDiff.Compute(previous, next);
        wire.FullCrc = next.ComputeCrc();
        wire.Digest = next.Parent == 0 ? 0 : next.Digest;
        return new OsdMapIncremental(wire, wire.ToByteArray());
    }

    private static OsdMapIncremental Parse(byte[] bytes) => new(Maps.Wire.OsdMapDelta.Parser.ParseFrom(bytes), bytes);
}
