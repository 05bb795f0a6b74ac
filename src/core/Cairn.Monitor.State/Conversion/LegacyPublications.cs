using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Conversion;

/// <summary>Replays the publications of release 0.1, which were recorded only in the map.</summary>
internal static class LegacyPublications
{
    /// <summary>Removes publications from the map. The caller fences the hosts.</summary>
    /// <param name="entity">The host, or an empty string for all.</param>
    /// <returns>The hosts that have lost access.</returns>
    public static string[] Withdraw(CatalogEditor editor, CatalogVolume volume, string entity = "")
    {
        Publication[] withdrawn = editor
            .GetPublications(volume)
            .Where(p => entity.Length == 0 || p.Entity == entity)
            .ToArray();
        foreach (Publication publication in withdrawn)
        {
            AttachmentProjection.RemovePublication(editor, volume, publication);
        }

        return [.. withdrawn.Select(static p => p.Entity)];
    }

    public static void Unpublish(CatalogEditor editor, CatalogVolume volume, string[] hosts)
    {
        foreach (string host in hosts)
        {
            Withdraw(editor, volume, host);
        }

        LegacyVolumeLocks.FenceUnpublished(editor, volume, hosts);
    }

    /// <summary>
    /// Requires that a new publication, which grants one host the use of a volume, conflicts with nothing. Several
    /// publications must all be shared, and any process that holds the write lock must be on a host that has one.
    /// </summary>
    public static void RequireNoConflictingUse(CatalogView view, CatalogVolume volume, VolumePublish publish)
    {
        string path = view.GetPath(volume);
        bool conflictsWithPublication = view.GetPublications(volume).Any(other => !other.Shared || !publish.Shared);
        if (conflictsWithPublication)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot publish volume '{path}': {view.DescribePublications(volume)}"
            );
        }

        NamespaceState state = view.GetLock(volume);

        // No process may be writing to the volume, unless the volume is published to its host.
        Attachment[] writers = view.GetUsers(volume)
            .Where(h => AttachmentProjection.IsOwner(state, h) && state.FindPublication(h.Entity) is null)
            .ToArray();
        if (writers.Length > 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot publish volume '{path}': it is open for writing on {CatalogView.FormatUsers(writers)}"
            );
        }
    }
}
