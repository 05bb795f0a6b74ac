using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Wal;

namespace Cairn.Store.Tools;

/// <summary>Reports which transactions a damaged WAL loses, and truncates it at the damage.</summary>
/// <param name="Damage">Null: there is none.</param>
/// <param name="FirstLost">The first transaction that is lost; it and all up to <paramref name="LastLost"/> go.</param>
public sealed record WalDamage(string? Damage, ulong FirstLost, ulong LastLost);

/// <summary>
/// Cuts a damaged WAL off before the damage. Acknowledged transactions are lost: the OSD must recover them from its peers.
/// </summary>
internal static class WalRepair
{
    public static WalDamage Find(IBlockStorage storage) => Find(storage, out _);

    public static WalDamage Truncate(IBlockStorage storage)
    {
        WalDamage damage = Find(storage, out WalReader reader);
        if (damage.Damage is null)
        {
            return damage;
        }

        Manifest manifest = Manifest.Read(storage);
        if (damage.FirstLost <= manifest.Sequence)
        {
            throw new StoreFailedException(
                $"{damage.Damage}. The checkpoint needs transactions up to {manifest.Sequence}, so cutting the WAL off would not help: "
                + "rebuild this OSD from its peers");
        }

        // Everything after the damage belongs to lost transactions, even in a file that was to become a segment. Files before the
        // checkpoint's first are segments already.
        ulong firstLost = reader.End is var (end, _) ? end.Number + 1 : manifest.WalFile;
        foreach (WalFile file in WalFormat.List(storage).Where(f => f.Number >= firstLost))
        {
            // A new file may soon reuse its number and place, and a raw device is not zeroed.
            Clear(storage, file.Name, 0);
            storage.Delete(file.Name);
        }

        if (reader.End is var (last, position))
        {
            Clear(storage, last.Name, position);
        }

        storage.SyncDirectory(WalFormat.Folder);
        return damage;
    }

    private static WalDamage Find(IBlockStorage storage, out WalReader reader)
    {
        Manifest manifest = Manifest.Read(storage);
        reader = new WalReader(storage, Superblock.Read(storage).Salt) { TolerateDamage = true };
        reader.Read(manifest.WalFile, manifest.WalSequence, static _ => { });
        return new WalDamage(reader.Damage, reader.NextSequence, Math.Max(reader.LostUntil, reader.NextSequence));
    }

    private static void Clear(IBlockStorage storage, string name, long from)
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
