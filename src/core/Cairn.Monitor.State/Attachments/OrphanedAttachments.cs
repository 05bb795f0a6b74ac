using System.Collections.Immutable;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// The attachments of NBD clients whose volumes have left the catalog. Those clients reconnect by name, and without
/// these records they would get a new volume that has taken the name.
/// </summary>
/// <param name="All">The attachments, oldest first. All are revoked.</param>
public sealed record OrphanedAttachments(ImmutableArray<Attachment> All)
{
    /// <summary>The limit is per entity, so that one client cannot displace the records of another.</summary>
    private const int MaxPerEntity = 1000;

    public static OrphanedAttachments Empty { get; } = new([]);

    /// <summary>Adds those of a disappearing volume's attachments whose guests may reconnect.</summary>
    public OrphanedAttachments With(IEnumerable<Attachment> attachments)
    {
        IEnumerable<Attachment> revoked = attachments
            .Where(static a => a.ExportName.Length > 0)
            .Select(static a => a.AsRevoked("the volume has been removed"));
        Attachment[] added = [.. SavedGuests.From(revoked)];
        if (added.Length == 0)
        {
            return this;
        }

        // After a monitor recovery, the volume directory of each pool brings the same records.
        IEnumerable<Attachment> newest = All.Union(added)
            .GroupBy(static a => a.Entity)
            .SelectMany(static ofEntity => ofEntity.TakeLast(MaxPerEntity));
        return new OrphanedAttachments([.. newest]);
    }

    public OrphanedAttachments Without(Predicate<Attachment> isSelected) => new(All.RemoveAll(isSelected));
}
