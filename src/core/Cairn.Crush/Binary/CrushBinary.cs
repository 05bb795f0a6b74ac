using System.Buffers.Binary;

namespace Cairn.Crush.Binary;

/// <summary>
/// Reads and writes Ceph's binary CRUSH map format, as produced by <c>ceph osd getcrushmap</c> and <c>crushtool -c</c>.
/// </summary>
/// <remarks>
/// The format is little-endian. It begins with tables indexed by <c>-1 - bucket id</c> and by rule id. The names,
/// tunables, device classes and weight sets follow. Later Ceph releases appended fields to the format, so a reader uses
/// the legacy value for any that are missing. Tests compare the output byte for byte with that of <c>crushtool -c</c>.
/// </remarks>
public static class CrushBinary
{
    internal const uint Magic = 0x00010000;

    private const int InitialBucketSlots = 8;

    /// <summary>
    /// Checks whether the data starts with the magic number of a binary map. A map in text form never does.
    /// </summary>
    public static bool IsBinary(ReadOnlySpan<byte> bytes) =>
        BinaryPrimitives.TryReadUInt32LittleEndian(bytes, out uint magic) && magic == Magic;

    /// <exception cref="CrushException">The data is not a CRUSH map, or the map is inconsistent.</exception>
    public static CrushMap Read(ReadOnlySpan<byte> bytes) => new CrushBinaryReader(bytes).Read();

    /// <exception cref="CrushException">
    /// A bucket id is so low that the table of buckets would be unreasonably large.
    /// </exception>
    public static byte[] Write(CrushMap map) => new CrushBinaryWriter(map).Write();

    /// <summary>
    /// Returns the length of Ceph's table of buckets. It starts at 8, and doubles until the lowest id fits.
    /// </summary>
    internal static int GetBucketSlotCount(CrushMap map)
    {
        if (map.Buckets.IsEmpty)
        {
            return 0;
        }

        long lowestId = map.Buckets.Keys.First();
        long slots = InitialBucketSlots;
        while (slots < -lowestId)
        {
            slots *= 2;
        }

        return (int)Math.Min(slots, int.MaxValue);
    }
}
