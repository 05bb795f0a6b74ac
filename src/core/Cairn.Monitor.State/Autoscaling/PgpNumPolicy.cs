using System.Collections.Immutable;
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
    /// <param name="getPgs">Lists the PGs. That is expensive, so it is only called while a pool is splitting.</param>
    /// <returns>The commands to propose. They have no IDs yet.</returns>
    public static ImmutableArray<PoolSet> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        const PgStates Settled = PgStates.Active | PgStates.Clean;
        IReadOnlyList<PgView>? pgs = null;
        var raised = ImmutableArray.CreateBuilder<PoolSet>();
        foreach (Pool pool in map.Pools.Values)
        {
            if (pool.PgpNum >= pool.PgNum || pool.Flags.HasFlag(PoolFlags.NoPgChange))
            {
                continue;
            }

            pgs ??= getPgs();
            PgView[] own = [.. pgs.Where(v => v.Pg.Pool == pool.Id)];
            if (own.Length == pool.PgNum && own.All(static v => (v.States & Settled) == Settled))
            {
                raised.Add(
                    new PoolSet
                    {
                        Pool = pool.Name,
                        ExpectedId = pool.Id,
                        Variable = "pgp_num",
                        Value = pool.PgNum.ToString(System.Globalization.CultureInfo.InvariantCulture),
                    }
                );
            }
        }

        return raised.ToImmutable();
    }
}
