using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Redundancy;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// The defaults for settings that a pool creation command omits. The leader fills them in before proposing, because
/// monitors may be configured differently.
/// </summary>
/// <param name="MinSize">The default min_size, or 0 for size - size / 2.</param>
/// <param name="Autoscale">Whether the autoscaler manages pools that are created without a PG count.</param>
public sealed record PoolDefaults(int Size, int MinSize, uint PgNum, bool Autoscale = true)
{
    /// <summary>Returns a copy of the command with the defaults, or the command itself if it creates no pool.</summary>
    public Command ApplyTo(Command command, OsdMap map)
    {
        if (command.PoolCreate is null)
        {
            return command;
        }

        Command filled = command.Clone();
        PoolCreate pool = filled.PoolCreate;
        bool usesDefaultSize = pool.Size == 0;
        if (usesDefaultSize)
        {
            pool.Size = Size;
        }

        FitToCluster(pool, map, usesDefaultSize);

        // A pool without an explicit PG count is left to the autoscaler, if that is the default.
        if (pool.PgNum == 0)
        {
            pool.PgNum = PgNum;
            pool.Autoscale |= Autoscale;
        }

        // The default min_size applies only to the default size. For any other size it is left at 0, which means
        // size - size / 2.
        if (pool.MinSize <= 0)
        {
            pool.MinSize = usesDefaultSize && pool.Size == Size ? MinSize : 0;
        }

        return filled;
    }

    /// <summary>
    /// Narrows the failure domain and the size if the cluster is too small for the defaults. What the sender has
    /// specified is never changed, and a forced command is meant for OSDs that do not exist yet.
    /// </summary>
    private static void FitToCluster(PoolCreate pool, OsdMap map, bool usesDefaultSize)
    {
        bool hasOwnPlacement = pool.CrushRule.Length > 0 || pool.FailureDomain.Length > 0;
        CrushRule? defaultRule = PoolCreateHandler.FindRule(map, name: "");
        if (hasOwnPlacement || pool.Force || defaultRule is null)
        {
            return;
        }

        SimpleRule? rule = SimpleRule.Parse(map.Crush, defaultRule);
        if (rule is null)
        {
            return;
        }

        PoolPlacement best = RedundancyPolicy.FitNewPool(map, new PoolPlacement(rule, pool.Size));
        if (best.Rule != rule)
        {
            pool.FailureDomain = best.Rule.FailureDomain;
        }

        if (usesDefaultSize && best.Size < pool.Size && best.Size >= pool.MinSize)
        {
            pool.DesiredSize = (uint)pool.Size;
            pool.Size = best.Size;
        }
    }
}
