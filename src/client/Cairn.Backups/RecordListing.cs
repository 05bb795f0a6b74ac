namespace Cairn.Backups;

/// <summary>The files in the directory of one volume's records, after the target's listing has been checked by reading.</summary>
/// <param name="Listed">The files that the target has listed, in ordinal order.</param>
/// <param name="Unlisted">The files that could be read although they were not listed. They are new, or the listing is incomplete.</param>
internal sealed record RecordListing(List<string> Listed, List<string> Unlisted, InventoryState Inventory)
{
    public IEnumerable<string> All => Listed.Concat(Unlisted).Order(StringComparer.Ordinal);
}

internal enum InventoryState
{
    /// <summary>Release 0.1 wrote no inventory.</summary>
    Absent,
    Intact,
    Damaged,
}
