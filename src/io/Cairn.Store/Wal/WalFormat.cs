using System.Globalization;
using Cairn.Store.Devices;

namespace Cairn.Store.Wal;

/// <summary>
/// A WAL file is batches, each at a 4 KiB boundary: 48-byte header (magic u32, CRC-32C u32 of all that follows, length u32, transactions
/// u32, file number u64, sequence of the first transaction u64, salt u64, where the data blocks begin u32, zero u32), then records, then
/// the data of small writes that fills whole blocks, each at a 4 KiB boundary. One batch is one write and one sync.
/// </summary>
/// <remarks>
/// Files are reused without being cleared. The file number and the sequence tell a current batch from a stale one. The log ends at the
/// first place without a valid batch. If a valid later batch follows, that place is damage and not the end. An idle log is sealed with an
/// empty batch, so that damage to its last real batch is detected too.
/// </remarks>
internal static class WalFormat
{
    public const string Folder = "wal";
    public const string SparePrefix = "spare.";
    /// <summary>The name of a file that was made as a last resort on a full disk, until it gets its number.</summary>
    public const string LastName = Folder + "/last";
    public const uint BatchMagic = 0x3257414e; // "NAW2"
    public const int HeaderBytes = 48;

    /// <summary>The magic of batches up to format 3. Their header ends with the salt, and all data is in the records.</summary>
    public const uint OldBatchMagic = 0x4c41574e; // "NWAL"
    public const int OldHeaderBytes = 40;

    public static string SpareName(int number) => string.Create(CultureInfo.InvariantCulture, $"{Folder}/{SparePrefix}{number}");

    /// <summary>The files written, in order.</summary>
    public static List<WalFile> List(IBlockStorage storage) =>
        [.. storage.List(Folder).Select(WalFile.Parse).OfType<WalFile>().OrderBy(static f => f.Number)];
}
