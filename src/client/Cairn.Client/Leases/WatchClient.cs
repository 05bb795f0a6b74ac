using Cairn.Maps.Leases;
using Cairn.Objects.Operations;
using WireNotifyResult = Cairn.Maps.Leases.NotifyResult;

namespace Cairn.Client.Leases;

/// <summary>
/// Registers, lists and notifies the watchers of an object. <see cref="ObjectWatch"/> receives the notifications.
/// </summary>
internal static class WatchClient
{
    /// <summary>The default timeout of both a watch and a notification.</summary>
    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromSeconds(30);

    public static async Task<IObjectWatch> WatchAsync(
        PoolContext pool,
        string name,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        uint timeoutMs = LeaseClient.ToMilliseconds(timeout ?? DefaultTimeout, nameof(timeout));
        return await ObjectWatch.StartAsync(pool, name, timeoutMs, cancellationToken).NoContext();
    }

    public static async Task<IReadOnlyList<WatcherInfo>> ListAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        IEnumerable<Lease> leases = await LeaseClient.ListAsync(pool, name, cancellationToken).NoContext();
        IEnumerable<Lease> watches = leases.Where(static lease => lease.Kind == LeaseKind.Watch);
        return [.. watches.Select(static lease => new WatcherInfo(lease.Id, lease.Entity, lease.Client))];
    }

    /// <summary>Sends a notification, and waits until every watcher has acknowledged it or timed out.</summary>
    public static async Task<NotifyResult> NotifyAsync(
        PoolContext pool,
        string name,
        ReadOnlyMemory<byte> payload,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        uint timeoutMs = LeaseClient.ToMilliseconds(timeout ?? DefaultTimeout, nameof(timeout), minMs: 1);
        NotifyOp notify = new(payload, timeoutMs);
        OsdOpReply reply = await pool.ApplyAsync(name, [notify], cancellationToken).NoContext();
        return ToNotifyResult(WireNotifyResult.Parser.ParseFrom(reply.Results[0].Data.Span));
    }

    /// <summary>Separates the watchers that have acknowledged the notification from those that have not.</summary>
    private static NotifyResult ToNotifyResult(WireNotifyResult result)
    {
        List<NotifyReply> replies = [];
        List<WatcherInfo> timedOut = [];
        foreach (WatcherReply reply in result.Replies)
        {
            WatcherInfo watcher = new(reply.Watch, reply.Entity, reply.Client);
            if (reply.Acknowledged)
            {
                replies.Add(new NotifyReply(watcher, reply.Payload.Memory));
            }
            else
            {
                timedOut.Add(watcher);
            }
        }

        return new NotifyResult([.. replies], [.. timedOut]);
    }
}
