using Cairn.Store.Devices;

namespace Cairn.Store.Layout;

/// <summary>Checks and repairs all records that a store keeps twice.</summary>
internal static class MetadataCopies
{
    /// <summary>Returns the bad copies of a store that has just been opened.</summary>
    /// <exception cref="StoreFailedException">A record has no good copy.</exception>
    public static List<BadCopy> FindBad(IBlockStorage storage) =>
        [.. storage.FindBadCopies(), .. Superblock.FindBadCopies(storage), .. Manifest.FindBadCopies(storage)];

    /// <summary>
    /// Rewrites the bad copies. This must precede all other writes, which may depend on a version of the file table
    /// that only one copy has. A device's label comes before its file table, so that a crash that tears the table is
    /// not blamed on release 0.1.
    /// </summary>
    public static List<MetadataRepair> Repair(IBlockStorage storage)
    {
        List<MetadataRepair> repairs = [];
        foreach (BadCopy copy in FindBad(storage))
        {
            bool wasDamaged = copy.Defect != CopyDefect.Outdated;
            bool isRewritten = TryRewrite(copy);
            repairs.Add(new MetadataRepair(copy.Describe(), wasDamaged, isRewritten));
        }

        return repairs;
    }

    private static bool TryRewrite(BadCopy copy)
    {
        try
        {
            copy.Rewrite();
            return true;
        }
        catch (DiskFullException)
        {
            // A store on a full file system must still start, so that its data can be read and removed.
            return false;
        }
    }
}
