using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Wal;

namespace Cairn.Store.Tools;

/// <summary>Describes a corruption in the WAL and the transactions that truncating it would lose.</summary>
/// <param name="Description">A description of the corruption, or null if there is none.</param>
/// <param name="FirstLost">
/// The first lost transaction. All transactions up to and including <paramref name="LastLost"/> are lost.
/// </param>
public sealed record WalCorruption(string? Description, ulong FirstLost, ulong LastLost);

/// <summary>
/// Truncates a corrupt WAL at the point of corruption. Acknowledged transactions are lost, and the OSD must recover
/// them from its peers.
/// </summary>
internal static class WalRepair
{
    private const int ZeroBufferBytes = 1 << 20;

    public static WalCorruption FindCorruption(IBlockStorage storage) => FindCorruption(storage, out _);

    /// <summary>Erases the WAL from the point of corruption onward. An intact WAL is left unchanged.</summary>
    /// <returns>The corruption that was found. Its description is null if there was none.</returns>
    public static WalCorruption Truncate(IBlockStorage storage)
    {
        WalCorruption corruption = FindCorruption(storage, out WalReader reader);
        if (corruption.Description is null)
        {
            return corruption;
        }

        Manifest manifest = Manifest.Read(storage);
        if (corruption.FirstLost <= manifest.Sequence)
        {
            throw new StoreFailedException(
                $"{corruption.Description}. The checkpoint needs transactions up to {manifest.Sequence}, "
                    + "so truncating the WAL would not help; rebuild this OSD from its peers"
            );
        }

        EraseAfter(storage, intactEnd: reader.End, manifest);
        return corruption;
    }

    /// <summary>
    /// Erases the WAL after its intact part. If <paramref name="intactEnd"/> is null, no part is intact, and all files
    /// from the checkpoint's first file onward are deleted.
    /// </summary>
    private static void EraseAfter(IBlockStorage storage, (WalFile File, long Position)? intactEnd, Manifest manifest)
    {
        // Everything after the corruption belongs to lost transactions, even in a file that would have become a
        // segment. Files before the checkpoint's first file are already segments.
        ulong firstLostFile = intactEnd is null ? manifest.WalFile : intactEnd.Value.File.Number + 1;
        foreach (WalFile file in WalFormat.List(storage).Where(f => f.Number >= firstLostFile))
        {
            // Zero the file first: a new file may soon reuse its number and location, and a raw device does not clear
            // freed space.
            ZeroToEndOfFile(storage, file.Name, from: 0);
            storage.Delete(file.Name);
        }

        if (intactEnd is not null)
        {
            ZeroToEndOfFile(storage, intactEnd.Value.File.Name, intactEnd.Value.Position);
        }

        storage.SyncDirectory(WalFormat.DirectoryName);
    }

    private static WalCorruption FindCorruption(IBlockStorage storage, out WalReader reader)
    {
        Manifest manifest = Manifest.Read(storage);
        Superblock superblock = Superblock.Read(storage);
        reader = new WalReader(storage, superblock.Salt) { TolerateCorruption = true };
        reader.Read(manifest.WalFile, manifest.WalSequence, static _ => { });

        ulong firstLost = reader.NextSequence;
        ulong lastLost = Math.Max(reader.LastLostSequence, firstLost);
        return new WalCorruption(reader.Corruption, firstLost, lastLost);
    }

    private static void ZeroToEndOfFile(IBlockStorage storage, string name, long from)
    {
        using IBlockFile file = storage.Open(name, create: false);
        using var zeroes = new AlignedBuffer(ZeroBufferBytes);
        zeroes.Span.Clear();

        for (long offset = from; offset < file.Length; offset += zeroes.Capacity)
        {
            int count = (int)Math.Min(zeroes.Capacity, file.Length - offset);
            file.Write(offset, zeroes.Span[..count]);
        }

        file.Sync();
    }
}
