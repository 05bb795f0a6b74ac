using Cairn.Client;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Clients;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Adapts the client library to the checkers, which identify pools by ID and compare statuses rather than exceptions.
/// </summary>
internal static class ObjectRequests
{
    /// <summary>Opens a namespace. If a fault has omitted the pool from the map, waits until it is back.</summary>
    /// <exception cref="PoolNotFoundException">The pool was removed.</exception>
    public static async Task<PoolContext> OpenAsync(this ClientProcess process, long poolId, string nspace)
    {
        CairnClient client = process.Client;
        Pool? pool;
        while (!client.Map.Pools.TryGetValue(poolId, out pool))
        {
            if (client.Map.IsPoolRemoved(poolId))
            {
                throw new PoolNotFoundException($"pool {poolId} was removed");
            }

            await client.WaitForMapAsync(client.Map.Epoch.Next);
        }

        PoolContext context = await client.OpenPoolAsync(pool.Name);
        return context.WithNamespace(nspace);
    }

    /// <returns>The OSD's reply, or a reply with the status of the library's exception.</returns>
    public static async Task<OsdOpReply> ApplyAsync(
        this ClientProcess process,
        ObjectId target,
        params IReadOnlyList<ObjectOp> steps
    )
    {
        try
        {
            PoolContext pool = await process.OpenAsync(target.Pool, target.Namespace);
            if (target.Snapshot != ObjectId.Head)
            {
                pool = pool.AtSnapshot((long)target.Snapshot);
            }

            return await pool.ApplyAsync(target.Name, steps, CancellationToken.None);
        }
        catch (CairnException e)
        {
            return new OsdOpReply(default, (OpStatus)e.Status, default, [], e.Message);
        }
    }

    /// <summary>
    /// Whether the operation was interrupted. It may have been applied before that, or may still be applied.
    /// </summary>
    public static bool IsInterrupted(this OsdOpReply reply) =>
        reply.Status is OpStatus.NoSuchPool or OpStatus.Blocklisted;
}
