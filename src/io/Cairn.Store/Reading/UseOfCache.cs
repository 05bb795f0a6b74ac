namespace Cairn.Store.Reading;

/// <summary>How a read uses the store's cache.</summary>
internal enum UseOfCache
{
    /// <summary>The read bypasses the cache, because it is meant to see what is on the disk.</summary>
    None,

    /// <summary>Small pieces are looked up in the cache, and added to it.</summary>
    Random,

    /// <summary>The cache is used in the same way, but data in the kernel's page cache is not read: a socket sends it from there.</summary>
    RandomToSend,

    /// <summary>Large pieces that were read ahead also come from the cache. The reader will not need them again.</summary>
    Sequential,
}
