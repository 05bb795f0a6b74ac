using System.Globalization;

namespace Cairn.Maps.Volumes;

public sealed partial class VolumeRecord
{
    /// <summary>The longest chain of clones of clones. See <see cref="FlattenPolicy"/>.</summary>
    public const int MaxAncestors = 64;

    /// <summary>
    /// Whether the current content reads from a parent. Older snapshots may do so even if it does not.
    /// </summary>
    public bool ReadsFromParent => Parent is { Size: > 0 };

    /// <summary>Whether an unfinished job has left a mixture of old and new data.</summary>
    public bool IsInconsistent =>
        Job?.Kind is VolumeJobKind.Import or VolumeJobKind.ImportDiff or VolumeJobKind.Restore;

    /// <summary>Whether the volume has been removed, but its snapshots have not.</summary>
    public bool IsKeptForSnapshots => Trash is { HasRetentionAfterSnapshotsMs: true };

    /// <summary>Whether the volume is a copy of a mirrored volume that is not the primary one.</summary>
    public bool IsSecondary => Mirror is { Role: not VolumeMirrorRole.Primary };

    /// <summary>
    /// Returns why an open handle can no longer be used, or null if it can. The handle was opened at the given version
    /// of this record. A fence revokes the earlier handles of one host or client.
    /// </summary>
    public string? GetInvalidationReason(ulong openedVersion, string entity, string host)
    {
        if (Trash is not null)
        {
            return $"volume '{Name}' has been removed";
        }

        if (openedVersion < ValidFrom)
        {
            return $"volume '{Name}' was restored, shrunk, overwritten by an import or removed after it was opened";
        }

        foreach (HostFence fence in Fences)
        {
            bool appliesToHandle = fence.Host == host || fence.Host == entity;
            if (appliesToHandle && fence.Version > openedVersion)
            {
                return $"{fence.Host} was fenced from volume '{Name}' after opening the volume";
            }
        }

        return null;
    }
}

public sealed partial class VolumeHandle
{
    /// <summary>
    /// How long a confirmation allows a process to answer reads from its own knowledge, without asking an OSD. Clients
    /// and monitors of all releases must agree on it, because a forced change waits exactly this long for the processes
    /// that it evicts.
    /// </summary>
    public const long LeaseMs = 5_000;
}

public sealed partial class SnapshotRecord
{
    /// <summary>The name, or the ID if there is none.</summary>
    public string Label => Name.Length > 0 ? Name : Snapshot.ToString(CultureInfo.InvariantCulture);
}
