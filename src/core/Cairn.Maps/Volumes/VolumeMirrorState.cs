using System.Collections.Immutable;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps.Volumes;

public sealed partial class VolumeMirrorState
{
    public ImmutableArray<RetentionRule> GetRules() => [.. Retention.Select(SnapshotScheduleCodec.FromWire)];

    public void SetRules(IReadOnlyCollection<RetentionRule> rules)
    {
        Retention.Clear();
        Retention.AddRange(rules.Select(static rule => SnapshotScheduleCodec.ToWire(rule)));
    }

    /// <summary>
    /// Returns rules that retain everything that the stored or the added ones do. Each period gets its highest count.
    /// </summary>
    public ImmutableArray<RetentionRule> ExtendRules(IEnumerable<RetentionRule> added)
    {
        var byPeriod = GetRules().Concat(added).GroupBy(static rule => (rule.PeriodSeconds, rule.PeriodMonths));
        return [.. byPeriod.Select(static rules => rules.MaxBy(static rule => rule.Count))];
    }

    /// <summary>
    /// Returns the mirror IDs of the members of this copy's group, or none. A volume that was last sent alone stays a
    /// member for as long as another member names it.
    /// </summary>
    /// <param name="others">The states of the other copies in this cluster.</param>
    public IReadOnlyList<string> FindGroup(IEnumerable<VolumeMirrorState> others)
    {
        if (Group.Count > 0)
        {
            return Group;
        }

        VolumeMirrorState? member = others.FirstOrDefault(other => other.Group.Contains(Id));
        return member is null ? [] : member.Group;
    }

    /// <summary>Returns the newest snapshot that all members of a group have, or null.</summary>
    /// <param name="members">The names of each member's mirror snapshots, oldest first.</param>
    public static string? FindCommonSnapshot(IReadOnlyList<string[]> members)
    {
        if (members.Count == 0)
        {
            return null;
        }

        HashSet<string> common = [.. members[0]];
        foreach (string[] names in members)
        {
            common.IntersectWith(names);
        }

        return members[0].LastOrDefault(common.Contains);
    }
}
