using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>Encodes and decodes schedules. An incremental has each changed schedule in full, and each ended one without rules.</summary>
public static class ScheduleCodec
{
    public static Wire.SnapshotSchedule ToWire(SnapshotSchedule schedule)
    {
        var wire = new Wire.SnapshotSchedule { Pool = schedule.Id.Pool, Name = schedule.Id.Name, LastUnixMs = schedule.LastUnixMs };
        wire.Rules.AddRange(schedule.Rules.Select(ToWire));
        ulong before = 0;
        foreach (ulong made in schedule.Made)
        {
            wire.Made.Add(made - before);
            before = made;
        }

        return wire;
    }

    public static IEnumerable<Wire.SnapshotSchedule> Diff(
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> old, ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> now) =>
        now.Where(s => !ReferenceEquals(old.GetValueOrDefault(s.Key), s.Value)).Select(static s => ToWire(s.Value))
            .Concat(old.Keys.Where(id => !now.ContainsKey(id))
                .Select(static id => new Wire.SnapshotSchedule { Pool = id.Pool, Name = id.Name }));

    public static ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> Apply(
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> old, IReadOnlyCollection<Wire.SnapshotSchedule> changes)
    {
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> now = old;
        foreach (Wire.SnapshotSchedule change in changes)
        {
            var id = new NamespaceId(change.Pool, change.Name);
            now = change.Rules.Count == 0 ? now.Remove(id) : now.SetItem(id, FromWire(id, change));
        }

        return now;
    }

    public static Wire.KeepRule ToWire(KeepRule rule) =>
        new() { EverySeconds = rule.EverySeconds, EveryMonths = rule.EveryMonths, Count = rule.Count };

    public static KeepRule FromWire(Wire.KeepRule rule) => new(rule.EverySeconds, rule.EveryMonths, rule.Count);

    private static SnapshotSchedule FromWire(NamespaceId id, Wire.SnapshotSchedule wire)
    {
        ulong made = 0;
        return new SnapshotSchedule(id, [.. wire.Rules.Select(FromWire)])
        {
            Made = [.. wire.Made.Select(m => made += m)],
            LastUnixMs = wire.LastUnixMs,
        };
    }
}
