using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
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

    public static string Publish(CatalogEditor editor, VolumeCommand command)
    {
        VolumePublish publish = command.Publish;
        CatalogVolume volume = Advance(editor, command, publish.Version);
        (string path, NamespaceState state, string host) = (
            editor.GetPath(volume),
            editor.GetLock(volume),
            publish.Entity
        );
        ClientCaps caps = ClientCaps.Get(editor.Map, host);
        VolumeRefusedException.ThrowIf(
            MonCaps.Parse(caps.Mon).Has(Role.VolumeHost) && OsdCaps.Parse(caps.Osd).IsVolumeHost
                ? null
                : $"'{host}' is not a client that has 'profile volume-host' among both its mon and its osd capabilities",
            ErrorCode.ClientNotFound
        );
        if (state.FindPublication(host) is { } existing)
        {
            VolumeRefusedException.ThrowIf(
                (existing.ReadOnly, existing.Shared) == (publish.ReadOnly, publish.Shared)
                    ? null
                    : $"volume '{path}' is already published to {host} in another mode",
                ErrorCode.VolumeExists
            );
            return $"volume '{path}' is already published to {host}";
        }

        Publication[] others = [.. editor.GetPublications(volume)];
        VolumeRefusedException.ThrowIf(
            others.Any(p => !p.Shared || !publish.Shared)
                ? $"cannot publish volume '{path}': {editor.DescribePublications(volume)}"
                : null,
            ErrorCode.VolumeInUse
        );
        VolumeHandle[] writers =
        [
            .. editor
                .GetUsers(volume)
                .Where(h =>
                    h.Writable
                    && state.FindWriter(h.Entity, h.Client.Id) is not null
                    && state.FindPublication(h.Entity) is null
                ),
        ];
        VolumeRefusedException.ThrowIf(
            writers.Length > 0
                ? $"cannot publish volume '{path}': it is open for writing on {CatalogView.FormatUsers(writers)}"
                : null,
            ErrorCode.VolumeInUse
        );
        editor.RequireConsistent(volume);
        editor.RequireReadable(volume, 0, isWrite: !publish.ReadOnly);

        (List<CatalogVolume> ancestors, int needed, _, _) = editor.GetAncestors(volume);
        Publication added = new()
        {
            Entity = host,
            ReadOnly = publish.ReadOnly,
            Shared = publish.Shared,
        };
        added.Ancestors.AddRange(
            ancestors
                .Prepend(volume)
                .Take(needed)
                .Select(static v => v.Record.Parent)
                .Select(static link => new PublishedAncestor
                {
                    Pool = link.Pool,
                    Name = VolumeNamespace.GetName(link.Id),
                    Snapshot = link.Snapshot,
                })
        );
        NamespaceState next = state with { Publications = state.Publications.Add(added) };
        VolumeRefusedException.ThrowIf(
            others.Length >= MaxHosts ? $"volume '{path}' is already published to {MaxHosts} hosts"
                : MapBudget.AllowsLockChange(editor.Map, state, next) ? null
                : $"too many volumes in pool '{editor.GetPoolName(volume.Pool)}' are published or locked",
            ErrorCode.LimitExceeded
        );
        editor.SetLock(next);
        CountClones(editor, added, +1);
        return $"published volume '{path}' to {host}";
    }

    public static string Unpublish(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = Advance(editor, command, command.Unpublish.Version);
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
        Publication[] withdrawn =
        [
            .. editor.GetPublications(volume).Where(p => entity.Length == 0 || p.Entity == entity),
        ];
        foreach (Publication publication in withdrawn)
        {
            NamespaceState state = editor.GetLock(volume);
            editor.SetLock(state with { Publications = state.Publications.Remove(publication) });
            CountClones(editor, publication, -1);
        }

        return [.. withdrawn.Select(static p => p.Entity)];
    }

    /// <summary>
    /// Takes all volumes from a client that is being removed, because a later client with its name would inherit them.
    /// </summary>
    public static string UnpublishAll(CatalogEditor editor, string entity)
    {
        NamespaceState[] GetStates() =>
            [.. editor.Map.Namespaces.Values.Where(s => s.Publications.Any(p => p.Entity == entity))];
        int count = GetStates().Count(s => s.FindPublication(entity) is not null);
        foreach (NamespaceState state in GetStates())
        {
            if (
                VolumeKey.FromNamespace(state.Id) is { } key
                && editor.Catalog.Find(key) is { } volume
                && Withdraw(editor, volume, entity) is { Length: > 0 } hosts
            )
            {
                VolumeLockHandler.FenceUnpublished(editor, editor.Update(volume, static _ => { }), hosts);
            }
        }

        // These are in pools whose catalog has not been loaded yet.
        Array.ForEach(GetStates(), s =>
            editor.SetLock(s with { Publications = s.Publications.RemoveAll(p => p.Entity == entity) })
        );
        return count > 0 ? $", and unpublished {count} volume(s) from it" : "";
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

    /// <inheritdoc cref="VolumePublish.Version"/>
    private static CatalogVolume Advance(CatalogEditor editor, VolumeCommand command, ulong version)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Manage, "publish or unpublish volumes");
        VolumeRefusedException.ThrowIf(
            volume.Record.Version == version ? null : $"volume '{editor.GetPath(volume)}' has just changed",
            ErrorCode.ConcurrentChange
        );
        editor.Reply.Id = volume.Record.Id;
        return editor.Update(volume, static _ => { });
    }

    /// <summary>A snapshot has one entry for each host, however many of its clones are published there.</summary>
    private static void CountClones(CatalogEditor editor, Publication clone, int change)
    {
        foreach (PublishedAncestor ancestor in clone.Ancestors)
        {
            NamespaceId id = new(ancestor.Pool, ancestor.Name);
            NamespaceState state = editor.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
            Publication? old = state.FindPublication(clone.Entity, ancestor.Snapshot);
            uint clones = (uint)Math.Max(0, (old?.Clones ?? 0) + change);
            Publication[] counted =
                clones == 0
                    ? []
                    :
                    [
                        new()
                        {
                            Entity = clone.Entity,
                            Snapshot = ancestor.Snapshot,
                            Clones = clones,
                        },
                    ];
            if (old is not null || clones > 0) // The ancestor may have been purged after the clone was flattened.
            {
                editor.SetLock(
                    state with
                    {
                        Publications = [.. state.Publications.Where(p => !ReferenceEquals(p, old)), .. counted],
                    }
                );
            }
        }
    }
}
