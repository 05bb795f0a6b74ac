using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for pools that have less redundancy than they could have.</summary>
/// <remarks>
/// <c>cairn pool widen</c> is tried on a draft first. If it would be refused, the remedies remove the obstacle instead,
/// and health offers the command afterward.
/// </remarks>
internal sealed class WideningRemedies(HealthInput input, SpaceRemedies space, RefusalRemedies refusals)
{
    /// <summary>
    /// A trial maps every PG several times, under the lock of the statistics. A cluster with more PGs is offered the
    /// command without one, and gets the other remedies if it is refused.
    /// </summary>
    private const int MaxPgsForTrial = 4096;

    public IEnumerable<Remedy> ForSingleReplica(string name)
    {
        OsdMap map = input.Map;
        Pool pool = map.FindPool(name)!;
        if (RedundancyPolicy.FindWider(map, pool) is not null)
        {
            return ForWeakPools([name]);
        }

        // The pool was created with one replica only because the cluster had no second disk.
        if (RedundancyPolicy.GetDesiredSize(pool) > 1)
        {
            return [SpaceRemedies.AddDisk(), SpaceRemedies.AddHost()];
        }

        int desiredSize = Math.Max(input.DefaultPoolSize, 2);
        Pool changed = PoolOptions.DesiredSize.SetValue(pool, (ulong)desiredSize);
        OsdMap changedMap = map with { Pools = map.Pools.SetItem(pool.Id, changed) };
        bool wouldBeRefused = ForObstacles(changedMap, [name]).Length > 0;

        RemedyStep setDesiredSize = Run("pool set", name, "desired_size", $"{desiredSize}");
        RemedyStep widen = wouldBeRefused
            ? Manually("Follow the remedies of POOL_WEAK_REDUNDANCY")
            : Run("pool widen", name);
        return [Safe($"Replicate {name}", setDesiredSize, widen)];
    }

    /// <summary>Returns the one command that widens all of the pools, or what has to be done before it.</summary>
    public IEnumerable<Remedy> ForWeakPools(string[] names)
    {
        // A pool must not come to depend on a host that may never return.
        if (HasHostThatIsDown())
        {
            return
            [
                Safe("Restore or remove the hosts that are down first", Manually("Follow the remedies of OSD_DOWN")),
            ];
        }

        Remedy[] obstacles = ForObstacles(input.Map, names);
        if (obstacles.Length > 0)
        {
            return obstacles;
        }

        // On two hosts, a pool that had three replicas on different disks keeps only two.
        Pool[] pools = [.. names.Select(name => input.Map.FindPool(name)!)];
        bool dropsReplicas = pools.Any(pool => RedundancyPolicy.FindWider(input.Map, pool)?.Size < pool.Size);

        RemedyStep widen = Run("pool widen", [.. names]);
        string title = names.Length == 1 ? $"Widen {names[0]}" : $"Widen {names.Length} pools";
        if (dropsReplicas)
        {
            return
            [
                SpaceRemedies.AddHost(),
                Risky(
                    RemedyRisk.ReducesRedundancy,
                    $"{title}, with one replica on each host and a lower min_size",
                    widen
                ),
            ];
        }

        return [Safe(title, widen)];
    }

    /// <summary>Returns the remedies for whatever prevents the widening of pools, or none if nothing does.</summary>
    private Remedy[] ForObstacles(OsdMap map, string[] names)
    {
        if (input.Pgs.Count > MaxPgsForTrial)
        {
            return [];
        }

        MonitorState state = input.State with { Map = map };
        Command command = new() { PoolWiden = new() { Pools = { names } } };
        Draft draft = new(state, map, new Limits { PgsPerOsdMax = input.MaxPgsPerOsd }, state.ActiveFeatureLevel);
        ChangeResult result = PoolWidenHandler.Widen(draft, command.PoolWiden);
        if (result.Code == ErrorCode.PoolProtected)
        {
            return [.. ForEach(names.Where(name => HasProtectedSize(map, name)), static name => [Unprotect(name)])];
        }

        if (result.Status != CommandStatus.Ok)
        {
            return [.. refusals.For(command, ErrorCode.PlacementImpossible)];
        }

        ClusterObservation seen = new(input.Pgs, [.. input.Stats.Osds], Monitors: []);
        if (new CommandEffectChecker(state, draft.Map).Check(seen) is null)
        {
            return [];
        }

        // Room comes first, because a lower weight of the largest host is refused too if the others cannot hold its data.
        ReduceWeights(draft, names);
        OsdId[] overfull = [.. CapacityChecker.FindOverfullReceivers(draft.Map, seen)];
        if (overfull.Length > 0)
        {
            return [.. space.AddRoomFor(overfull)];
        }

        return [.. refusals.For(command, ErrorCode.PlacementImpossible)];
    }

    private static void ReduceWeights(Draft draft, string[] pools)
    {
        foreach (string name in pools)
        {
            Dictionary<OsdId, double> weights = WeightRemedies.FindReducedWeights(draft.Map, draft.Map.FindPool(name)!);
            foreach ((OsdId osd, double weight) in weights)
            {
                CrushReweight reweight = new() { Item = $"{osd}", Weight = weight };
                CommandDispatcher.ApplyAsTrial(draft, new Command { CrushReweight = reweight });
            }
        }
    }

    private static bool HasProtectedSize(OsdMap map, string name)
    {
        Pool pool = map.FindPool(name)!;
        PoolPlacement? wider = RedundancyPolicy.FindWider(map, pool);
        return pool.Flags.HasFlag(PoolFlags.NoSizeChange) && wider is not null && wider.Size != pool.Size;
    }

    private static Remedy Unprotect(string name) =>
        Safe($"Allow the size of {name} to change", Run("pool set", name, "nosizechange", "false"));

    /// <summary>Whether a host has OSDs that are in, but none of them is up.</summary>
    private bool HasHostThatIsDown()
    {
        OsdMap map = input.Map;
        IEnumerable<OsdId> osds = Enumerable.Range(0, map.Osds.Length).Select(static id => new OsdId(id));
        OsdId[] inService = [.. osds.Where(osd => map.GetOsd(osd)?.In == true)];
        IEnumerable<string> runningHosts = OsdHostResolver.GetCrushHosts(map, inService.Where(map.IsUp));
        return OsdHostResolver.GetCrushHosts(map, inService).Except(runningHosts).Any();
    }
}
