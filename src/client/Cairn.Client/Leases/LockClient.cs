using Cairn.Maps.Leases;
using Cairn.Objects.Operations;

namespace Cairn.Client.Leases;

/// <summary>
/// Acquires, lists and breaks the locks of an object. <see cref="ObjectLock"/> keeps a lock once it is held.
/// </summary>
internal static class LockClient
{
    /// <summary>Acquires a lock, and waits for as long as a conflicting one is held.</summary>
    public static async Task<IObjectLock> LockAsync(
        PoolContext pool,
        string name,
        LockOptions? options,
        CancellationToken cancellationToken
    )
    {
        options ??= new LockOptions();
        return await ObjectLock.AcquireAsync(pool, name, options, expiresLocally: true, cancellationToken).NoContext();
    }

    /// <summary>Acquires a lock, or returns null if a conflicting one is held.</summary>
    public static async Task<IObjectLock?> TryLockAsync(
        PoolContext pool,
        string name,
        LockOptions? options,
        CancellationToken cancellationToken
    )
    {
        options ??= new LockOptions();
        return await ObjectLock
            .TryAcquireAsync(pool, name, options, expiresLocally: true, cancellationToken)
            .NoContext();
    }

    public static async Task<IReadOnlyList<LockInfo>> ListAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        IEnumerable<Lease> leases = await LeaseClient.ListAsync(pool, name, cancellationToken).NoContext();
        return [.. leases.Where(static lease => lease.Kind != LeaseKind.Watch).Select(ToLockInfo)];
    }

    /// <summary>Releases a lock of any holder. Returns false if the object has no such lock.</summary>
    public static async Task<bool> BreakAsync(
        PoolContext pool,
        string name,
        ulong id,
        CancellationToken cancellationToken
    )
    {
        try
        {
            await pool.ModifyAsync(name, new ReleaseLeaseOp(id, IsBreak: true), cancellationToken).NoContext();
            return true;
        }
        catch (LockLostException)
        {
            return false;
        }
    }

    private static LockInfo ToLockInfo(Lease lease) =>
        new(
            lease.Id,
            lease.Name,
            Shared: lease.Kind == LeaseKind.Shared,
            lease.Tag,
            lease.Description,
            lease.Entity,
            ClientId: lease.Client,
            Lease: LeaseClient.GetDuration(lease),
            FencingToken: new ObjectVersion(lease.VersionEpoch, lease.Version)
        );
}
