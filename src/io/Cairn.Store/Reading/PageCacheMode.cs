namespace Cairn.Store.Reading;

/// <summary>How a disk read uses the kernel's page cache.</summary>
internal enum PageCacheMode
{
    /// <summary>
    /// The read bypasses the cache. Caching data that is read only once would cost 50% more CPU time.
    /// </summary>
    Bypass,

    /// <summary>The read uses the cached data, and bypasses the cache for the rest.</summary>
    PreferCached,

    /// <summary>The read uses the cached data, and does not wait for the rest.</summary>
    CachedOnly,

    /// <summary>All of the data stays in the page cache until the memory is needed.</summary>
    Fill,
}
