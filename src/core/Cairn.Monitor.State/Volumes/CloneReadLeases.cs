using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Ends the read leases on a clone before its content can change. While a clone is not locked, each of its handles may
/// cache which objects the clone has, and read the others directly from the parent.
/// </summary>
/// <remarks>
/// A reader trusts its cache only for one version of the record, and only within <see cref="Attachment.LeaseMs"/> of
/// its last confirmation. The version is therefore increased, and the caller waits that long if there may be a reader.
/// The monitors record only when the lease of an evicted handle ends, so a crash leaves nothing to clean up.
/// </remarks>
internal static class CloneReadLeases
{
    /// <summary>Ends the leases for a holder that is about to be granted the lock.</summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume EndForNewOwner(CatalogEditor editor, CatalogVolume volume, Attachment owner)
    {
        // The new owner itself will learn the new version before it writes.
        int otherReaders = FindReaders(volume).Count(reader => !ReferenceEquals(reader, owner));
        return End(editor, volume, otherReaders);
    }

    /// <summary>Ends the leases for a move, after which the volume can be written in another pool.</summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume EndForMove(CatalogEditor editor, CatalogVolume volume) =>
        End(editor, volume, FindReaders(volume).Count());

    private static CatalogVolume End(CatalogEditor editor, CatalogVolume volume, int knownReaders)
    {
        if (!volume.Record.ReadsFromParent)
        {
            return volume;
        }

        int unknownReaders = editor.MayHaveUnlistedLease(volume) ? 1 : 0;
        editor.Reply.Evicted = (uint)(knownReaders + unknownReaders);
        return editor.IncreaseVersion(volume);
    }

    /// <summary>Returns the attachments that may have a lease. Jobs and the owners of the lock have none.</summary>
    private static IEnumerable<Attachment> FindReaders(CatalogVolume volume) =>
        volume.Attended.Where(static a => a.Snapshot == 0 && !a.RunsJob && !a.IsWriter);
}
