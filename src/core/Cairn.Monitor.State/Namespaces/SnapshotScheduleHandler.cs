using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Handles snapshot schedules, which create and remove snapshots without a running client.</summary>
/// <remarks>
/// The leader determines from its wall clock that a schedule is due, and proposes only that fact. This class decides
/// what to create and remove from the entry's timestamp, so it is harmless if two leaders propose it.
/// </remarks>
internal static class SnapshotScheduleHandler
{
    private const int MaxRules = 16;

    /// <summary>
    /// Sets the retention rules of a namespace's schedule, or removes the schedule if the command has none.
    /// </summary>
    public static ChangeResult Set(Draft draft, SnapshotScheduleSet command)
    {
        if (command.Namespace is null)
        {
            return ChangeResult.Invalid("a namespace is required");
        }

        if (command.Rules.Count > MaxRules)
        {
            return ChangeResult.Invalid($"too many retention rules (maximum {MaxRules})");
        }

        var id = new NamespaceId(command.Namespace.Pool, command.Namespace.Namespace);
        string label = NamespaceValidator.FormatName(draft.Map, id);
        if (command.Rules.Count == 0)
        {
            draft.Map = draft.Map with { SnapshotSchedules = draft.Map.SnapshotSchedules.Remove(id) };
            return ChangeResult.Ok($"removed the snapshot schedule of {label}; existing snapshots are kept");
        }

        ChangeResult? refusal = NamespaceValidator.ValidateForSnapshots(draft, id);
        if (refusal is not null)
        {
            return refusal;
        }

        ImmutableArray<RetentionRule> rules = [.. command.Rules.Select(SnapshotScheduleCodec.FromWire)];
        string? error = Validate(rules);
        if (error is not null)
        {
            return ChangeResult.Invalid(error);
        }

        // An existing schedule keeps the snapshots that it has created, and gets only new rules.
        SnapshotSchedule schedule = draft.Map.SnapshotSchedules.GetValueOrDefault(id)
            ?? new SnapshotSchedule(id, rules);
        SetSchedule(draft, schedule with { Rules = rules });
        return ChangeResult.Ok($"set the snapshot schedule of {label} to {string.Join(' ', rules)}");
    }

    /// <returns>The validation error, or null.</returns>
    public static string? Validate(ImmutableArray<RetentionRule> rules)
    {
        if (rules.Length > MaxRules)
        {
            return $"too many retention rules (maximum {MaxRules})";
        }

        return rules.Select(static rule => rule.ValidationError).FirstOrDefault(static error => error is not null);
    }

    /// <summary>Detaches a snapshot from its schedule, so that it is kept until it is removed manually.</summary>
    public static ChangeResult Detach(Draft draft, SnapshotDetach command)
    {
        if (command.Namespace is null)
        {
            return ChangeResult.Invalid("specify a namespace");
        }

        var id = new NamespaceId(command.Namespace.Pool, command.Namespace.Namespace);
        string label = NamespaceValidator.FormatName(draft.Map, id);
        if (!draft.Map.GetSnapshots(id.Pool, id.Name).Contains(command.Snapshot))
        {
            return ChangeResult.NotFound(
                ErrorCode.SnapshotNotFound,
                $"snapshot {command.Snapshot} of {label} does not exist"
            );
        }

        SnapshotSchedule? schedule = draft.Map.SnapshotSchedules.GetValueOrDefault(id);
        if (schedule is not null && schedule.SnapshotIds.Contains(command.Snapshot))
        {
            SetSchedule(draft, schedule with { SnapshotIds = schedule.SnapshotIds.Remove(command.Snapshot) });
        }

        return ChangeResult.Ok($"snapshot {command.Snapshot} of {label} will be kept until it is removed manually");
    }

    /// <summary>
    /// Creates the snapshots that are due, all at the same point in time, and then removes those that no rule retains.
    /// </summary>
    public static ChangeResult RunSchedules(Draft draft)
    {
        // Each batch of namespaces shares one snapshot. All batches are in the same draft, and so take effect together.
        SnapshotSchedule[] runnable = FindRunnableSchedules(draft);
        foreach (SnapshotSchedule[] batch in runnable.Chunk(SnapshotHandler.MaxNamespacesPerCommand))
        {
            var create = new SnapshotCreate();
            create.Namespaces.AddRange(batch.Select(GetNamespaceName));
            ChangeResult result = SnapshotHandler.Create(draft, create);
            if (result.Status != CommandStatus.Ok)
            {
                return result;
            }

            foreach (SnapshotSchedule schedule in batch)
            {
                // This also removes the schedule's expired snapshots.
                RecordScheduledSnapshot(draft, schedule, result.Snapshot);
            }
        }

        return ChangeResult.Ok();
    }

    /// <summary>Adds a new snapshot to its schedule, and removes the snapshots that have expired.</summary>
    private static void RecordScheduledSnapshot(Draft draft, SnapshotSchedule schedule, ulong snapshot)
    {
        SnapshotSchedule updated = schedule with
        {
            SnapshotIds = schedule.SnapshotIds.Add(snapshot),
            LastUnixMs = draft.StampUnixMs,
        };
        RemoveExpiredAndSave(draft, updated);
    }

    /// <summary>Returns the schedules that are due, and whose snapshot can be created.</summary>
    private static SnapshotSchedule[] FindRunnableSchedules(Draft draft)
    {
        // A pool that has used up its budget must not stop the schedules of the others.
        Dictionary<long, long> usedBytes = MapBudget.GetSnapshotBytes(draft.Map);
        return SnapshotScheduleEvaluator
            .FindDueSchedules(draft.Map, draft.Volumes, draft.StampUnixMs)
            .Where(s => NamespaceValidator.ValidateForSnapshots(draft, s.Id) is null)
            .Where(s => usedBytes[s.Id.Pool] < MapBudget.MaxSnapshotBytes)
            .ToArray();
    }

    /// <summary>
    /// Removes the snapshots that no rule retains, and stores the schedule with the snapshots that remain.
    /// </summary>
    private static void RemoveExpiredAndSave(Draft draft, SnapshotSchedule schedule)
    {
        NamespaceId id = schedule.Id;
        SnapshotSet live = draft.Map.GetSnapshots(id.Pool, id.Name);
        ImmutableArray<ulong> expired = schedule.FindExpired(live);
        CatalogVolume? volume = draft.Volumes.FindByNamespace(id);
        if (volume is null)
        {
            IEnumerable<ulong> retained = schedule.SnapshotIds.Where(s => live.Contains(s) && !expired.Contains(s));
            SetSchedule(draft, schedule with { SnapshotIds = [.. retained] });
            RemoveSnapshots(draft, schedule, expired);
            return;
        }

        // A volume's snapshot that is still needed stays in the schedule, and is removed by a later run.
        VolumeSnapshotHandler.RemoveExpired(draft, volume, created: schedule.SnapshotIds[^1], expired);
        SnapshotSet remaining = draft.Map.GetSnapshots(id.Pool, id.Name);
        SetSchedule(draft, schedule with { SnapshotIds = [.. schedule.SnapshotIds.Where(remaining.Contains)] });
    }

    private static void RemoveSnapshots(Draft draft, SnapshotSchedule schedule, ImmutableArray<ulong> snapshots)
    {
        foreach (ulong[] batch in snapshots.Chunk(SnapshotHandler.MaxRemovalsPerCommand))
        {
            var remove = new SnapshotRemove { Namespace = GetNamespaceName(schedule) };
            remove.Snapshots.AddRange(batch);
            SnapshotHandler.Remove(draft, remove);
        }
    }

    private static NamespaceName GetNamespaceName(SnapshotSchedule schedule) =>
        new() { Pool = schedule.Id.Pool, Namespace = schedule.Id.Name };

    private static void SetSchedule(Draft draft, SnapshotSchedule schedule) =>
        draft.Map = draft.Map with { SnapshotSchedules = draft.Map.SnapshotSchedules.SetItem(schedule.Id, schedule) };
}
