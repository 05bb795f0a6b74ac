using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Wire;

namespace Cairn.Client;

// The pool operations that applications need. All other administration is done with `cairn`.
public sealed partial class CairnClient
{
    /// <summary>Creates a pool.</summary>
    /// <param name="name">The pool name, which may contain letters, digits, '.', '_' and '-'.</param>
    /// <param name="copies">
    /// The number of replicas of each object, or null for the cluster's default (<c>osd_pool_default_size</c>).
    /// </param>
    /// <param name="pgNum">
    /// The number of placement groups. If null, the cluster chooses it and adds more as the pool grows.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <returns>The context for reading and writing the pool's objects.</returns>
    /// <exception cref="CommandRefusedException">
    /// The monitors rejected the command. The status is <see cref="CairnStatus.Exists"/> if the name is already in use.
    /// </exception>
    public async Task<PoolContext> CreatePoolAsync(
        string name,
        int? copies = null,
        int? pgNum = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(name);
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(copies ?? 1, nameof(copies));
        PoolCreate create = new()
        {
            Name = name,
            Size = copies ?? 0,
            PgNum = (uint)ObjectOperation.RequireNonNegative(pgNum ?? 0),
        };
        await ExecuteCommandAsync(new Command { PoolCreate = create }, cancellationToken).NoContext();
        return await OpenPoolAsync(name, cancellationToken).NoContext();
    }

    async Task<IPoolContext> ICairnClient.CreatePoolAsync(
        string name,
        int? copies,
        int? pgNum,
        CancellationToken cancellationToken
    ) => await CreatePoolAsync(name, copies, pgNum, cancellationToken).NoContext();

    async Task<IPoolContext> ICairnClient.OpenPoolAsync(string name, CancellationToken cancellationToken) =>
        await OpenPoolAsync(name, cancellationToken).NoContext();

    /// <summary>Removes a pool and all its data, unless its volumes are open or have clones in other pools.</summary>
    /// <param name="name">The pool name.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <returns>A task that completes when the pool has been removed.</returns>
    /// <exception cref="CommandRefusedException">
    /// The monitors rejected the command. The status is <see cref="CairnStatus.NotFound"/> if the pool does not exist.
    /// </exception>
    public Task RemovePoolAsync(string name, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(name);
        PoolRemove remove = new()
        {
            Name = name,
            ConfirmName = name,
            Confirm = true,
        };
        return RemoveAsync();

        async Task RemoveAsync()
        {
            Command command = new() { PoolRemove = remove };
            CommandResult result = await ExecuteCommandAsync(command, cancellationToken).NoContext();
            await Task.Delay(VolumeReply.GetLeaseWait(result.Volume), Time, cancellationToken).NoContext();
        }
    }

    /// <summary>Gets the space usage of the cluster and its pools.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The usage last reported by the OSDs, which may be a few seconds old.</returns>
    public async Task<ClusterUsage> GetUsageAsync(CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);

        Task<DfReply> call = Monitors.CallAsync(
            static (monitor, options) => monitor.DfAsync(new DfRequest(), options),
            cancellationToken
        );
        DfReply df = await AwaitMonitorCallAsync(call).NoContext();

        IEnumerable<PoolUsage> pools = df.Pools.Select(static pool => new PoolUsage(
            pool.Name,
            (long)pool.Objects,
            (long)pool.Bytes,
            (long)pool.AvailableBytes
        ));
        return new ClusterUsage((long)df.CapacityBytes, (long)df.UsedBytes, (long)df.AvailableBytes, [.. pools]);
    }
}
