using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Quotas;

/// <summary>
/// Marks a pool full when it reaches its quota, and clears the flag when it is below the quota again.
/// </summary>
internal static class PoolFullHandler
{
    public static ChangeResult Apply(Draft draft, PoolFull change)
    {
        if (!draft.Map.Pools.TryGetValue(change.Pool, out Pool? pool))
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {change.Pool} does not exist");
        }

        PoolFlags flags = change.Full ? pool.Flags | PoolFlags.Full : pool.Flags & ~PoolFlags.Full;
        if (flags != pool.Flags)
        {
            draft.SetPool(pool with { Flags = flags, LastChange = draft.NextEpoch });
        }

        return ChangeResult.Ok();
    }
}
