using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Stats;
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
        PgView[] complete =
        [
            .. input.Pgs.Where(view => view.Pg.Pool == pool.Id && FaultTolerance.IsComplete(view.Mapping.Up, pool)),
        ];

        // A pg_upmap entry overrides the rule, so another rule would not move its PG.
        int neededSurvivors = Math.Min(pool.MinSize, pool.Size - 1);
        PgView[] overridden = Array.FindAll(complete, view =>
            input.Map.PgUpmap.ContainsKey(view.Pg) && tolerance.CountSurvivors(view.Mapping.Up) < neededSurvivors
        );
        if (overridden.Length > 0)
        {
            return ForEach(overridden, static view => [RemoveUpmap(view.Pg)]);
        }

        int survivors = complete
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
            remedies.Add(ChangeRule(pool, rule, tolerance.DomainType));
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
        Remedy[] obstacles = [.. pgs.ForBlockedRecovery()];
        if (obstacles.Length > 0)
        {
            return obstacles;
        }

        RemedyStep wait = WaitFor(WaitEvent.Recovery, "The number of misplaced objects should be decreasing");
        return [Safe("Wait until the data has moved", wait)];
    }

    /// <summary>Only other programs can set such an entry, so the command line has no command to remove it.</summary>
    private static Remedy RemoveUpmap(PgId pg) =>
        Safe(
            $"Remove the pg_upmap entry of PG {pg}",
            Manually("Send the monitors an UpmapRemove command for it, with the program that set the entry")
        );

    private Remedy ChangeRule(Pool pool, CrushRule rule, string domainType)
    {
        RemedyArgument[] rootAndClass = GetRootAndClass(rule);
        RemedyArgument[] arguments = [Placeholder("RULE"), rootAndClass[0], domainType, .. rootAndClass[1..]];
        RemedyStep create =
            pool.Type == PoolType.Erasure
                ? Run("osd crush rule create-erasure", arguments)
                : Run("osd crush rule create-replicated", arguments);
        string title = $"Place each copy of {pool.Name} in a different {domainType}";
        return Safe(title, create, Set(pool, "crush_rule", Placeholder("RULE"))).If(HasDomains(pool.Size, domainType));
    }

    /// <summary>Returns the root of a rule, followed by its device class if it has one.</summary>
    private RemedyArgument[] GetRootAndClass(CrushRule rule)
    {
        IEnumerable<CrushStep> takes = rule.Steps.Where(static step => step.Op == CrushOp.Take);
        int[] roots = [.. takes.Select(static step => step.Arg1).Distinct()];
        if (roots.Length != 1)
        {
            return [Placeholder("ROOT")];
        }

        // A rule with a device class takes a shadow bucket, which has a name such as "default~ssd".
        return [.. input.Map.Crush.Tree.GetName(roots[0]).Split('~')];
    }

    private static RemedyStep Set(Pool pool, string setting, RemedyArgument value) =>
        Run("pool set", pool.Name, setting, value);

    private static string HasDomains(int count, string domainType) =>
        $"the cluster has {count} {domainType}s, or you can add them";
}
