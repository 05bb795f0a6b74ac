namespace Cairn.Store.Reading;

/// <summary>How a disk read uses the kernel's page cache.</summary>
internal enum PageCacheUse
{
    /// <summary>The read bypasses the cache. Caching data that is read only once would cost half as much processor time again.</summary>
    None,

    /// <summary>The read takes what is cached, and bypasses the cache for the rest.</summary>
    Take,

    /// <summary>The read takes what is cached, and does not wait for the rest.</summary>
    Only,

    /// <summary>All of the data stays in the page cache until the memory is needed.</summary>
    Fill,
}
