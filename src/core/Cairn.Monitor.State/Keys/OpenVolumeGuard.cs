using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using GuestKind = Cairn.Maps.Wire.GuestKind;

namespace Cairn.Monitor.State.Keys;

/// <summary>Finds the open volumes that a change of keys, capabilities or the blocklist would cut off.</summary>
internal static class OpenVolumeGuard
{
    /// <summary>Lists the open volumes that match, with their hosts. Returns null if there are none.</summary>
    /// <param name="isAffected">Takes a client and a volume that it has open.</param>
    public static string? List(Draft draft, Func<string, VolumeKey, bool> isAffected) =>
        ListByProcess(draft, (process, volume) => isAffected(process.Entity, volume));

    /// <summary>Refuses a blocklist entry that matches a process with an open volume.</summary>
    /// <param name="entry">A client, or one process of it.</param>
    /// <returns>The refusal, which asks for a confirmation, or null if no open volume is affected.</returns>
    public static ChangeResult? CheckBlocklistEntry(Draft draft, string entry)
    {
        // The entry is matched by the code that enforces it on the OSDs.
        OsdMap withOnlyEntry = draft.Map with { Blocklist = draft.Map.Blocklist.Clear().Add(entry, 0) };
        ClientPermissions client = new(entity: entry.Split(':')[0]);
        bool IsCutOff(VolumeSession process) =>
            process.Entity == client.Entity && client.IsBlocklisted(withOnlyEntry, process.Client);

        string? openVolumes = ListByProcess(draft, (process, _) => IsCutOff(process));
        if (openVolumes is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"cannot blocklist {entry}: it has volumes open ({openVolumes}), and I/O to them would fail; "
                + "close them, or pass --yes-i-really-mean-it"
        );
    }

    /// <param name="isAffected">Takes a process of a client, and a volume that it has open.</param>
    private static string? ListByProcess(Draft draft, Func<VolumeSession, VolumeKey, bool> isAffected)
    {
        CatalogView view = new(draft.Map, draft.Volumes);
        List<string> withHandle = ListHandles(draft, view, isAffected);
        List<string> withoutHandle = ListWritersWithoutHandle(draft, view, isAffected);
        string[] open = [.. withHandle.Concat(withoutHandle).Distinct()];
        return open.Length == 0 ? null : CatalogView.FormatList(open, open.Length);
    }

    /// <summary>
    /// Refuses a map in which a client has less access to a volume that it has open, or to an ancestor that the volume
    /// needs.
    /// </summary>
    /// <param name="cause">Why the change has that effect.</param>
    /// <param name="next">The map as it would be after the change.</param>
    /// <returns>The refusal, which asks for a confirmation, or null if no open volume is affected.</returns>
    public static ChangeResult? CheckAccess(Draft draft, OsdMap next, string cause)
    {
        CatalogView view = new(draft.Map, draft.Volumes);

        string? openVolumes = List(draft, (client, volume) => LosesNeededAccess(draft, view, next, client, volume));
        if (openVolumes is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"I/O to open volumes would block ({openVolumes}), because {cause}; "
                + "close the volumes, or pass --yes-i-really-mean-it"
        );
    }

    /// <summary>Whether the next map gives a client less access to a volume or to an ancestor that it needs.</summary>
    private static bool LosesNeededAccess(Draft draft, CatalogView view, OsdMap next, string client, VolumeKey volume)
    {
        bool Loses(VolumeKey key, Access needed) =>
            Allows(draft.Map, client, key, needed) && !Allows(next, client, key, needed);

        if (Loses(volume, Access.Read) || Loses(volume, Access.Read | Access.Write))
        {
            return true;
        }

        IEnumerable<CatalogVolume> ancestors = GetNeededAncestors(draft, view, client, volume);
        return ancestors.Any(ancestor => Loses(ancestor.Key, Access.Read));
    }

    /// <summary>Lists "VOLUME on HOST" for each handle of an affected process. Entries may repeat.</summary>
    /// <param name="isAffected">Takes a process of a client, and a volume that it has open.</param>
    private static List<string> ListHandles(
        Draft draft,
        CatalogView view,
        Func<VolumeSession, VolumeKey, bool> isAffected
    )
    {
        List<string> open = [];
        foreach ((VolumeSession process, IEnumerable<VolumeKey> openVolumes) in draft.Volumes.Sessions)
        {
            foreach (VolumeKey key in openVolumes.Where(key => isAffected(process, key)))
            {
                CatalogVolume volume = draft.Volumes.Find(key)!;

                // A session is one process of a client (entity). This also lists the client's other affected processes.
                foreach (Attachment handle in FindAffectedHandles(volume, process.Entity, isAffected))
                {
                    open.Add($"{view.GetPath(volume)} on {handle.Client.Host}");
                }
            }
        }

        return open;
    }

    /// <summary>Returns the handles by which the affected processes of one client have a volume open.</summary>
    private static IEnumerable<Attachment> FindAffectedHandles(
        CatalogVolume volume,
        string client,
        Func<VolumeSession, VolumeKey, bool> isAffected
    )
    {
        IEnumerable<Attachment> ofClient = volume.Attended.Where(handle => handle.Entity == client);
        return ofClient.Where(handle => isAffected(VolumeSession.Of(handle), volume.Key));
    }

    /// <summary>
    /// A writer has no handle if it acquired the lock while recovered monitors had no catalog for the pool. An NBD
    /// client has none while its server is stopped, although it may still be running.
    /// </summary>
    private static bool MayLackHandle(NamespaceWriter writer) =>
        !writer.HasHandle || writer.Guest is { Kind: not GuestKind.Device };

    /// <summary>Lists the writers that have a lock, but may have no handle.</summary>
    private static List<string> ListWritersWithoutHandle(
        Draft draft,
        CatalogView view,
        Func<VolumeSession, VolumeKey, bool> isAffected
    )
    {
        List<string> open = [];
        foreach (NamespaceState state in draft.Map.Namespaces.Values)
        {
            foreach (NamespaceWriter writer in state.Writers.Where(MayLackHandle))
            {
                VolumeKey? key = VolumeKey.FromNamespace(state.Id);
                VolumeSession process = new(writer.Entity, writer.Incarnation);
                if (key is null || !isAffected(process, key.Value))
                {
                    continue;
                }

                CatalogVolume? volume = draft.Volumes.Find(key.Value);
                string name = volume is null ? $"a volume of {view.GetPoolName(state.Id.Pool)}" : view.GetPath(volume);
                open.Add($"{name} on {writer.Host}");
            }
        }

        return open;
    }

    /// <summary>Returns the ancestors that a client reads through its handles of a volume. They may repeat.</summary>
    private static IEnumerable<CatalogVolume> GetNeededAncestors(
        Draft draft,
        CatalogView view,
        string client,
        VolumeKey key
    )
    {
        CatalogVolume? volume = draft.Volumes.Find(key);
        if (volume is null)
        {
            yield break;
        }

        // A client without a handle is assumed to use the current content, which is snapshot 0.
        IEnumerable<Attachment> handles = volume.Attended.Where(handle => handle.Entity == client);
        IEnumerable<ulong> snapshots = handles.Select(static handle => handle.Snapshot).DefaultIfEmpty(0UL);

        foreach (ulong snapshot in snapshots)
        {
            // The list starts with the parent, and Needed is how many of its first entries the content depends on.
            var ancestors = view.GetAncestors(volume, snapshot);
            IEnumerable<CatalogVolume> needed = ancestors.All.Take(count: ancestors.Needed);
            foreach (CatalogVolume ancestor in needed)
            {
                yield return ancestor;
            }
        }
    }

    /// <summary>
    /// Whether the map gives a client access to a volume, either by a publication (a grant of that volume to one host)
    /// or by the client's capabilities.
    /// </summary>
    private static bool Allows(OsdMap map, string client, VolumeKey volume, Access needed)
    {
        ClientCaps caps = ClientCaps.Get(map, client);
        MonCaps monCaps = MonCaps.Parse(caps.Mon);
        OsdCaps osdCaps = OsdCaps.Parse(caps.Osd);

        // A publication counts only while the client has the volume-host role on both the monitors and the OSDs.
        if (IsPublishedTo(map, client, volume) && monCaps.Has(Role.VolumeHost) && osdCaps.IsVolumeHost)
        {
            return true;
        }

        Pool? pool = map.Pools.GetValueOrDefault(volume.Pool);
        if (pool is null)
        {
            return false;
        }

        // Monitors and OSDs must both allow the access. The monitors' levels are ordered, and the empty object name
        // matches only those OSD grants that cover every object of the volume.
        VolumeAccess neededVolumeAccess = needed == Access.Read ? VolumeAccess.Read : VolumeAccess.Use;
        return monCaps.GetVolumeAccess(pool.Name, volume.Id) >= neededVolumeAccess
            && osdCaps.Allows(needed, pool.Name, volume.Namespace.Name, "");
    }

    private static bool IsPublishedTo(OsdMap map, string client, VolumeKey volume)
    {
        NamespaceState? state = map.Namespaces.GetValueOrDefault(volume.Namespace);
        return state is not null && state.Publications.Any(publication => publication.Entity == client);
    }
}
