using System.Globalization;
using Cairn.Store.Devices;

namespace Cairn.Store.Wal;

/// <summary>
/// The WAL format. A file consists of batches aligned to 4 KiB. A batch has a 48-byte header (magic u32, CRC-32C u32 of
/// the remainder, length u32, transaction count u32, file number u64, first sequence number u64, salt u64, offset of
/// the data blocks u32, zero u32), then the records, then the data of block-sized small writes, each aligned to 4 KiB.
/// Each batch takes one write and one sync.
/// </summary>
/// <remarks>
/// Files are recycled without being cleared; the file number and sequence number distinguish current batches from stale
/// ones. The log ends at the first position without a valid batch. If a valid later batch follows, that position is
/// corruption rather than the end. An idle log is sealed with an empty batch, so that corruption of its last real batch
/// is also detected.
/// </remarks>
internal static class WalFormat
{
    public const string DirectoryName = "wal";
    public const string SparePrefix = "spare.";

    /// <summary>
    /// The temporary name of a file created as a last resort on a full disk, until it gets its number.
    /// </summary>
    public const string LastResortName = DirectoryName + "/last";
    public const uint BatchMagic = 0x3257414e; // "NAW2"
    public const int HeaderBytes = 48;

    public static string GetSpareName(int number) =>
        string.Create(CultureInfo.InvariantCulture, $"{DirectoryName}/{SparePrefix}{number}");

    /// <summary>Lists the WAL files in order.</summary>
    public static List<WalFile> List(IBlockStorage storage)
    {
        IEnumerable<WalFile> files = storage.List(DirectoryName).Select(WalFile.Parse).OfType<WalFile>();
        return [.. files.OrderBy(static file => file.Number)];
    }
}
