using System.Collections.Immutable;
using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Redundancy;

/// <summary>Finishes the widening of a pool by raising its min_size once all of the new replicas exist.</summary>
public static class MinSizePolicy
{
    /// <param name="getPgs">Lists the PGs. That is expensive, so it is only called while a pool is waiting.</param>
    /// <returns>The commands to propose. They have no IDs yet.</returns>
    public static ImmutableArray<Command> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        Pool[] waitingPools = [.. map.Pools.Values.Where(IsWaiting)];
        if (waitingPools.Length == 0)
        {
            return [];
        }

        ILookup<long, PgView> pgs = getPgs().ToLookup(static view => view.Pg.Pool);
        IEnumerable<Pool> readyPools = waitingPools.Where(pool => pgs[pool.Id].All(view => IsComplete(pool, view)));
        return [.. readyPools.Select(pool => CreateRaiseCommand(map, pool))];
    }

    private static bool IsWaiting(Pool pool) =>
        pool.Type == PoolType.Replicated
        && PoolOptions.DesiredSize.GetNumericValue(pool) > 0
        && pool.MinSize < PoolLimits.GetDefaultMinSize(pool.Size);

    /// <summary>The state alone is not enough, because it can be from before the pool's size was raised.</summary>
    private static bool IsComplete(Pool pool, PgView view) =>
        view.States.HasFlag(PgStates.Clean) && view.CompleteReplicas.Count() >= pool.Size;

    private static Command CreateRaiseCommand(OsdMap map, Pool pool)
    {
        PoolSet raise = new()
        {
            Pool = pool.Name,
            Variable = "min_size",
            Value = PoolLimits.GetDefaultMinSize(pool.Size).ToString(CultureInfo.InvariantCulture),
        };
        Command command = new() { PoolSet = raise };
        command.Expect(ResourceKind.Pool, pool.Name, map);
        return command;
    }
}
