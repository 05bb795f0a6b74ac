using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Protects the restore points of a copy that another cluster synchronizes, which are its mirror snapshots. That
/// cluster's key can use the volume, but it may have been stolen, so only this cluster decides what is removed.
/// </summary>
/// <remarks>
/// A rule retains the first restore point of each recent period, by the clock of these monitors. No number of new
/// snapshots can therefore displace an old one sooner than regular backups would.
/// </remarks>
internal static class RestorePoints
{
    /// <summary>The start of the names that restore points get when their mirror ends.</summary>
    private const string KeptPrefix = "mirrored-";

    /// <summary>Requires that the caller is a manager if the volume has restore points to protect.</summary>
    /// <param name="action">What needs the access, such as "remove a mirror's copy".</param>
    public static void RequireManager(CatalogEditor editor, CatalogVolume volume, string action)
    {
        // A log of release 0.1 must produce the state that it produced then.
        if (volume.Record.IsRemoteCopy && !editor.Draft.IsFromRelease01)
        {
            editor.Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, action);
        }
    }

    /// <summary>Returns the mirror snapshots of a volume, oldest first.</summary>
    public static Snapshot[] List(CatalogView view, CatalogVolume volume) =>
        [.. view.GetSnapshots(volume).All.Where(s => VolumeNames.IsMirrorSnapshot(volume.GetSnapshot(s.Id).Name))];

    /// <summary>Removes those of the named restore points that have expired, and that nothing needs.</summary>
    /// <returns>The result message.</returns>
    public static string RemoveExpired(CatalogEditor editor, CatalogVolume volume, IEnumerable<string> names)
    {
        HashSet<string> released = [.. names];
        Snapshot[] all = List(editor, volume);
        ulong[] removed = FindExpired(editor, volume, all)
            .Where(id => released.Contains(volume.GetSnapshot(id).Name))
            .Where(id => !editor.IsSnapshotNeeded(volume, id))
            .ToArray();
        Invariant.Require(
            all.Length == 0 || !removed.Contains(all[^1].Id),
            $"the newest restore point of volume {volume.Record.Id} must not expire"
        );

        volume = editor.RemoveSnapshots(volume, removed);
        return $"removed {removed.Length} expired snapshot(s) of volume '{editor.GetPath(volume)}'";
    }

    /// <summary>
    /// Turns the restore points into ordinary snapshots, which only a manager can remove, and which a later mirror of
    /// the volume does not take for its own.
    /// </summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume KeepAsOrdinarySnapshots(CatalogEditor editor, CatalogVolume volume)
    {
        HashSet<string> usedNames = [.. volume.Snapshots.Values.Select(static snapshot => snapshot.Name)];
        foreach (Snapshot snapshot in List(editor, volume))
        {
            string time = volume.GetSnapshot(snapshot.Id).Name[VolumeNames.MirrorSnapshotPrefix.Length..];
            string name = KeptPrefix + time;

            // A snapshot whose new name is taken is still known by its ID.
            volume = volume.WithSnapshot(snapshot.Id, record => record.Name = usedNames.Contains(name) ? "" : name);
        }

        return editor.Put(volume);
    }

    /// <param name="all">The volume's restore points, oldest first.</param>
    private static IEnumerable<ulong> FindExpired(CatalogView view, CatalogVolume volume, Snapshot[] all)
    {
        VolumeMirrorState? mirror = volume.Record.Mirror;
        if (mirror is null || mirror.Retention.Count == 0 || all.Length == 0)
        {
            return [];
        }

        // The restore points from before the first rule were to be kept for good, which adding a rule must not change.
        IEnumerable<Snapshot> governed = all.Where(snapshot => snapshot.CreatedUnixMs > mirror.RetentionSinceUnixMs);
        SnapshotSchedule schedule = new(volume.Key.Namespace, mirror.GetRules())
        {
            SnapshotIds = [.. governed.Select(static snapshot => snapshot.Id)],
        };
        ImmutableArray<ulong> unretained = schedule.FindExpired(view.GetSnapshots(volume));

        ulong newest = all[^1].Id;
        string? commonToGroup = FindCommonToGroup(view, volume);
        return unretained.Where(id => id != newest && volume.GetSnapshot(id).Name != commonToGroup);
    }

    /// <summary>Returns the name of the restore point at which the volume's group would be promoted, or null.</summary>
    private static string? FindCommonToGroup(CatalogView view, CatalogVolume volume)
    {
        PoolCatalog pool = view.GetPool(volume.Pool);
        CatalogVolume[] copies = [.. pool.RemoteCopies.Select(id => pool.Volumes[id])];
        HashSet<string> group = [.. volume.Record.Mirror.FindGroup(copies.Select(static copy => copy.Record.Mirror))];

        // A member whose first copy is incomplete has no restore point yet.
        string[][] members = copies
            .Where(copy => group.Contains(copy.Record.Mirror.Id))
            .Select(copy => List(view, copy).Select(snapshot => copy.GetSnapshot(snapshot.Id).Name).ToArray())
            .Where(static names => names.Length > 0)
            .ToArray();
        return VolumeMirrorState.FindCommonSnapshot(members);
    }
}
