namespace Cairn.Backups;

/// <summary>The files in the directory of one volume's records, after the target's listing has been checked by reading.</summary>
/// <param name="Listed">The files that the target has listed, in ordinal order.</param>
/// <param name="Unlisted">The files that could be read although they were not listed. They are new, or the listing is incomplete.</param>
internal sealed record RecordListing(List<string> Listed, List<string> Unlisted, InventoryState Inventory)
{
    /// <summary>The backups that have a data directory. They were listed before the records.</summary>
    public required string[] Owners { get; init; }

    /// <summary>The backups that the inventory names.</summary>
    public required string[] Inventoried { get; init; }

    /// <summary>The backups that are known to have existed, but have neither a record nor a tombstone.</summary>
    public List<string> Lost { get; } = [];

    public IEnumerable<string> All => Listed.Concat(Unlisted).Order(StringComparer.Ordinal);
}

internal enum InventoryState
{
    /// <summary>Release 0.1 wrote no inventory.</summary>
    Absent,

    /// <summary>It has been kept since the volume's first backup.</summary>
    Complete,

    /// <summary>It was started from a listing of existing backups, which may have omitted some.</summary>
    Partial,
    Damaged,
}
