using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>
/// Encodes and decodes snapshot schedules. An incremental contains each changed schedule in full, and each removed one
/// without rules.
/// </summary>
public static class SnapshotScheduleCodec
{
    public static Wire.SnapshotSchedule ToWire(SnapshotSchedule schedule)
    {
        var wire = new Wire.SnapshotSchedule
        {
            Pool = schedule.Id.Pool,
            Name = schedule.Id.Name,
            LastUnixMs = schedule.LastUnixMs,
        };
        wire.Rules.AddRange(schedule.Rules.Select(ToWire));

        // Each ID is stored as the difference from the previous one.
        ulong previous = 0;
        foreach (ulong snapshotId in schedule.SnapshotIds)
        {
            wire.SnapshotIds.Add(snapshotId - previous);
            previous = snapshotId;
        }

        return wire;
    }

    /// <summary>Returns the new and changed schedules. A removed one is returned with only its pool and name.</summary>
    public static IEnumerable<Wire.SnapshotSchedule> Diff(
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> old,
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> current
    )
    {
        foreach ((NamespaceId id, SnapshotSchedule schedule) in current)
        {
            // Schedules are immutable, so a changed one is a different object.
            bool isNewOrChanged = !ReferenceEquals(old.GetValueOrDefault(id), schedule);
            if (isNewOrChanged)
            {
                yield return ToWire(schedule);
            }
        }

        foreach (NamespaceId id in old.Keys)
        {
            if (!current.ContainsKey(id))
            {
                yield return new Wire.SnapshotSchedule { Pool = id.Pool, Name = id.Name };
            }
        }
    }

    public static ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> Apply(
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> old,
        IReadOnlyCollection<Wire.SnapshotSchedule> changes
    )
    {
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> current = old;
        foreach (Wire.SnapshotSchedule change in changes)
        {
            var id = new NamespaceId(change.Pool, change.Name);
            current = change.Rules.Count == 0 ? current.Remove(id) : current.SetItem(id, FromWire(id, change));
        }

        return current;
    }

    public static Wire.SnapshotRetention ToWire(RetentionRule rule) =>
        new()
        {
            EverySeconds = rule.PeriodSeconds,
            EveryMonths = rule.PeriodMonths,
            Count = rule.Count,
        };

    public static RetentionRule FromWire(Wire.SnapshotRetention rule) =>
        new(rule.EverySeconds, rule.EveryMonths, rule.Count);

    private static SnapshotSchedule FromWire(NamespaceId id, Wire.SnapshotSchedule wire)
    {
        return new SnapshotSchedule(id, [.. wire.Rules.Select(FromWire)])
        {
            SnapshotIds = [.. SnapshotSetCodec.DecodeDeltas(wire.SnapshotIds)],
            LastUnixMs = wire.LastUnixMs,
        };
    }
}
