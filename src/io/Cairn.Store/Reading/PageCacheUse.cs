namespace Cairn.Store.Reading;

/// <summary>What a read of the disk has to do with the kernel's page cache.</summary>
internal enum PageCacheUse
{
    /// <summary>It goes past it: what is read once would cost the processors half as much again.</summary>
    None,

    /// <summary>It takes what is there, and goes past it for the rest.</summary>
    Take,

    /// <summary>It takes what is there, and does not wait for the rest.</summary>
    Only,

    /// <summary>All of the data stays in the page cache until the memory is needed.</summary>
    Fill,
}
