using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;

namespace Cairn.Monitor.State.Redundancy;

/// <summary>Gives pools the best failure domain and number of replicas that the cluster now allows.</summary>
internal static class PoolWidenHandler
{
    /// <summary>Changes all of the command's pools in one epoch, or none of them.</summary>
    public static ChangeResult Widen(Draft draft, PoolWiden command)
    {
        if (command.Pools.Count == 0)
        {
            return ChangeResult.Invalid("specify at least one pool");
        }

        OsdMap map = draft.Map;
        List<string> results = [];
        foreach (string name in command.Pools.Distinct())
        {
            Pool? pool = map.FindPool(name);
            if (pool is null)
            {
                return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{name}' does not exist");
            }

            PoolPlacement? wider = RedundancyPolicy.FindWider(map, pool);
            if (wider is null)
            {
                results.Add($"pool '{name}' cannot be widened further, and was not changed");
                continue;
            }

            if (wider.Size != pool.Size && pool.Flags.HasFlag(PoolFlags.NoSizeChange))
            {
                string reason = $"cannot change the size of pool '{name}': its nosizechange flag is set";
                return ChangeResult.Refused(ErrorCode.PoolProtected, reason);
            }

            map = map with { Crush = wider.Rule.AddIfMissing(map.Crush) };
            CrushRule rule = wider.Rule.Find(map.Crush)!;
            Pool widened = Resize(pool, wider.Size) with { CrushRule = rule.Id, LastChange = draft.NextEpoch };
            ChangeResult? refusal = command.Force ? null : PoolLimits.CheckNewPool(draft, map, widened, rule);
            if (refusal is not null)
            {
                return refusal;
            }

            map = map with { Pools = map.Pools.SetItem(pool.Id, widened) };
            results.Add($"pool '{name}' is moving to {wider.Describe()}{DescribeMinSize(pool, widened)}");
        }

        draft.Map = map;
        return ChangeResult.Ok(string.Join("; ", results));
    }

    private static string DescribeMinSize(Pool before, Pool after) =>
        after.MinSize < before.MinSize
            ? $", and accepts writes with {after.MinSize} replica(s) while a host is down (min_size)"
            : "";

    /// <summary>
    /// Changes the size. A higher min_size would block I/O until the new replicas exist, so it is left to
    /// <see cref="MinSizePolicy"/>.
    /// </summary>
    private static Pool Resize(Pool pool, int size)
    {
        if (size == pool.Size)
        {
            return pool;
        }

        bool hasDefaultMinSize = pool.MinSize == PoolLimits.GetDefaultMinSize(pool.Size);
        int highestMinSize = hasDefaultMinSize ? PoolLimits.GetDefaultMinSize(size) : size;
        Pool resized = pool with { Size = size, MinSize = Math.Min(pool.MinSize, highestMinSize) };

        int desiredSize = RedundancyPolicy.GetDesiredSize(pool);
        bool isFinished = size == desiredSize && resized.MinSize >= PoolLimits.GetDefaultMinSize(size);
        return PoolOptions.DesiredSize.SetValue(resized, isFinished ? 0 : (ulong)desiredSize);
    }
}
