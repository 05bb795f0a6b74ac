using Cairn.Client.Leases;
using Cairn.Maps.Leases;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// Locks, watches and notifications. They require read and write access, and do not change an object's version.
/// </summary>
public sealed partial class PoolContext
{
    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromSeconds(30);

    /// <inheritdoc/>
    public async Task<IObjectLock> LockAsync(
        string name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) =>
        await ObjectLock
            .AcquireAsync(this, name, options ?? new(), expiresLocally: true, cancellationToken)
            .NoContext();

    /// <inheritdoc/>
    public async Task<IObjectLock?> TryLockAsync(
        string name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) =>
        await ObjectLock
            .TryAcquireAsync(this, name, options ?? new(), expiresLocally: true, cancellationToken)
            .NoContext();

    /// <inheritdoc/>
    public async Task<IReadOnlyList<LockInfo>> ListLocksAsync(
        string name,
        CancellationToken cancellationToken = default
    ) =>
        [
            .. from lease in await ListLeasesAsync(name, cancellationToken).NoContext()
            where lease.Kind != LeaseKind.Watch
            select new LockInfo(
                lease.Id,
                lease.Name,
                lease.Kind == LeaseKind.Shared,
                lease.Tag,
                lease.Description,
                lease.Entity,
                lease.Client,
                LeaseClient.GetDuration(lease),
                new(lease.VersionEpoch, lease.Version)
            ),
        ];

    /// <inheritdoc/>
    public async Task<bool> BreakLockAsync(string name, ulong id, CancellationToken cancellationToken = default)
    {
        try
        {
            await ModifyAsync(name, new ReleaseLeaseOp(id, IsBreak: true), cancellationToken).NoContext();
            return true;
        }
        catch (LockLostException)
        {
            return false;
        }
    }

    /// <inheritdoc/>
    public async Task<IObjectWatch> WatchAsync(
        string name,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) =>
        await ObjectWatch
            .StartAsync(
                this,
                name,
                LeaseClient.ToMilliseconds(timeout ?? DefaultTimeout, nameof(timeout)),
                cancellationToken
            )
            .NoContext();

    /// <inheritdoc/>
    public async Task<IReadOnlyList<WatcherInfo>> ListWatchersAsync(
        string name,
        CancellationToken cancellationToken = default
    ) =>
        [
            .. (await ListLeasesAsync(name, cancellationToken).NoContext())
                .Where(static lease => lease.Kind == LeaseKind.Watch)
                .Select(static lease => new WatcherInfo(lease.Id, lease.Entity, lease.Client)),
        ];

    /// <inheritdoc/>
    public async Task<NotifyResult> NotifyAsync(
        string name,
        ReadOnlyMemory<byte> payload = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        NotifyOp step = new(payload, LeaseClient.ToMilliseconds(timeout ?? DefaultTimeout, nameof(timeout), minMs: 1));
        OsdOpReply reply = await ApplyAsync(name, [step], cancellationToken).NoContext();
        var replies = Maps
            .Leases.NotifyResult.Parser.ParseFrom(reply.Results[0].Data.Span)
            .Replies.ToLookup(
                static r => r.Acknowledged,
                static r => new NotifyReply(new(r.Watch, r.Entity, r.Client), r.Payload.Memory)
            );
        return new NotifyResult([.. replies[true]], [.. replies[false].Select(static r => r.Watcher)]);
    }

    private async Task<IEnumerable<Lease>> ListLeasesAsync(string name, CancellationToken cancellationToken) =>
        LeaseList
            .Parser.ParseFrom(
                (await ApplyAsync(name, [new ListLeasesOp()], cancellationToken).NoContext()).Results[0].Data.Span
            )
            .Leases;
}
