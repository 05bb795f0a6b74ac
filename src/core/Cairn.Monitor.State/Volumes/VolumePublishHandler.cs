using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Publishes volumes to hosts that have no other access to them, as a container orchestrator does. Publications are in
/// the map, where the OSDs enforce them. Unpublishing takes away a host's access and its lock in one epoch, so it does
/// not depend on that host's cooperation.
/// </summary>
internal static class VolumePublishHandler
{
    private const int MaxHosts = 1000;

    /// <summary>Gives a host access to a volume. Repeating a publication in the same mode is not an error.</summary>
    /// <returns>The result message.</returns>
    public static string Publish(CatalogEditor editor, VolumeCommand command)
    {
        VolumePublish publish = command.Publish;
        string host = publish.Entity;
        CatalogVolume volume = FindAndIncreaseVersion(editor, command, publish.Version);
        string path = editor.GetPath(volume);
        RequireVolumeHost(editor, host);

        NamespaceState state = editor.GetLock(volume);
        Publication? existing = state.FindPublication(host);
        if (existing is not null)
        {
            bool isSameMode = existing.ReadOnly == publish.ReadOnly && existing.Shared == publish.Shared;
            if (!isSameMode)
            {
                throw new VolumeRefusedException(
                    ErrorCode.VolumeExists,
                    $"volume '{path}' is already published to {host} in another mode"
                );
            }

            return $"volume '{path}' is already published to {host}";
        }

        RequireCanAddPublication(editor, volume, publish);

        Publication added = CreatePublication(editor, volume, publish);
        NamespaceState next = state with { Publications = state.Publications.Add(added) };
        if (!MapBudget.AllowsLockChange(editor.Map, state, next))
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"too many volumes in pool '{editor.GetPoolName(volume.Pool)}' are published or locked"
            );
        }

        editor.SetLock(next);
        string fencingNotice = FenceSilentWriters(editor, volume);

        // If the volume is a clone, the host also needs access to the snapshots that it reads from.
        UpdateCloneCounts(editor, added, change: +1);
        return $"published volume '{path}' to {host}{fencingNotice}";
    }

    public static string Unpublish(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = FindAndIncreaseVersion(editor, command, command.Unpublish.Version);
        string[] hosts = Withdraw(editor, volume, command.Unpublish.Entity);
        if (hosts.Length == 0)
        {
            return $"volume '{editor.GetPath(volume)}' was not published to that host";
        }

        VolumeLockHandler.FenceUnpublished(editor, volume, hosts);
        return $"unpublished volume '{editor.GetPath(volume)}' from {CatalogView.FormatList(hosts, hosts.Length)}";
    }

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
            NamespaceState state = editor.GetLock(volume);
            editor.SetLock(state with { Publications = state.Publications.Remove(publication) });
            UpdateCloneCounts(editor, publication, change: -1);
        }

        return [.. withdrawn.Select(static p => p.Entity)];
    }

    /// <summary>
    /// Takes all volumes from a client that is being removed, because a later client with its name would inherit them.
    /// </summary>
    /// <returns>The text to append to the result message, which may be empty.</returns>
    public static string UnpublishAll(CatalogEditor editor, string entity)
    {
        NamespaceState[] published = FindPublishedNamespaces(editor, entity);
        int volumeCount = published.Count(state => state.FindPublication(entity) is not null);

        UnpublishAndFence(editor, published, entity);

        // The remaining publications are in pools whose catalog has not been loaded yet.
        foreach (NamespaceState state in FindPublishedNamespaces(editor, entity))
        {
            editor.SetLock(state with { Publications = state.Publications.RemoveAll(p => p.Entity == entity) });
        }

        return volumeCount > 0 ? $", and unpublished {volumeCount} volume(s) from it" : "";
    }

    public static string MarkFormatting(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            VolumeAccess.Use,
            "format this volume",
            orIfPublished: true
        );
        if (editor.FindPublication(volume) is { ReadOnly: true })
        {
            editor.Require(VolumeAccess.Use, volume.Pool, volume.Record.Id, "format this volume");
        }

        editor.Update(volume, r => r.Formatting = command.MarkFormatting.Formatting);
        return "";
    }

    /// <summary>
    /// Unpublishes each of these volumes that is in the catalog, as a command would, and fences the client.
    /// </summary>
    private static void UnpublishAndFence(CatalogEditor editor, NamespaceState[] published, string entity)
    {
        foreach (NamespaceState state in published)
        {
            CatalogVolume? volume = editor.Catalog.FindByNamespace(state.Id);
            if (volume is null)
            {
                continue;
            }

            string[] hosts = Withdraw(editor, volume, entity);
            if (hosts.Length > 0)
            {
                volume = editor.IncreaseVersion(volume);
                VolumeLockHandler.FenceUnpublished(editor, volume, hosts);
            }
        }
    }

    /// <summary>
    /// Finds the volume, which must still have the version that the caller has seen, and increases that version. A
    /// delayed command therefore cannot undo a later one.
    /// </summary>
    private static CatalogVolume FindAndIncreaseVersion(CatalogEditor editor, VolumeCommand command, ulong seenVersion)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Manage, "publish or unpublish volumes");
        if (volume.Record.Version != seenVersion)
        {
            throw new VolumeRefusedException(
                ErrorCode.ConcurrentChange,
                $"volume '{editor.GetPath(volume)}' has just changed"
            );
        }

        editor.Reply.Id = volume.Record.Id;
        return editor.IncreaseVersion(volume);
    }

    /// <summary>Returns the namespaces in which a host has access to the volume or to one of its snapshots.</summary>
    private static NamespaceState[] FindPublishedNamespaces(CatalogView view, string entity) =>
        [.. view.Map.Namespaces.Values.Where(state => state.Publications.Any(p => p.Entity == entity))];

    private static void RequireVolumeHost(CatalogView view, string host)
    {
        ClientCaps caps = ClientCaps.Get(view.Map, host);
        bool isVolumeHost = MonCaps.Parse(caps.Mon).Has(Role.VolumeHost) && OsdCaps.Parse(caps.Osd).IsVolumeHost;
        if (!isVolumeHost)
        {
            throw new VolumeRefusedException(
                ErrorCode.ClientNotFound,
                $"'{host}' is not a client that has 'profile volume-host' among both its mon and its osd capabilities"
            );
        }
    }

    /// <summary>
    /// Requires that the volume is usable in the requested mode, and can be published to another host.
    /// </summary>
    private static void RequireCanAddPublication(CatalogEditor editor, CatalogVolume volume, VolumePublish publish)
    {
        RequireNoConflictingUse(editor, volume, publish);
        editor.RequireConsistent(volume);
        editor.RequireReadable(volume, snapshot: 0, isWrite: !publish.ReadOnly);
        if (editor.GetPublications(volume).Count() >= MaxHosts)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"volume '{editor.GetPath(volume)}' is already published to {MaxHosts} hosts"
            );
        }
    }

    /// <summary>
    /// Requires that a new publication, which grants one host the use of a volume, conflicts with nothing. Several
    /// publications must all be shared, and any process that holds the write lock must be on a host that has one.
    /// </summary>
    private static void RequireNoConflictingUse(CatalogView view, CatalogVolume volume, VolumePublish publish)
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
        VolumeHandle[] writers = view.GetUsers(volume)
            .Where(h => VolumeLockHandler.IsOwner(state, h) && state.FindPublication(h.Entity) is null)
            .ToArray();
        if (writers.Length > 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot publish volume '{path}': it is open for writing on {CatalogView.FormatUsers(writers)}"
            );
        }
    }

    /// <summary>
    /// Takes the lock from the processes to which the volume is not published, so that they cannot write beneath the
    /// host's file system. They have no handle, or the publication would have been refused, but they may still be
    /// running: a handle also expires while its process is suspended or cut off from the monitors.
    /// </summary>
    /// <returns>The text to append to the result message, which may be empty.</returns>
    private static string FenceSilentWriters(CatalogEditor editor, CatalogVolume volume)
    {
        // Release 0.1 left them the lock, and its log must be replayed with the same result.
        if (editor.Draft.FeatureLevel < FeatureLevel.Release02)
        {
            return "";
        }

        NamespaceState state = editor.GetLock(volume);
        var silentWriters = state.Writers.Where(writer => state.FindPublication(writer.Entity) is null).ToList();
        if (silentWriters.Count == 0)
        {
            return "";
        }

        VolumeLockHandler.RequireKnownOwners(editor, volume);
        editor.FenceWriters(volume, silentWriters.Contains);

        string hosts = CatalogView.FormatList(silentWriters.Select(static writer => writer.Host), silentWriters.Count);
        return $", and fenced its unresponsive writer(s) on {hosts}";
    }

    /// <summary>
    /// Builds the publication of a volume. For a clone, it also lists the snapshots of the ancestors that the clone
    /// reads from.
    /// </summary>
    private static Publication CreatePublication(CatalogView view, CatalogVolume volume, VolumePublish publish)
    {
        Publication publication = new()
        {
            Entity = publish.Entity,
            ReadOnly = publish.ReadOnly,
            Shared = publish.Shared,
        };

        // Each child's parent link names the snapshot that it reads, so the loop walks up the chain in pairs.
        VolumeAncestry ancestry = view.GetAncestors(volume);
        CatalogVolume child = volume;
        foreach (CatalogVolume parent in ancestry.All.Take(ancestry.Needed))
        {
            publication.Ancestors.Add(ToPublishedAncestor(child.Record.Parent));
            child = parent;
        }

        return publication;
    }

    private static PublishedAncestor ToPublishedAncestor(VolumeParent link) =>
        new()
        {
            Pool = link.Pool,
            Name = VolumeNamespace.GetName(link.Id),
            Snapshot = link.Snapshot,
        };

    /// <summary>
    /// Updates a host's access to the snapshots that a published clone depends on. A snapshot has one entry for each
    /// host, which counts the clones that are published there.
    /// </summary>
    /// <param name="change">+1 if the clone has been published, or -1 if it has been unpublished.</param>
    private static void UpdateCloneCounts(CatalogEditor editor, Publication clone, int change)
    {
        foreach (PublishedAncestor ancestor in clone.Ancestors)
        {
            NamespaceId id = new(ancestor.Pool, ancestor.Name);
            NamespaceState state = editor.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
            Publication? oldEntry = state.FindPublication(clone.Entity, ancestor.Snapshot);
            uint cloneCount = (uint)Math.Max(0, (oldEntry?.Clones ?? 0) + change);

            // The ancestor may have been purged after the clone was flattened, and then has no entry to remove.
            if (oldEntry is null && cloneCount == 0)
            {
                continue;
            }

            editor.SetLock(WithCloneCount(state, clone.Entity, ancestor.Snapshot, cloneCount));
        }
    }

    /// <summary>Replaces a host's entry for a snapshot by one with this count, or drops it if the count is 0.</summary>
    private static NamespaceState WithCloneCount(NamespaceState state, string host, ulong snapshot, uint cloneCount)
    {
        Publication? oldEntry = state.FindPublication(host, snapshot);
        var publications = state.Publications.RemoveAll(p => ReferenceEquals(p, oldEntry));
        if (cloneCount > 0)
        {
            Publication newEntry = new()
            {
                Entity = host,
                Snapshot = snapshot,
                Clones = cloneCount,
            };
            publications = publications.Add(newEntry);
        }

        return state with
        {
            Publications = publications,
        };
    }
}
