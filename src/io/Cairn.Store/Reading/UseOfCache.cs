namespace Cairn.Store.Reading;

/// <summary>What a read has to do with the cache.</summary>
internal enum UseOfCache
{
    /// <summary>Nothing: it is about what is on the disk.</summary>
    None,

    /// <summary>Small pieces are taken from it and left in it.</summary>
    Random,

    /// <summary>The same, but what the kernel has in memory need not be read: a socket takes it from there.</summary>
    RandomToSend,

    /// <summary>Large pieces that were read ahead also come from the cache. The reader will not need them again.</summary>
    Sequential,
}
