using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Client;

// The pool operations that programs need. All other administration is done with `cairn`.
public sealed partial class CairnClient
{
    /// <summary>Creates a pool.</summary>
    /// <param name="name">Its name: letters, digits, '.', '_' and '-'.</param>
    /// <param name="copies">How many copies each object has. Null uses the cluster's default (<c>osd_pool_default_size</c>).</param>
    /// <param name="pgNum">The number of placement groups. With null the cluster chooses, and adds more as the pool grows.</param>
    /// <param name="cancellationToken">Ends the wait, not the operation.</param>
    /// <returns>The context for reading and writing the pool's objects.</returns>
    /// <exception cref="CommandRefusedException">
    /// The monitors refused it: <see cref="CairnStatus.Exists"/> if the name is taken.
    /// </exception>
    public async Task<PoolContext> CreatePoolAsync(
        string name, int? copies = null, int? pgNum = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(name);
        PoolCreate create = new() { Name = name, Size = copies ?? 0, PgNum = (uint)ObjectOperation.Positive(pgNum ?? 0) };
        await CommandAsync(new Command { PoolCreate = create }, cancellationToken).ConfigureAwait(false);
        return await OpenPoolAsync(name, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Removes a pool with all its data.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="cancellationToken">Ends the wait, not the operation.</param>
    /// <returns>A task that completes when the pool is gone.</returns>
    /// <exception cref="CommandRefusedException">The monitors refused it: <see cref="CairnStatus.NotFound"/> if there is none.</exception>
    public Task RemovePoolAsync(string name, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(name);
        return CommandAsync(new Command { PoolRemove = new PoolRemove { Name = name, ConfirmName = name } }, cancellationToken);
    }

    /// <summary>Asks how full the cluster is, and what its pools hold.</summary>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>What the OSDs last reported, some seconds ago.</returns>
    public async Task<ClusterUsage> GetUsageAsync(CancellationToken cancellationToken = default)
    {
        DfReply df = await AskAsync(
            Monitors.CallAsync(static (monitor, call) => monitor.DfAsync(new DfRequest(), call), cancellationToken)).ConfigureAwait(false);
        return new ClusterUsage(
            (long)df.CapacityBytes,
            (long)df.UsedBytes,
            (long)df.AvailableBytes,
            [.. df.Pools.Select(static p => new PoolUsage(p.Name, (long)p.Objects, (long)p.Bytes, (long)p.AvailableBytes))]);
    }
}
