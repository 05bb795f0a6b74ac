using System.Collections;
using Cairn.Client;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>
/// Learns which objects an open clone does not have, so that reads of them go directly to the parent. It loads a chunk
/// of the object map in the background, after a read has found no object there. Thread-safe.
/// </summary>
/// <remarks>
/// The owner of the lock keeps a map of its own. Any other handle can have one only under a read lease: the clone was
/// not locked when the map was loaded, its record has had the same version since, and the monitors have confirmed that
/// recently. They increase the version when they grant the lock, and the new owner waits until the last confirmation
/// has expired. A reader that is frozen or cut off therefore stops using its map before the first write.
/// </remarks>
internal sealed class CloneObjectMap(Volume volume, OpenHandle handle)
{
    private volatile LeasedMap _map = new(handle.LeaseNumber, new ObjectBitmap());
    private int _isLoading;

    /// <summary>Whether the object is known not to exist under a read lease.</summary>
    public bool IsObjectAbsent(long number)
    {
        // A confirmation changes the number before it renews the lease, so they are read in the opposite order.
        LeasedMap map = _map;
        return !map.Objects.MayExist(number) && handle.HasLease && map.LeaseNumber == handle.LeaseNumber;
    }

    /// <summary>Reports that a read has asked for an object in vain, which the map may prevent next time.</summary>
    public void OnObjectNotFound(long number)
    {
        bool isAlreadyLoading = Interlocked.Exchange(ref _isLoading, 1) != 0;
        if (!isAlreadyLoading)
        {
            _ = LoadInBackgroundAsync(number);
        }
    }

    /// <summary>
    /// Tries to load the chunk of the object map (which records the objects that exist) that covers an object. It then
    /// clears <c>_isLoading</c>, which the caller has set to allow only one load at a time.
    /// </summary>
    private async Task LoadInBackgroundAsync(long number)
    {
        try
        {
            if (volume.ExclusiveLock.IsOwner)
            {
                // The lock is already owned, so this call only loads the chunk into the owner's own map.
                await volume.ExclusiveLock.EnsureAcquiredAsync(first: number, last: number).NoContext();
            }
            else
            {
                await LoadUnderLeaseAsync(number).NoContext();
            }
        }
        catch (Exception e) when (e is CairnException or OperationCanceledException or ObjectDisposedException)
        {
            // Reads are correct without the map, and the next one that misses it starts another attempt.
        }
        finally
        {
            Volatile.Write(ref _isLoading, 0);
        }
    }

    /// <summary>
    /// Loads the chunk of the object map that covers an object, if this handle can have a read lease. That is a period
    /// in which no other client can start to write to the clone.
    /// </summary>
    private async Task LoadUnderLeaseAsync(long number)
    {
        // The object map is tagged with the lease's number before the query. If that lease ends meanwhile, the map is
        // still stored below, but is ignored because its number is outdated.
        LeasedMap map = GetMapOfCurrentLease();
        if (map.Objects.IsLoaded(number) || !CanHaveLease())
        {
            return;
        }

        // CanHaveLease looks for a writer's lock in the cluster map, and this client's copy can be older than the
        // volume's record. So the check is repeated with a cluster map that is at least as new.
        await handle.RefreshAsync().NoContext();
        await handle.Catalog.Client.WaitForEpochAsync(handle.VerifiedEpoch, CancellationToken.None).NoContext();
        if (!CanHaveLease())
        {
            return;
        }

        string[] names = GetObjectNamesOfChunk(number);
        (BitArray mayExist, _) = await volume
            .Views.QueryAsync(view => view.Objects.FindObjectsAsync(names, ObjectBitmap.QueryTimeout))
            .NoContext();
        map.Objects.LoadChunk(ObjectBitmap.GetChunkIndex(number), mayExist);
        _map = map;
    }

    /// <summary>Returns the stored object map, or an empty one if that belongs to an earlier lease.</summary>
    private LeasedMap GetMapOfCurrentLease()
    {
        int leaseNumber = handle.LeaseNumber;
        return _map.LeaseNumber == leaseNumber ? _map : new LeasedMap(leaseNumber, new ObjectBitmap());
    }

    /// <summary>Returns the names of the objects in the chunk that covers an object, up to the volume's end.</summary>
    private string[] GetObjectNamesOfChunk(long number)
    {
        long first = ObjectBitmap.GetChunkStart(number);
        long remaining = volume.CountObjects(volume.Info.DataEnd) - first;
        int count = (int)Math.Clamp(remaining, 0, ObjectBitmap.ChunkObjects);
        return ObjectNames.GetRange(first, count);
    }

    /// <summary>Whether the content cannot change before the record does, as far as the cluster map shows.</summary>
    private bool CanHaveLease()
    {
        // The monitors end no leases on a volume that has been flattened.
        if (volume.View.Parent is null || !handle.HasLease)
        {
            return false;
        }

        return handle.Snapshot != 0 || volume.Objects.GetLock().Owners.Count == 0;
    }

    /// <summary>An object map, and the <see cref="OpenHandle.LeaseNumber"/> for which it is valid.</summary>
    private sealed record LeasedMap(int LeaseNumber, ObjectBitmap Objects);
}
