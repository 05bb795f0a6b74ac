using Cairn.Client;
using Cairn.Maps;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Drops the kernel's cache of a read-only device whenever a writer gets or loses the volume's lock, when a loss of data
/// is accepted, and when the device is fenced. Only its own guest changes a writable device, whose cache is left alone.
/// </summary>
/// <remarks>
/// While another host is writing, the cache can still be stale, as with any shared disk. The kernel also keeps the pages
/// that a process has mapped, and the caches of a mounted file system.
/// </remarks>
internal sealed class ReadOnlyCacheInvalidator(DeviceContext context, int device, Volume volume)
{
    /// <summary>Runs until the device is fenced, or the token is canceled.</summary>
    public async Task RunAsync(CancellationToken cancellationToken)
    {
        using var watching = CancellationTokenSource.CreateLinkedTokenSource(
            cancellationToken,
            volume.ExclusiveLock.LostToken
        );
        try
        {
            await WatchWritersAsync(watching.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // The device is fenced. Without its cache, reads fail instead of returning outdated data.
            await DropCacheAsync().ConfigureAwait(false);
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The device was detached, or this process is shutting down.
        }
    }

    private async Task WatchWritersAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            // The lock is read before the cache is dropped, so no change is missed. The first drop covers what has
            // happened while no process was serving the device.
            PoolContext objects = volume.Objects;
            NamespaceLock known = objects.GetLock();
            Epoch knownLoss = volume.RequiredHandle.Catalog.Client.Map.Losses.LastEpoch;
            await DropCacheAsync().ConfigureAwait(false);
            await WaitForChangeAsync(objects, known, knownLoss, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Waits for a cluster map that has a new loss, or in which the volume's writers may have changed.</summary>
    /// <param name="objects">The namespace to which the known lock belongs.</param>
    private async Task WaitForChangeAsync(
        PoolContext objects,
        NamespaceLock known,
        Epoch knownLoss,
        CancellationToken cancellationToken
    )
    {
        CairnClient client = volume.RequiredHandle.Catalog.Client;
        while (true)
        {
            long nextEpoch = known.Epoch + 1;
            await client.WaitForEpochAsync(nextEpoch, cancellationToken).ConfigureAwait(false);

            // A writer may have come and gone in the epochs that were skipped, or in the pool to which the volume has
            // been moved.
            NamespaceLock current = objects.GetLock();
            bool hasSkippedEpochs = current.Epoch > nextEpoch;
            bool hasMoved = !ReferenceEquals(objects, volume.Objects);
            bool hasOtherWriters = !current.Owners.SequenceEqual(known.Owners);
            bool hasNewLoss = client.Map.Losses.LastEpoch > knownLoss;
            if (hasSkippedEpochs || hasMoved || hasOtherWriters || hasNewLoss)
            {
                return;
            }

            known = current;
        }
    }

    private async Task DropCacheAsync()
    {
        try
        {
            await AttachedDevice.RunBlockingAsync(() => context.Driver.DropCache(device)).ConfigureAwait(false);
        }
        catch (IOException e)
        {
            context.Logger.DeviceError(device, volume.Info.ToString(), e.Message);
        }
    }
}
