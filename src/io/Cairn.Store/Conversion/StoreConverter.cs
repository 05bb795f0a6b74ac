using Cairn.Store.Devices;
using Cairn.Store.Layout;

namespace Cairn.Store.Conversion;

/// <summary>Brings a store of release 0.1 to the current format version when it is opened for writing.</summary>
internal static class StoreConverter
{
    /// <summary>
    /// Release 0.1 wrote each version of the file table to only one copy. An unreadable copy may thus be the only
    /// current one, and must not be overwritten with the other.
    /// </summary>
    /// <exception cref="StoreFailedException">That release wrote the store, and a copy is unreadable.</exception>
    public static void ThrowIfFileTableIsUncertain(IBlockStorage storage, Superblock superblock)
    {
        if (superblock.StoredVersion > Superblock.OldestFormatVersion)
        {
            return;
        }

        foreach (BadCopy copy in storage.FindBadCopies())
        {
            bool isUnreadableFileTable = copy.Defect == CopyDefect.TornOrDamaged && copy.ReadError is not null;
            if (isUnreadableFileTable)
            {
                throw new StoreFailedException(
                    $"cannot read {copy.Record} ({copy.ReadError!.Message}), and its other copy may be outdated "
                        + "because release 0.1 wrote it; if the error persists, replace the OSD",
                    copy.ReadError
                );
            }
        }
    }

    /// <summary>
    /// Version 7 only adds a store operation and temporary objects, so no data changes. The superblock is replaced
    /// atomically, and keeps release 0.1 from opening a store that it could misread.
    /// </summary>
    public static void ConvertIfNeeded(IBlockStorage storage, Superblock superblock)
    {
        if (superblock.StoredVersion < Superblock.FormatVersion)
        {
            superblock.Write(storage);
        }
    }
}
