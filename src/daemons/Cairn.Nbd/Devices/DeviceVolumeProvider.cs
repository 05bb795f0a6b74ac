using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Cairn.Volumes.Writing;

namespace Cairn.Nbd.Devices;

/// <inheritdoc/>
internal sealed class DeviceVolumeProvider(ExportManager exportManager, LocalClientIdSet localClientIds)
    : IDeviceVolumeProvider
{
    public Task<Export> OpenAsync(string volume, CancellationToken cancellationToken) =>
        exportManager.OpenAsync(volume, caller: null, isNewClient: static () => true, resumed: null, cancellationToken);

    public Task<Export> OpenAsync(DeviceBackendId backend, CancellationToken cancellationToken) =>
        exportManager.OpenAsync(backend.Pool, backend.Id, backend.Snapshot, backend.IsShared, cancellationToken);

    public Task CloseAsync(Export export) => exportManager.CloseAsync(export);

    /// <summary>
    /// Acquires the volume's lock for a device. NBD clients that wrote to the volume earlier may now have stale caches,
    /// so they are marked as displaced, which keeps them from writing again.
    /// </summary>
    /// <inheritdoc/>
    public async Task<string?> AcquireLockOrGetConflictAsync(
        Export export,
        bool force,
        CancellationToken cancellationToken
    )
    {
        string? conflict = await AcquireUnlessConflictAsync(
                export,
                findConflict: state => DisplaceStaleClientsAndFindConflict(export.Volume, state, force),
                cancellationToken
            )
            .ConfigureAwait(false);
        bool isAcquired = conflict is null;
        if (isAcquired)
        {
            exportManager.WriterAdmissionPolicy.DisplaceAbsentWriters(export.Volume);
        }

        return conflict;
    }

    /// <summary>Prepares to acquire a lock, and returns the conflict that prevents it, if there is one.</summary>
    /// <param name="force">Whether to ignore the lock's other owners.</param>
    private string? DisplaceStaleClientsAndFindConflict(Volume volume, NamespaceLock state, bool force)
    {
        // Acquiring the lock erases what the monitors know about its former writers, so this has to come first.
        exportManager.WriterAdmissionPolicy.DisplaceStaleClients(volume, state);
        return force ? null : FindAcquireConflict(state, volume.IsShared, localClientIds);
    }

    public async Task<VolumeHandle[]> ListOtherWritersAsync(Export export, CancellationToken cancellationToken)
    {
        VolumeHandle[] handles = await exportManager
            .ListWritableHandlesAsync(export, cancellationToken)
            .ConfigureAwait(false);
        return [.. handles.Where(handle => !localClientIds.Contains(handle.Client.Id))];
    }

    public Task<string?> ReacquireLockOrGetConflictAsync(Export export, CancellationToken cancellationToken) =>
        AcquireUnlessConflictAsync(
            export,
            state => FindResumeConflict(state, export.Volume.IsShared, localClientIds),
            cancellationToken
        );

    /// <summary>
    /// Describes the other lock owners that may still be alive and do not share the volume with this host. Returns null
    /// if there are none.
    /// </summary>
    public static string? FindAcquireConflict(NamespaceLock state, bool isShared, LocalClientIdSet localClientIds)
    {
        bool IsConflicting(NamespaceLockOwner owner)
        {
            bool bothShare = isShared && owner.IsShared;
            return !localClientIds.Contains(owner.ClientId) && !bothShare;
        }

        NamespaceLockOwner[] conflicting = [.. state.Owners.Where(IsConflicting)];
        return conflicting.Length > 0 ? $"is locked by {ExclusiveLock.FormatOwners(conflicting)}" : null;
    }

    /// <summary>
    /// A device may resume only if this host owned the lock the entire time. If the volume is now unlocked, another
    /// client may have written to it in between, and the kernel's cached data would be stale.
    /// </summary>
    public static string? FindResumeConflict(NamespaceLock state, bool isShared, LocalClientIdSet localClientIds)
    {
        string? conflict = FindAcquireConflict(state, isShared, localClientIds);
        if (conflict is not null)
        {
            return conflict;
        }

        bool isOwnedByThisHost = state.Owners.Any(owner => localClientIds.Contains(owner.ClientId));
        return isOwnedByThisHost ? null : "was taken over by another process";
    }

    /// <summary>Acquires the lock, unless <paramref name="findConflict"/> objects to its current state.</summary>
    /// <returns>Null if the lock was acquired. Otherwise the conflict for which it was refused.</returns>
    private static async Task<string?> AcquireUnlessConflictAsync(
        Export export,
        Func<NamespaceLock, string?> findConflict,
        CancellationToken cancellationToken
    )
    {
        // AcquireLockAsync throws the same exception type for a conflict as for other lock errors. This wrapper
        // remembers the conflict, so that the catch block can recognize that case and return it.
        string? lastConflict = null;
        string? FindAndRememberConflict(NamespaceLock state)
        {
            lastConflict = findConflict(state);
            return lastConflict;
        }

        try
        {
            await export
                .Volume.AcquireLockAsync(FindAndRememberConflict)
                .WaitAsync(cancellationToken)
                .ConfigureAwait(false);
            return null;
        }
        catch (VolumeLockException) when (lastConflict is not null)
        {
            return lastConflict;
        }
    }
}
