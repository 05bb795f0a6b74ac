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
    public static WalCorruption FindCorruption(IBlockStorage storage) => FindCorruption(storage, out _);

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

        // Everything after the corruption belongs to lost transactions, even in a file that would have become a
        // segment. Files before the checkpoint's first file are already segments.
        ulong firstLost = reader.End is var (end, _) ? end.Number + 1 : manifest.WalFile;
        foreach (WalFile file in WalFormat.List(storage).Where(f => f.Number >= firstLost))
        {
            // Zero the file first: a new file may soon reuse its number and location, and a raw device does not clear
            // freed space.
            ZeroToEndOfFile(storage, file.Name, 0);
            storage.Delete(file.Name);
        }

        if (reader.End is var (last, position))
        {
            ZeroToEndOfFile(storage, last.Name, position);
        }

        storage.SyncDirectory(WalFormat.DirectoryName);
        return corruption;
    }

    private static WalCorruption FindCorruption(IBlockStorage storage, out WalReader reader)
    {
        Manifest manifest = Manifest.Read(storage);
        reader = new WalReader(storage, Superblock.Read(storage).Salt) { TolerateCorruption = true };
        reader.Read(manifest.WalFile, manifest.WalSequence, static _ => { });
        return new WalCorruption(
            reader.Corruption,
            reader.NextSequence,
            Math.Max(reader.LastLostSequence, reader.NextSequence)
        );
    }

    private static void ZeroToEndOfFile(IBlockStorage storage, string name, long from)
    {
        using IBlockFile file = storage.Open(name, create: false);
        using var zeroes = new AlignedBuffer(1 << 20);
        zeroes.Span.Clear();
        for (long at = from; at < file.Length; at += zeroes.Capacity)
        {
            file.Write(at, zeroes.Span[..(int)Math.Min(zeroes.Capacity, file.Length - at)]);
        }

        file.Sync();
    }
}
