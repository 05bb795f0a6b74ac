using Cairn.Maps.Volumes;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>Chooses what an attach request asks of the monitors once its volume is open.</summary>
internal static class DeviceAdmission
{
    /// <summary>
    /// Acquires the lock for a new, writable device. Every migration is announced to the monitors instead, even if the
    /// device is read-only or already exists, because only they know whether its source is stale.
    /// </summary>
    /// <param name="guest">The virtual machine that will use the device, or null.</param>
    /// <param name="takeOver">Whether to take over the lock if another process owns it.</param>
    /// <param name="isNewDevice">Whether no device uses this handle yet.</param>
    /// <exception cref="VolumeException">The request is refused.</exception>
    public static Task AdmitAsync(Volume volume, Guest? guest, bool takeOver, bool isNewDevice)
    {
        if (guest is { IsIncoming: true })
        {
            RequireNoTakeover(volume, takeOver);
            return volume.ExclusiveLock.ExpectHandoverAsync();
        }

        if (volume.IsReadOnly || !isNewDevice)
        {
            return Task.CompletedTask;
        }

        if (takeOver)
        {
            return volume.AcquireLockAsync(LockIntent.TakeOver);
        }

        if (guest is null || volume.IsShared)
        {
            return volume.AcquireLockAsync(LockIntent.IfFree);
        }

        // A virtual machine may be started on another host after its own has failed, without an administrator.
        return volume.AcquireLockAsync(LockIntent.IfUnused);
    }

    private static void RequireNoTakeover(Volume volume, bool takeOver)
    {
        if (takeOver)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"cannot attach {volume.Info}: a migration must not take over the lock, because the virtual machine "
                    + "may bring a stale cache; omit --break-lock"
            );
        }
    }
}
