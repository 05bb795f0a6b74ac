using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Monitor.State.Rescue;

/// <summary>
/// Decides which maps a monitor recovery believes. The thief of an OSD's key can offer any maps, but cannot change those
/// of the other sources. A map is therefore adopted only if every source has it, byte for byte, or if the saved state or a
/// trusted source has it. The content of a map plays no part in this, so no field can be overlooked.
/// </summary>
/// <param name="saved">The state from a backup or a surviving monitor, or <see cref="MonitorState.Empty"/>.</param>
public sealed class RecoveredMapChecker(MonitorState saved, MapWitnessList witnesses)
{
    private const string SavedState = "the saved state";
    private const int MaxListedNames = 10;

    /// <summary>Returns a line for each OSD that has answered with a key that any source has revoked.</summary>
    public List<string> FindRevokedKeys()
    {
        MapWitness[] all = witnesses.All;
        MapWitness[] sources = saved.Map is null ? all : [CreateSavedWitness(), .. all];

        // Thousands of OSDs usually share one map.
        IEqualityComparer<OsdMap> sameInstance = ReferenceEqualityComparer.Instance;
        ILookup<OsdMap, MapWitness> sourcesByMap = sources.ToLookup(static source => source.Map, sameInstance);

        List<string> lines = [];
        foreach (MapWitness witness in all)
        {
            MapWitness[] revokers =
            [
                .. sourcesByMap.Where(group => witness.IsRevokedBy(group.Key)).SelectMany(static group => group),
            ];
            if (revokers.Length > 0)
            {
                lines.Add(
                    $"{witness.Name} has answered with a key that is revoked according to {FormatNames(revokers)}"
                );
            }
        }

        return lines;
    }

    /// <summary>Plans the recovery from the saved state and from those of the newest maps that can be believed.</summary>
    /// <param name="trusted">The names of the sources whose maps the administrator believes.</param>
    /// <returns>The plan, or null if neither the saved state nor any source has a map.</returns>
    /// <exception cref="UnconfirmedMapException">The newest map cannot be believed.</exception>
    /// <exception cref="DivergentMapException">The sources disagree about the history.</exception>
    public MonitorRecoveryPlan? CreatePlan(IReadOnlySet<string> trusted)
    {
        if (witnesses.Offers.Count == 0)
        {
            return MonitorRecoveryPlan.Create(saved, osdMaps: null, witnesses.Versions);
        }

        MapOffer best = witnesses.Offers.MaxBy(offer => CountBelievedMaps(offer, trusted))!;
        MonitorRecoveryPlan proposal = PlanFrom(best.Maps);
        if (proposal.OsdMaps is null)
        {
            return proposal;
        }

        int believedCount = CountBelievedMaps(best, trusted);
        if (believedCount == 0)
        {
            throw CreateRefusal(best);
        }

        MonitorRecoveryPlan plan = PlanFrom(best.Maps with { Maps = best.Maps.Maps[^believedCount..] });
        RequireNoHiddenDivergence(plan);
        return plan;
    }

    private static string FormatNames(MapWitness[] sources)
    {
        string names = string.Join(", ", sources.Take(MaxListedNames).Select(static source => source.Name));
        return sources.Length > MaxListedNames ? $"{names} and {sources.Length - MaxListedNames} others" : names;
    }

    private MapWitness CreateSavedWitness() => witnesses.CreateWitness(new RecoveredMaps(SavedState, [saved.Map!]));

    private MonitorRecoveryPlan PlanFrom(RecoveredMaps maps) =>
        MonitorRecoveryPlan.Create(saved, maps, witnesses.Versions)!;

    /// <summary>Counts the maps of an offer that can be believed, from its newest one backward.</summary>
    private int CountBelievedMaps(MapOffer offer, IReadOnlySet<string> trusted)
    {
        int count = ListVoters(offer).Min(offer.Source.CountCommonMaps);
        if (saved.Map is not null)
        {
            count = Math.Max(count, offer.Source.CountCommonMaps(CreateSavedWitness()));
        }

        // If a thief answers under the same name as a trusted OSD, both must have the maps.
        ILookup<string, MapWitness> sourcesByName = witnesses.All.ToLookup(static witness => witness.Name);
        foreach (string name in trusted.Where(sourcesByName.Contains))
        {
            count = Math.Max(count, sourcesByName[name].Min(offer.Source.CountCommonMaps));
        }

        return count;
    }

    /// <summary>
    /// Lists the sources that must all have a map. The saved state is often outdated, so it is one of them only if much
    /// of it would be discarded, or if there may be no honest OSD among the others.
    /// </summary>
    private MapWitness[] ListVoters(MapOffer offer)
    {
        if (saved.Map is null)
        {
            return witnesses.All;
        }

        bool needsSavedState = PlanFrom(offer.Maps).IsDivergent || !HaveMostOsdsResponded(saved.Map);
        return needsSavedState ? [.. witnesses.All, CreateSavedWitness()] : witnesses.All;
    }

    private UnconfirmedMapException CreateRefusal(MapOffer offer)
    {
        MapWitness[] voters = ListVoters(offer);
        MapWitness[] supporters = [.. voters.Where(voter => offer.Source.CountCommonMaps(voter) > 0)];
        MapWitness[] others = [.. voters.Where(voter => offer.Source.CountCommonMaps(voter) == 0)];
        return new UnconfirmedMapException(
            $"the newest map (epoch {offer.Maps.Newest.Epoch}) is known to {FormatNames(supporters)}, "
                + $"but not to {FormatNames(others)}"
        );
    }

    /// <summary>Refuses a plan whose maps are too few to show that the saved state belongs to another history.</summary>
    private void RequireNoHiddenDivergence(MonitorRecoveryPlan plan)
    {
        MapOffer? evidence = witnesses.Offers.FirstOrDefault(offer => PlanFrom(offer.Maps).IsDivergent);
        if (evidence is not null && !plan.IsDivergent)
        {
            throw new UnconfirmedMapException(
                $"{evidence.Source.Name} has earlier maps that other sources lack, "
                    + "and that belong to another history than the saved state"
            );
        }
    }

    private bool HaveMostOsdsResponded(OsdMap map)
    {
        HashSet<string> responded = [.. witnesses.Names];
        int expectedCount = 0;
        int respondedCount = 0;
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is { Destroyed: false })
            {
                expectedCount++;
                respondedCount += responded.Contains($"osd.{id}") ? 1 : 0;
            }
        }

        return 2 * respondedCount > expectedCount;
    }
}
