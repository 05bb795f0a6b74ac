namespace Cairn.Store.Index;

/// <summary>
/// The format of a run, which consists of blocks of index records sorted by key. A block has a 32-byte header (magic, CRC-32C of the rest,
/// payload length, entry count, run, block number) followed by entries (owner u64, item u32, kind u32, varint of value length + 1 or 0 for
/// a tombstone, value), and is padded to 4 KiB.
/// </summary>
internal static class IndexRunFormat
{
    public const uint BlockMagic = 0x4b4c4252; // "RBLK"
    public const int HeaderBytes = 32;

    /// <summary>A block is closed once it holds this much. That is large enough to reach the disk's sequential rate.</summary>
    public const int BlockBytesTarget = 256 << 10;

    public static string GetFileName(ulong run) => $"index/{run:x12}.run";
}
