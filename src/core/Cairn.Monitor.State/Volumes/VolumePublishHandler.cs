using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Publishes volumes to hosts that have no other access to them, as a container orchestrator does. A publication is an
/// attachment whose holder is the host. Unpublishing revokes it together with those of the host's processes, in one
/// epoch, so it does not depend on that host's cooperation.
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
        bool excludesWriters = publish.ExcludesWriters && !editor.Draft.IsFromRelease01;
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

            if (existing.ExcludesWriters != excludesWriters)
            {
                Replace(editor, volume, new Publication(existing) { ExcludesWriters = excludesWriters });
            }

            return $"volume '{path}' is already published to {host}";
        }

        RequireCanAddPublication(editor, volume, publish);

        Publication added = CreatePublication(editor, volume, publish);
        added.ExcludesWriters = excludesWriters;
        NamespaceState next = state with { Publications = state.Publications.Add(added) };
        if (!MapBudget.AllowsLockChange(editor.Map, state, next))
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"too many volumes in pool '{editor.GetPoolName(volume.Pool)}' are published or locked"
            );
        }

        string fencingNotice = Attach(editor, volume, added);
        return $"published volume '{path}' to {host}{fencingNotice}";
    }

    public static string Unpublish(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = FindAndIncreaseVersion(editor, command, command.Unpublish.Version);
        string[] hosts = FindHosts(editor, volume, command.Unpublish.Entity);
        if (hosts.Length == 0)
        {
            return $"volume '{editor.GetPath(volume)}' was not published to that host";
        }

        RevokeHosts(editor, volume, hosts);
        return $"unpublished volume '{editor.GetPath(volume)}' from {CatalogView.FormatList(hosts, hosts.Length)}";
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

    /// <summary>Stores the attachment of a new publication, unless it conflicts with others.</summary>
    /// <returns>The text to append to the result message, which may be empty.</returns>
    private static string Attach(CatalogEditor editor, CatalogVolume volume, Publication publication)
    {
        if (editor.Draft.IsFromRelease01)
        {
            AttachmentProjection.AddPublication(editor, volume, publication);
            return "";
        }

        AttachmentPolicy policy = new(volume.Attachments, volume.Record.StrictLock, editor.GetPath(volume));
        editor.SetAttachments(volume, policy.Publish(publication));

        string[] fencedHosts =
        [
            .. volume.Attachments.Where(policy.IsUnpublishedWriter).Select(static a => a.Client.Host),
        ];
        if (fencedHosts.Length == 0)
        {
            return "";
        }

        editor.RequireKnownOwners(volume);
        return $", and fenced its unresponsive writer(s) on {CatalogView.FormatList(fencedHosts, fencedHosts.Length)}";
    }

    /// <summary>
    /// Changes a host's publication, unless it then conflicts with others. Refusing every change would strand the
    /// publications of release 0.1, which could not exclude writers.
    /// </summary>
    private static void Replace(CatalogEditor editor, CatalogVolume volume, Publication publication)
    {
        AttachmentPolicy policy = new(volume.Attachments, volume.Record.StrictLock, editor.GetPath(volume));
        editor.SetAttachments(volume, policy.Republish(publication));
    }

    /// <summary>Returns the hosts to which a volume is published.</summary>
    /// <param name="entity">The only host of interest, or an empty string for all.</param>
    private static string[] FindHosts(CatalogView view, CatalogVolume volume, string entity)
    {
        IEnumerable<string> hosts = view.GetPublications(volume).Select(static p => p.Entity);
        return [.. hosts.Where(host => entity.Length == 0 || host == entity)];
    }

    private static void RevokeHosts(CatalogEditor editor, CatalogVolume volume, string[] hosts)
    {
        if (editor.Draft.IsFromRelease01)
        {
            LegacyPublications.Unpublish(editor, volume, hosts);
            return;
        }

        string names = CatalogView.FormatList(hosts, hosts.Length);
        string reason = $"volume '{volume.Record.Name}' is no longer published to {names}";
        editor.Revoke(volume, a => hosts.Contains(a.Entity), reason);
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

            string[] hosts = FindHosts(editor, volume, entity);
            if (hosts.Length > 0)
            {
                volume = editor.IncreaseVersion(volume);
                RevokeHosts(editor, volume, hosts);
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
        if (editor.Draft.IsFromRelease01)
        {
            LegacyPublications.RequireNoConflictingUse(editor, volume, publish);
        }

        editor.RequireConsistent(volume);
        editor.RequireReadable(volume, snapshot: 0, isWrite: !publish.ReadOnly);

        // That check accepts the caller's own publication, which it must not be able to pass on or to widen.
        if (!editor.Draft.IsFromRelease01)
        {
            editor.RequireObjectAccess(volume, publish.ReadOnly ? Access.Read : Access.Read | Access.Write);
        }

        if (editor.GetPublications(volume).Count() >= MaxHosts)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"volume '{editor.GetPath(volume)}' is already published to {MaxHosts} hosts"
            );
        }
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
}
