using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Monitor.State.Rescue;

/// <summary>
/// Decides whether a monitor recovery can believe the map of an OSD. The thief of an OSD's key can offer any map, but
/// cannot change those of the other OSDs. The map is therefore believed only if all sources agree on rights and keys.
/// One honest and current source then reveals a forgery, however many keys the thief has.
/// </summary>
/// <param name="saved">The map of the saved state, or null if there is none.</param>
/// <param name="witnesses">All OSDs that were reached, and all files with their maps.</param>
/// <param name="sha256">See <see cref="AccessSummary"/>.</param>
public sealed class RecoveredAccessChecker(
    OsdMap? saved,
    IReadOnlyList<MapWitness> witnesses,
    Func<byte[], byte[]> sha256
)
{
    private const string SavedState = "the saved state";

    /// <summary>Returns a line for each OSD that has answered with a key that any source has revoked.</summary>
    public List<string> FindRevokedKeys()
    {
        List<SourceGroup> groups = GroupSources(includesSavedState: saved is not null);
        List<string> lines = [];
        foreach (MapWitness witness in witnesses)
        {
            string[] revokers =
            [
                .. groups.Where(group => witness.IsRevokedBy(group.Map)).Select(static group => group.Names),
            ];
            if (revokers.Length > 0)
            {
                lines.Add(
                    $"{witness.Name} has answered with a key that is revoked according to {string.Join(", ", revokers)}"
                );
            }
        }

        return lines;
    }

    /// <summary>Describes how the sources differ from the offered map in rights, keys and counters.</summary>
    /// <param name="confirmedDigest">The result of <see cref="GetDigestToConfirm"/> that the administrator has passed, or null.</param>
    /// <returns>The lines to show to the administrator, or none if the recovery can proceed.</returns>
    public List<string> FindUnconfirmedDifferences(OsdMap offered, string? confirmedDigest)
    {
        if (GetDigestToConfirm(offered) == confirmedDigest)
        {
            return [];
        }

        AccessSummary offeredAccess = new(offered, sha256);

        // The saved state is often outdated, so it counts only if there may be no honest and current OSD among the witnesses.
        bool needsSavedState = saved is not null && !AreMostOsdsCurrent(saved);
        List<string> agreeing = [];
        List<string> lines = [];
        foreach (SourceGroup group in GroupSources(needsSavedState))
        {
            List<string> differences = DescribeDifferences(group.Map, offered, offeredAccess);
            if (differences.Count == 0)
            {
                agreeing.Add(group.Names);
                continue;
            }

            lines.Add($"compared with {group.Names} (epoch {group.Map.Epoch}), the newest map (epoch {offered.Epoch})");
            lines.AddRange(differences);
        }

        if (lines.Count > 0)
        {
            lines.Add($"the newest map agrees with {string.Join(", ", agreeing)}");
        }

        return lines;
    }

    /// <summary>Identifies everything about a map that is compared, so that an OSD cannot change it after the review.</summary>
    public string GetDigestToConfirm(OsdMap offered)
    {
        string counters = string.Join('-', MapCounter.All.Select(counter => counter.Read(offered)));
        return $"{counters}-{new AccessSummary(offered, sha256).Digest}";
    }

    private List<string> DescribeDifferences(OsdMap known, OsdMap offered, AccessSummary offeredAccess)
    {
        AccessSummary knownAccess = new(known, sha256);
        List<string> lines = [];
        lines.AddRange(knownAccess.Lines.Except(offeredAccess.Lines).Select(static line => $"  lacks {line}"));
        lines.AddRange(offeredAccess.Lines.Except(knownAccess.Lines).Select(static line => $"  adds {line}"));

        foreach (MapCounter counter in MapCounter.All)
        {
            if (counter.DescribeImplausibleValue(known, offered) is { } description)
            {
                lines.Add($"  {description}");
            }
        }

        return lines;
    }

    private List<SourceGroup> GroupSources(bool includesSavedState)
    {
        List<SourceGroup> groups = [];
        if (includesSavedState)
        {
            groups.Add(new SourceGroup(SavedState, saved!));
        }

        IEqualityComparer<OsdMap> sameInstance = ReferenceEqualityComparer.Instance;
        foreach (IGrouping<OsdMap, MapWitness> group in witnesses.GroupBy(static witness => witness.Map, sameInstance))
        {
            string names = string.Join(", ", group.Select(static witness => witness.Name));
            groups.Add(new SourceGroup(names, group.Key));
        }

        return groups;
    }

    /// <summary>Whether most OSDs of a map have responded with that map's epoch or a later one.</summary>
    private bool AreMostOsdsCurrent(OsdMap map)
    {
        IEnumerable<MapWitness> current = witnesses.Where(witness => witness.Map.Epoch >= map.Epoch);
        HashSet<string> responded = [.. current.Select(static witness => witness.Name)];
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

    /// <summary>The sources that have the same map.</summary>
    private sealed record SourceGroup(string Names, OsdMap Map);
}
