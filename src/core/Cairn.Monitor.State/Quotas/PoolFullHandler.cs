using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Quotas;

/// <summary>Marks a pool as full when its quota is used up, and clears the mark when there is room again.</summary>
internal static class PoolFullHandler
{
    public static ChangeResult Apply(Draft draft, PoolFull change)
    {
        if (!draft.Map.Pools.TryGetValue(change.Pool, out Pool? pool))
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"there is no pool {change.Pool}");
        }

        PoolFlags flags = change.Full ? pool.Flags | PoolFlags.Full : pool.Flags & ~PoolFlags.Full;
        if (flags != pool.Flags)
        {
            draft.SetPool(pool with { Flags = flags, LastChange = draft.Next });
        }

        return ChangeResult.Ok();
    }
}
