using Cairn.Store.Devices;
using Cairn.Store.Layout;

namespace Cairn.Store.Conversion;

/// <summary>Brings a store of release 0.1 to the current format version when it is opened for writing.</summary>
internal static class StoreConverter
{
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
