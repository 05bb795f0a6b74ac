using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Keys;

/// <summary>Finds the open volumes whose I/O would block after a change of keys or capabilities.</summary>
internal static class OpenVolumeGuard
{
    /// <summary>Lists the open volumes that match, with their hosts. Returns null if there are none.</summary>
    /// <param name="isAffected">Takes a client and a volume that it has open.</param>
    public static string? List(Draft draft, Func<string, VolumeKey, bool> isAffected)
    {
        CatalogView view = new(draft.Map, draft.Volumes);
        IEnumerable<string> withHandle =
            from session in draft.Volumes.Sessions
            from key in session.Value
            where isAffected(session.Key.Entity, key)
            let volume = draft.Volumes.Find(key)!
            from handle in volume.LiveHandles
            where handle.Entity == session.Key.Entity
            select $"{view.GetPath(volume)} on {handle.Client.Host}";

        // A writer has only its lock if it acquired it while recovered monitors had no catalog for the pool.
        IEnumerable<string> withoutHandle =
            from state in draft.Map.Namespaces.Values
            from writer in state.Writers
            where !writer.HasHandle
            let key = VolumeKey.FromNamespace(state.Id)
            where key is not null && isAffected(writer.Entity, key.Value)
            let volume = draft.Volumes.Find(key.Value)
            select $"{(volume is null ? $"a volume of {view.GetPoolName(state.Id.Pool)}" : view.GetPath(volume))} on {writer.Host}";
        string[] open = [.. withHandle.Concat(withoutHandle).Distinct()];
        return open.Length == 0 ? null : CatalogView.FormatList(open, open.Length);
    }

    /// <summary>
    /// Refuses a map in which a client has less access to a volume that it has open, or to a parent that this needs.
    /// </summary>
    /// <param name="cause">Why the change has that effect.</param>
    public static ChangeResult? CheckAccess(Draft draft, OsdMap next, string cause)
    {
        CatalogView view = new(draft.Map, draft.Volumes);
        bool Loses(string client, VolumeKey volume, Access needed) =>
            Allows(draft.Map, client, volume, needed) && !Allows(next, client, volume, needed);
        bool IsAffected(string client, VolumeKey key) =>
            Loses(client, key, Access.Read)
            || Loses(client, key, Access.Read | Access.Write)
            || (
                draft.Volumes.Find(key) is { } volume
                && volume
                    .LiveHandles.Where(h => h.Entity == client)
                    .Select(static h => h.Snapshot)
                    .DefaultIfEmpty()
                    .Select(snapshot => view.GetAncestors(volume, snapshot))
                    .SelectMany(static a => a.All.Take(a.Needed))
                    .Any(parent => Loses(client, parent.Key, Access.Read))
            );
        return List(draft, IsAffected) is { } open
            ? ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"I/O to open volumes would block ({open}), because {cause}; close the volumes, or pass --yes-i-really-mean-it"
            )
            : null;
    }

    private static bool Allows(OsdMap map, string client, VolumeKey volume, Access needed)
    {
        ClientCaps caps = ClientCaps.Get(map, client);
        (MonCaps mon, OsdCaps osd) = (MonCaps.Parse(caps.Mon), OsdCaps.Parse(caps.Osd));
        bool isPublished =
            map.Namespaces.GetValueOrDefault(volume.Namespace)?.Publications.Any(p => p.Entity == client) == true;
        return (isPublished && mon.Has(Role.VolumeHost) && osd.IsVolumeHost)
            || (
                map.Pools.GetValueOrDefault(volume.Pool) is { } pool
                && mon.GetVolumeAccess(pool.Name, volume.Id)
                    >= (needed == Access.Read ? VolumeAccess.Read : VolumeAccess.Use)
                && osd.Allows(needed, pool.Name, volume.Namespace.Name, "")
            );
    }
}
