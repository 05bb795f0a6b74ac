using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for a pool that would not survive the loss of one failure domain.</summary>
internal sealed class FaultToleranceRemedies(HealthInput input, PgRemedies pgs)
{
    public IEnumerable<Remedy> For(string poolName)
    {
        Pool pool = input.Map.FindPool(poolName)!;
        CrushRule rule = input.Map.Crush.Rules[pool.CrushRule];
        FaultTolerance tolerance = new(input.Map.Crush, rule);

        // The up sets show where the PGs will be when their data has moved.
        int survivors = input
            .Pgs.Where(view => view.Pg.Pool == pool.Id && FaultTolerance.IsComplete(view.Mapping.Up, pool))
            .Select(view => tolerance.CountSurvivors(view.Mapping.Up))
            .DefaultIfEmpty(pool.Size - 1)
            .Min();
        if (survivors >= pool.MinSize)
        {
            return WaitForBackfill();
        }

        List<Remedy> remedies = [];
        if (survivors < pool.Size - 1)
        {
            remedies.Add(ChangeRule(pool, tolerance.DomainType));
        }
        else if (pool.Type == PoolType.Replicated)
        {
            Remedy addReplica = Safe($"Add a replica to {pool.Name}", Set(pool, "size", $"{pool.Size + 1}"));
            remedies.Add(addReplica.If(HasDomains(pool.Size + 1, tolerance.DomainType)));
        }

        if (survivors >= Math.Max(1, pool.DataShards))
        {
            string title = $"Let {pool.Name} accept writes with fewer copies";
            remedies.Add(Risky(RemedyRisk.ReducesRedundancy, title, Set(pool, "min_size", $"{survivors}")));
        }

        return remedies;
    }

    private Remedy[] WaitForBackfill()
    {
        Remedy[] obstacles = [.. pgs.ForBlockedOperation()];
        if (obstacles.Length > 0)
        {
            return obstacles;
        }

        RemedyStep wait = WaitFor(WaitEvent.Recovery, "The number of misplaced objects should be decreasing");
        return [Safe("Wait until the data has moved", wait)];
    }

    private static Remedy ChangeRule(Pool pool, string domainType)
    {
        RemedyArgument[] arguments = [Placeholder("RULE"), Placeholder("ROOT"), domainType];
        RemedyStep create =
            pool.Type == PoolType.Erasure
                ? Run("osd crush rule create-erasure", arguments)
                : Run("osd crush rule create-replicated", arguments);
        string title = $"Place each copy of {pool.Name} in a different {domainType}";
        return Safe(title, create, Set(pool, "crush_rule", Placeholder("RULE"))).If(HasDomains(pool.Size, domainType));
    }

    private static RemedyStep Set(Pool pool, string setting, RemedyArgument value) =>
        Run("pool set", pool.Name, setting, value);

    private static string HasDomains(int count, string domainType) =>
        $"the cluster has {count} {domainType}s, or you can add them";
}
