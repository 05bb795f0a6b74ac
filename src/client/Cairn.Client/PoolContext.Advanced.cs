using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>The low-level operations on which libraries such as Cairn.Volumes build.</summary>
public sealed partial class PoolContext
{
    /// <summary>Whether the pool still exists, according to the client's latest map.</summary>
    public bool PoolExists => MapWithPool is not null;

    private Epoch StartEpoch { get; init; }

    /// <summary>Returns a context whose operations count as issued in an epoch, no matter when they are sent.</summary>
    /// <param name="epoch">
    /// For writes, the epoch in which the namespace's lock was acquired. For reads of a volume, the epoch in which its
    /// handle was verified.
    /// </param>
    /// <returns>
    /// A new context. Its operations fail with <see cref="FencedException"/> if they have been fenced since that epoch.
    /// </returns>
    public PoolContext AsOfEpoch(long epoch) =>
        new(_objecter, _pool, Namespace, _monitors, _snapshot) { StartEpoch = new Epoch(checked((uint)epoch)) };

    /// <summary>Returns the processes that may write to this namespace, according to the client's latest map.</summary>
    /// <returns>The state of the lock.</returns>
    public NamespaceLock GetLock()
    {
        OsdMap map = _objecter.Map!;
        NamespaceState? state = _pool.Find(map) is null ? null : map.FindNamespace(PoolId, Namespace);
        return new NamespaceLock(
            map.Epoch.Value,
            [
                .. (state?.Writers ?? []).Select(static w => new NamespaceLockOwner(
                    w.Entity,
                    w.Incarnation,
                    w.Host,
                    DateTimeOffset.FromUnixTimeMilliseconds(w.SinceUnixMs),
                    w.Since.Value,
                    w.Endpoint,
                    w.IsShared
                )),
            ],
            [.. (state?.PreviousServers ?? []).Where(static s => s.IsTakenOver).Select(static s => s.Name)]
        )
        {
            ResumableEndpoints =
            [
                .. (state?.PreviousServers ?? []).Where(static s => !s.IsTakenOver).Select(static s => s.Name),
            ],
        };
    }

    /// <summary>
    /// Applies a compound operation atomically, like <see cref="OperateAsync"/>, but discards its results.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="operation">The steps. Do not add any until the task completes.</param>
    /// <param name="cancellationToken">Stops the operation from being resent. It may still be applied.</param>
    /// <returns>A task that completes when the operation is durable. Await it only once.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask ExecuteAsync(
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(operation);
        using OpResponse response = await SubmitAsync(name, operation.Steps, cancellationToken).NoContext();
    }

    /// <summary>Determines which of these objects exist, with one query to every PG of the pool.</summary>
    /// <param name="names">The object names. With none, the call is only a barrier.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// One bit for each name. By then, every PG has completed or will reject all operations that the client's map
    /// forbids.
    /// </returns>
    public async Task<BitArray> FindObjectsAsync(
        IReadOnlyList<string> names,
        CancellationToken cancellationToken = default
    ) => (await Scanner.FindObjectsAsync(names, Timeout.InfiniteTimeSpan, cancellationToken).NoContext()).MayExist;

    /// <summary>
    /// Determines which of these objects may exist, without waiting indefinitely for PGs that are down.
    /// </summary>
    /// <param name="names">The object names.</param>
    /// <param name="timeout">
    /// How long to wait for the PGs. The objects of those that have not replied are reported as existing.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>One bit for each name, and whether any PG did not reply in time.</returns>
    public Task<(BitArray MayExist, bool TimedOut)> FindObjectsAsync(
        IReadOnlyList<string> names,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    ) => Scanner.FindObjectsAsync(names, timeout, cancellationToken);

    /// <summary>
    /// Returns the allocated parts of a range of an object, with 4 KiB granularity. The rest reads as zeros.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="offset">The start of the range.</param>
    /// <param name="length">The length of the range in bytes.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The ranges, in ascending order.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public Task<IReadOnlyList<ObjectRange>> GetAllocatedRangesAsync(
        string name,
        long offset,
        long length,
        CancellationToken cancellationToken = default
    ) =>
        GetRangesAsync(
            name,
            new ListExtentsOp(ObjectOperation.RequireNonNegative(offset), ObjectOperation.RequireNonNegative(length)),
            cancellationToken
        );

    /// <summary>
    /// Returns the parts of an object that may differ from a snapshot, with 4 KiB granularity, up to its current size.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="since">The snapshot number.</param>
    /// <param name="length">The number of bytes to examine, from the start of the object.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <inheritdoc cref="GetAllocatedRangesAsync" path="/returns"/>
    /// <exception cref="ObjectNotFoundException">The object does not exist in this context's view.</exception>
    public Task<IReadOnlyList<ObjectRange>> GetChangedRangesAsync(
        string name,
        long since,
        long length,
        CancellationToken cancellationToken = default
    ) =>
        GetRangesAsync(
            name,
            new ListChangedExtentsOp(
                ObjectOperation.RequireNonNegative(since),
                0,
                ObjectOperation.RequireNonNegative(length)
            ),
            cancellationToken
        );

    private async Task<IReadOnlyList<ObjectRange>> GetRangesAsync(
        string name,
        ObjectOp step,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await SubmitAsync(name, [step], cancellationToken).NoContext();
        var ranges = StoredRange.Decode(response.Reply.Results[0].Data.Span);
        return [.. ranges.Select(static r => new ObjectRange((long)r.Offset, (long)r.End))];
    }
}
