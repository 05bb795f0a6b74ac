namespace Cairn.Client;

/// <summary>
/// The space that a namespace uses, in allocated bytes of object data, excluding replication. Holes, xattrs and omap
/// entries do not count. In an erasure-coded pool, the figures are estimated from one shard of each PG.
/// </summary>
public sealed class NamespaceUsage
{
    internal NamespaceUsage(long currentBytes, long totalBytes, IReadOnlyDictionary<long, long> bytesBySnapshot)
    {
        CurrentBytes = currentBytes;
        TotalBytes = totalBytes;
        BytesBySnapshot = bytesBySnapshot;
    }

    /// <summary>The bytes of the current contents.</summary>
    public long CurrentBytes { get; }

    /// <summary>The bytes of the current contents and of all snapshots. Shared data counts once.</summary>
    public long TotalBytes { get; }

    /// <summary>
    /// For each snapshot ID, the bytes that the snapshot has, but neither a newer one nor the current contents.
    /// Removing a snapshot and all older ones frees the sum of their bytes. A snapshot without such bytes has no entry.
    /// </summary>
    public IReadOnlyDictionary<long, long> BytesBySnapshot { get; }
}
