using System.Collections.Immutable;
using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Autoscaling;

/// <summary>
/// Raises pgp_num to pg_num after a pool's PGs have split, so that the children migrate to their CRUSH locations. It
/// waits until all of them are clean on their parents' OSDs, so that no PG splits and migrates at the same time.
/// </summary>
/// <remarks>Source: Ceph, <c>pgp_num</c> follows <c>pg_num</c> since Nautilus.</remarks>
public static class PgpNumPolicy
{
    /// <summary>
    /// Finds the pools whose newly split placement groups (PGs) are ready to move to their own storage daemons (OSDs).
    /// The move is started by raising pgp_num, the number of PGs that are placed independently.
    /// </summary>
    /// <param name="getPgs">Lists the PGs. That is expensive, so it is only called while a pool is splitting.</param>
    /// <returns>The commands to propose. They have no IDs yet.</returns>
    public static ImmutableArray<Command> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        Pool[] splittingPools = [.. map.Pools.Values.Where(IsSplitting)];
        if (splittingPools.Length == 0)
        {
            return [];
        }

        IReadOnlyList<PgView> pgs = getPgs();
        var commands = ImmutableArray.CreateBuilder<Command>();
        foreach (Pool pool in splittingPools)
        {
            // A pool is ready when all of its PgNum PGs, including the new ones, are listed and healthy.
            PgView[] poolPgs = [.. pgs.Where(view => view.Pg.Pool == pool.Id)];
            if (poolPgs.Length == pool.PgNum && poolPgs.All(IsActiveAndClean))
            {
                commands.Add(CreateRaiseCommand(map, pool));
            }
        }

        return commands.ToImmutable();
    }

    /// <summary>Whether the pool has new PGs that have not migrated yet and are allowed to.</summary>
    internal static bool IsSplitting(Pool pool) =>
        pool.PgpNum < pool.PgNum && !pool.Flags.HasFlag(PoolFlags.NoPgChange);

    private static bool IsActiveAndClean(PgView view) =>
        view.States.HasFlag(PgStates.Active) && view.States.HasFlag(PgStates.Clean);

    private static Command CreateRaiseCommand(OsdMap map, Pool pool)
    {
        PoolSet raise = new()
        {
            Pool = pool.Name,
            Variable = "pgp_num",
            Value = pool.PgNum.ToString(CultureInfo.InvariantCulture),
        };
        Command command = new() { PoolSet = raise };
        command.Expect(ResourceKind.Pool, pool.Name, map);
        return command;
    }
}
