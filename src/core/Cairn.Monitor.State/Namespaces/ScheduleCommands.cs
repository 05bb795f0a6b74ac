using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Handles snapshot schedules, which make and remove snapshots without any client running.</summary>
/// <remarks>
/// The leader sees by its wall clock that something is due, and proposes only that. This type decides what to make and remove, by the
/// entry's timestamp. So it does no harm if two leaders propose it.
/// </remarks>
internal static class ScheduleCommands
{
    private const int RulesMax = 16;

    public static ChangeResult Set(Draft draft, SnapshotScheduleSet command)
    {
        if (command.Namespace is not { } name || command.Rules.Count > RulesMax)
        {
            return ChangeResult.Invalid($"name the namespace, and at most {RulesMax} rules");
        }

        var id = new NamespaceId(name.Pool, name.Namespace);
        string label = NamespaceChecks.Describe(draft.Map, id);
        if (command.Rules.Count == 0)
        {
            draft.Map = draft.Map with { SnapshotSchedules = draft.Map.SnapshotSchedules.Remove(id) };
            return ChangeResult.Ok($"{label} has no schedule: the snapshots that there are stay");
        }

        if (NamespaceChecks.ObjectionToSnapshots(draft, id) is { } why)
        {
            return why;
        }

        ImmutableArray<KeepRule> rules = [.. command.Rules.Select(ScheduleCodec.FromWire)];
        if (rules.Select(static r => r.Fault).FirstOrDefault(static f => f is not null) is { } fault)
        {
            return ChangeResult.Invalid(fault);
        }

        SnapshotSchedule schedule = draft.Map.SnapshotSchedules.GetValueOrDefault(id) is { } before
            ? before with { Rules = rules }
            : new SnapshotSchedule(id, rules);
        SetSchedule(draft, schedule);
        return ChangeResult.Ok($"snapshots of {label} are kept: {string.Join(' ', rules)}");
    }

    /// <summary>Takes a snapshot away from its schedule, so that it stays until it is removed by hand.</summary>
    public static ChangeResult Adopt(Draft draft, SnapshotAdopt command)
    {
        if (command.Namespace is not { } name)
        {
            return ChangeResult.Invalid("name the namespace");
        }

        var id = new NamespaceId(name.Pool, name.Namespace);
        string label = NamespaceChecks.Describe(draft.Map, id);
        if (!draft.Map.SnapshotsOf(id.Pool, id.Name).Contains(command.Snapshot))
        {
            return ChangeResult.NotFound(ErrorCode.SnapshotNotFound, $"{label} has no snapshot {command.Snapshot}");
        }

        if (draft.Map.SnapshotSchedules.GetValueOrDefault(id) is { } schedule && schedule.Made.Contains(command.Snapshot))
        {
            SetSchedule(draft, schedule with { Made = schedule.Made.Remove(command.Snapshot) });
        }

        return ChangeResult.Ok($"snapshot {command.Snapshot} of {label} stays until it is removed by hand");
    }

    /// <summary>Creates the snapshots that are due, all at one instant, and then removes those that no rule keeps.</summary>
    public static ChangeResult KeepUp(Draft draft)
    {
        SnapshotSchedule[] due =
        [
            .. ScheduleJudge.FindDue(draft.Map, draft.StampUnixMs)
                .Where(s => NamespaceChecks.ObjectionToSnapshots(draft, s.Id) is null),
        ];
        foreach (SnapshotSchedule[] some in due.Chunk(SnapshotCommands.NamespacesMax))
        {
            var create = new SnapshotCreate();
            create.Namespaces.AddRange(some.Select(static s => new NamespaceName { Pool = s.Id.Pool, Namespace = s.Id.Name }));
            ChangeResult made = SnapshotCommands.Create(draft, create);
            if (made.Status != CommandStatus.Ok)
            {
                return made;
            }

            foreach (SnapshotSchedule schedule in some)
            {
                RemoveSpare(draft, schedule with { Made = schedule.Made.Add(made.Snapshot), LastUnixMs = draft.StampUnixMs });
            }
        }

        return ChangeResult.Ok();
    }

    private static void RemoveSpare(Draft draft, SnapshotSchedule schedule)
    {
        SnapshotSet live = draft.Map.SnapshotsOf(schedule.Id.Pool, schedule.Id.Name);
        ImmutableArray<ulong> spare = schedule.FindSpare(live);
        SetSchedule(draft, schedule with { Made = [.. schedule.Made.Where(m => live.Contains(m) && !spare.Contains(m))] });
        foreach (ulong[] some in spare.Chunk(SnapshotCommands.RemovedMax))
        {
            var remove = new SnapshotRemove { Namespace = new NamespaceName { Pool = schedule.Id.Pool, Namespace = schedule.Id.Name } };
            remove.Snapshots.AddRange(some);
            SnapshotCommands.Remove(draft, remove);
        }
    }

    private static void SetSchedule(Draft draft, SnapshotSchedule schedule) =>
        draft.Map = draft.Map with { SnapshotSchedules = draft.Map.SnapshotSchedules.SetItem(schedule.Id, schedule) };
}
