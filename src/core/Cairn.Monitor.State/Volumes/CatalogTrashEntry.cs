namespace Cairn.Monitor.State.Volumes;

/// <summary>A volume in the trash of a pool. Entries sort by the cluster time at which they are purged.</summary>
public readonly record struct CatalogTrashEntry(long PurgeAtMs, string Id) : IComparable<CatalogTrashEntry>
{
    public int CompareTo(CatalogTrashEntry other) =>
        PurgeAtMs != other.PurgeAtMs ? PurgeAtMs.CompareTo(other.PurgeAtMs) : string.CompareOrdinal(Id, other.Id);
}
