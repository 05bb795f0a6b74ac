using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Ends the read leases on a clone before its content can change. While a clone is not locked, each of its handles may
/// cache which objects the clone has, and read the others directly from the parent.
/// </summary>
/// <remarks>
/// A reader trusts its cache only for one version of the record, and only within <see cref="VolumeHandle.LeaseMs"/> of
/// its last confirmation. The version is therefore increased, and the caller waits that long if there may be a reader.
/// The monitors do not record the leases, so a crash of either side leaves nothing to clean up.
/// </remarks>
internal static class CloneReadLeases
{
    /// <summary>Ends the leases for a process that has just been granted the lock of a namespace.</summary>
    /// <param name="lockBefore">The lock before it was granted.</param>
    /// <returns>The reply for that process, or null if it need not wait.</returns>
    public static VolumeReply? EndForNewOwner(Draft draft, NamespaceState lockBefore, NamespaceAcquire command)
    {
        CatalogVolume? volume = draft.Volumes.FindByNamespace(lockBefore.Id);
        if (volume is null || !command.EndsReadLeases)
        {
            return null;
        }

        // The handle through which the process has acquired the lock will learn the new version before it writes.
        List<VolumeHandle> readers = FindReaders(volume, lockBefore);
        int own = readers.FindIndex(handle => IsAcquiring(handle, command));
        if (own >= 0)
        {
            readers.RemoveAt(own);
        }

        return CatalogEditor.RunAsMonitor(draft, editor => End(editor, volume, readers.Count)).Volume;
    }

    /// <summary>Ends the leases for a move, after which the volume can be written in another pool.</summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume EndForMove(CatalogEditor editor, CatalogVolume volume)
    {
        List<VolumeHandle> readers = FindReaders(volume, editor.GetLock(volume));
        return End(editor, volume, readers.Count);
    }

    private static CatalogVolume End(CatalogEditor editor, CatalogVolume volume, int knownReaders)
    {
        if (!volume.Record.ReadsFromParent)
        {
            return volume;
        }

        // After a recovery, the monitors do not know all handles at once.
        int unknownReaders = editor.IsInGracePeriod(volume.Pool) ? 1 : 0;
        editor.Reply.Evicted = (uint)(knownReaders + unknownReaders);
        return editor.IncreaseVersion(volume);
    }

    /// <summary>Returns the handles that may have a lease. Jobs and the owners of the lock have none.</summary>
    private static List<VolumeHandle> FindReaders(CatalogVolume volume, NamespaceState state) =>
        [.. volume.LiveHandles.Where(h => h.Snapshot == 0 && !h.RunsJob && !VolumeLockHandler.IsOwner(state, h))];

    private static bool IsAcquiring(VolumeHandle handle, NamespaceAcquire command) =>
        handle.Writable
        && handle.Entity == command.Entity
        && handle.Client.Id == command.Incarnation
        && handle.OpenedVersion == command.OpenedVersion;
}
