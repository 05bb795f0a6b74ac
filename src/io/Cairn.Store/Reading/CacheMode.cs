namespace Cairn.Store.Reading;

/// <summary>How a read uses the store's cache.</summary>
internal enum CacheMode
{
    /// <summary>The read bypasses the cache, because it must see the data on disk.</summary>
    Bypass,

    /// <summary>Small pieces are looked up in the cache, and added to it.</summary>
    Random,

    /// <summary>
    /// Like a random read, but data in the kernel's page cache is not copied: a socket sends it from there.
    /// </summary>
    RandomForSend,

    /// <summary>
    /// Large pieces that were read ahead also come from the cache. The reader will not need them again.
    /// </summary>
    Sequential,
}
