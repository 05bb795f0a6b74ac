using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Marks OSDs down until no two up OSDs are separated by a broken link. A single broken link yields too few reporters
/// for <see cref="OsdFailureDetector"/>, but blocks every PG that has an OSD at each end.
/// </summary>
/// <remarks>
/// A link is broken if an OSD keeps reporting a peer that is known to be running, because its statistics still arrive.
/// Either end could be marked down. The one with the most conflicts is chosen, which tends to keep the most hosts up.
/// </remarks>
internal sealed class BrokenLinkDetector
{
    /// <summary>Bounds the time of one evaluation. The next one continues with the links that remain.</summary>
    private const int MaxMarkDowns = 16;

    /// <summary>A witness that already keeps OSDs down on this many hosts is more suspect than any newcomer.</summary>
    private const int SuspectHeldHosts = 2;

    private readonly SortedDictionary<(OsdId Reporter, OsdId Target), Observation> _observations = [];

    /// <param name="FirstReportMs">When the leader first saw the failure report.</param>
    /// <param name="TargetAliveMs">When statistics from the target first arrived after that, or null.</param>
    private readonly record struct Observation(long FirstReportMs, long? TargetAliveMs);

    public void Clear() => _observations.Clear();

    /// <summary>Follows the current failure reports, and forgets those that have ended.</summary>
    public void Observe(IReadOnlyList<ReportedLink> reports, ClusterStats stats)
    {
        var current = reports.Select(static report => (report.Reporter, report.Target)).ToHashSet();
        foreach ((OsdId, OsdId) ended in _observations.Keys.Except(current).ToArray())
        {
            _observations.Remove(ended);
        }

        foreach ((OsdId reporter, OsdId target, long reportedAtMs) in reports)
        {
            if (!_observations.TryGetValue((reporter, target), out Observation observation))
            {
                observation = new Observation(reportedAtMs, TargetAliveMs: null);
            }

            long? statsAtMs = stats.GetLastReportMs(target);
            if (observation.TargetAliveMs is null && statsAtMs > observation.FirstReportMs)
            {
                observation = observation with { TargetAliveMs = statsAtMs };
            }

            _observations[(reporter, target)] = observation;
        }
    }

    /// <summary>Returns the OSDs to mark down. One end of each broken link may stay up, so never all of them.</summary>
    /// <param name="reports">The reports that were last passed to <see cref="Observe"/>.</param>
    public ImmutableArray<OsdMarkDown> Evaluate(
        OsdMap map,
        IReadOnlyList<ReportedLink> reports,
        LivenessOptions options
    )
    {
        List<ReportedLink> broken = [.. reports.Where(report => IsBroken(report, options))];
        if (broken.Count == 0 || map.Flags.HasFlag(OsdMapFlags.NoDown))
        {
            return [];
        }

        // The links of one fault qualify a few seconds apart, so the choice considers all reports.
        Dictionary<OsdId, HashSet<OsdId>> conflicts = GetConflicts(map, reports);
        var changes = ImmutableArray.CreateBuilder<OsdMarkDown>();
        while (broken.Count > 0 && changes.Count < MaxMarkDowns)
        {
            OsdId loser = ChooseLoser(map, broken, conflicts);
            HashSet<OsdId> peers = conflicts[loser];
            changes.Add(CreateMarkDown(map, loser, [.. peers.Where(map.IsUp)]));

            broken.RemoveAll(link => link.Reporter == loser || link.Target == loser);
            foreach (OsdId peer in peers)
            {
                conflicts.GetValueOrDefault(peer)?.Remove(loser);
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>
    /// Whether a report was still repeated some time after its target had been seen running. A target that was merely
    /// paused answers heartbeats as soon as it sends statistics again.
    /// </summary>
    private bool IsBroken(ReportedLink report, LivenessOptions options)
    {
        long? targetAliveMs = _observations[(report.Reporter, report.Target)].TargetAliveMs;
        return targetAliveMs is not null && report.AtMs - targetAliveMs.Value >= options.BrokenLinkDelayMs;
    }

    /// <summary>Returns the OSDs that each reported or reporting OSD cannot reach.</summary>
    private static Dictionary<OsdId, HashSet<OsdId>> GetConflicts(OsdMap map, IReadOnlyList<ReportedLink> reports)
    {
        Dictionary<OsdId, HashSet<OsdId>> conflicts = [];
        foreach (ReportedLink report in reports)
        {
            AddConflict(conflicts, report.Reporter, report.Target);
            AddConflict(conflicts, report.Target, report.Reporter);
        }

        // The OSDs that a witness keeps down count as its conflicts. An OSD whose links fail one after another could
        // otherwise have all of its peers marked down, and so could a stolen key.
        ILookup<OsdId, OsdId> heldByWitness = ListHolds(map).ToLookup(static h => h.Witness, static h => h.Held);
        foreach ((OsdId osd, HashSet<OsdId> peers) in conflicts)
        {
            peers.UnionWith(SelectHoldsToCount(map, [.. heldByWitness[osd]], peers));
        }

        return conflicts;
    }

    /// <summary>
    /// Lists each hold with each of its witnesses. An unconfirmed hold with several witnesses is left out, because it
    /// usually stems from a crash.
    /// </summary>
    private static IEnumerable<(OsdId Witness, OsdId Held)> ListHolds(OsdMap map)
    {
        for (int id = 0; id < map.Osds.Length; id++)
        {
            OsdHold? hold = map.Osds[id]?.Hold;
            if (hold is null || (!hold.IsConfirmed && hold.Witnesses.Length > 1))
            {
                continue;
            }

            foreach (OsdId witness in hold.Witnesses)
            {
                yield return (witness, new OsdId(id));
            }
        }
    }

    /// <summary>
    /// Chooses the held OSDs that count against their witness. Unless it is suspect, holds from before the latest boot
    /// of its opponents do not, so that a newcomer does not displace it. Three OSDs that cannot reach each other would
    /// otherwise take turns.
    /// </summary>
    private static OsdId[] SelectHoldsToCount(OsdMap map, OsdId[] held, HashSet<OsdId> opponents)
    {
        int heldHosts = held.DistinctBy(map.GetHostId).Count();
        if (heldHosts >= SuspectHeldHosts)
        {
            return held;
        }

        uint latestBoot = opponents.Max(opponent => map.GetOsd(opponent)!.UpFrom.Value);
        return Array.FindAll(held, osd => map.GetOsd(osd)!.DownAt.Value > latestBoot);
    }

    private static void AddConflict(Dictionary<OsdId, HashSet<OsdId>> conflicts, OsdId osd, OsdId peer)
    {
        conflicts.TryAdd(osd, []);
        conflicts[osd].Add(peer);
    }

    /// <summary>Chooses an end of a broken link. Among equals, the OSD that has been up longer stays up.</summary>
    private static OsdId ChooseLoser(OsdMap map, List<ReportedLink> broken, Dictionary<OsdId, HashSet<OsdId>> conflicts)
    {
        return broken
            .SelectMany(static link => new[] { link.Reporter, link.Target })
            .Distinct()
            .OrderByDescending(osd => conflicts[osd].DistinctBy(map.GetHostId).Count())
            .ThenByDescending(osd => conflicts[osd].Count)
            .ThenByDescending(osd => map.GetOsd(osd)!.UpFrom.Value)
            .ThenByDescending(static osd => osd.Value)
            .First();
    }

    private static OsdMarkDown CreateMarkDown(OsdMap map, OsdId osd, OsdId[] unreachable)
    {
        string peers = string.Join(", ", HoldPolicy.SelectWitnesses(map, unreachable));
        string reason = $"no heartbeats between it and {peers}, although they are running";
        return OsdFailureDetector.CreateMarkDown(map, osd, DownCause.Unresponsive, reason, unreachable);
    }
}
