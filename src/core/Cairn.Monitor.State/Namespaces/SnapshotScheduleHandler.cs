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

    public static ChangeResult Set(Draft draft, SnapshotScheduleSet command)
    {
        if (command.Namespace is not { } name || command.Rules.Count > MaxRules)
        {
            return ChangeResult.Invalid(
                command.Namespace is null ? "a namespace is required" : $"too many retention rules (maximum {MaxRules})"
            );
        }

        var id = new NamespaceId(name.Pool, name.Namespace);
        string label = NamespaceValidator.FormatName(draft.Map, id);
        if (command.Rules.Count == 0)
        {
            draft.Map = draft.Map with { SnapshotSchedules = draft.Map.SnapshotSchedules.Remove(id) };
            return ChangeResult.Ok($"removed the snapshot schedule of {label}; existing snapshots are kept");
        }

        if (NamespaceValidator.ValidateForSnapshots(draft, id) is { } refusal)
        {
            return refusal;
        }

        ImmutableArray<RetentionRule> rules = [.. command.Rules.Select(SnapshotScheduleCodec.FromWire)];
        if (Validate(rules) is { } error)
        {
            return ChangeResult.Invalid(error);
        }

        SnapshotSchedule schedule = draft.Map.SnapshotSchedules.GetValueOrDefault(id) is { } before
            ? before with
            {
                Rules = rules,
            }
            : new SnapshotSchedule(id, rules);
        SetSchedule(draft, schedule);
        return ChangeResult.Ok($"set the snapshot schedule of {label} to {string.Join(' ', rules)}");
    }

    /// <returns>The validation error, or null.</returns>
    public static string? Validate(ImmutableArray<RetentionRule> rules) =>
        rules.Length > MaxRules
            ? $"too many retention rules (maximum {MaxRules})"
            : rules.Select(static r => r.ValidationError).FirstOrDefault(static f => f is not null);

    /// <summary>Detaches a snapshot from its schedule, so that it is kept until it is removed manually.</summary>
    public static ChangeResult Detach(Draft draft, SnapshotDetach command)
    {
        if (command.Namespace is not { } name)
        {
            return ChangeResult.Invalid("specify a namespace");
        }

        var id = new NamespaceId(name.Pool, name.Namespace);
        string label = NamespaceValidator.FormatName(draft.Map, id);
        if (!draft.Map.GetSnapshots(id.Pool, id.Name).Contains(command.Snapshot))
        {
            return ChangeResult.NotFound(
                ErrorCode.SnapshotNotFound,
                $"snapshot {command.Snapshot} of {label} does not exist"
            );
        }

        if (
            draft.Map.SnapshotSchedules.GetValueOrDefault(id) is { } schedule
            && schedule.SnapshotIds.Contains(command.Snapshot)
        )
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
        SnapshotSchedule[] due =
        [
            .. SnapshotScheduleEvaluator
                .FindDueSchedules(draft.Map, draft.Volumes, draft.StampUnixMs)
                .Where(s => NamespaceValidator.ValidateForSnapshots(draft, s.Id) is null),
        ];

        // A pool that has used up its budget must not stop the schedules of the others.
        Dictionary<long, long> used = MapBudget.GetSnapshotBytes(draft.Map);
        due = [.. due.Where(s => used[s.Id.Pool] < MapBudget.MaxSnapshotBytes)];

        foreach (SnapshotSchedule[] batch in due.Chunk(SnapshotHandler.MaxNamespacesPerCommand))
        {
            var create = new SnapshotCreate();
            create.Namespaces.AddRange(
                batch.Select(static s => new NamespaceName { Pool = s.Id.Pool, Namespace = s.Id.Name })
            );
            ChangeResult result = SnapshotHandler.Create(draft, create);
            if (result.Status != CommandStatus.Ok)
            {
                return result;
            }

            foreach (SnapshotSchedule schedule in batch)
            {
                RemoveExpired(
                    draft,
                    schedule with
                    {
                        SnapshotIds = schedule.SnapshotIds.Add(result.Snapshot),
                        LastUnixMs = draft.StampUnixMs,
                    }
                );
            }
        }

        return ChangeResult.Ok();
    }

    private static void RemoveExpired(Draft draft, SnapshotSchedule schedule)
    {
        SnapshotSet live = draft.Map.GetSnapshots(schedule.Id.Pool, schedule.Id.Name);
        ImmutableArray<ulong> expired = schedule.FindExpired(live);
        if (VolumeKey.FromNamespace(schedule.Id) is { } key && draft.Volumes.Find(key) is { } volume)
        {
            // A snapshot that is still needed stays on the list, and is removed by a later run.
            VolumeSnapshotHandler.RemoveExpired(draft, volume, schedule.SnapshotIds[^1], expired);
            (live, expired) = (draft.Map.GetSnapshots(schedule.Id.Pool, schedule.Id.Name), []);
        }

        SetSchedule(
            draft,
            schedule with
            {
                SnapshotIds = [.. schedule.SnapshotIds.Where(m => live.Contains(m) && !expired.Contains(m))],
            }
        );
        foreach (ulong[] batch in expired.Chunk(SnapshotHandler.MaxRemovalsPerCommand))
        {
            var remove = new SnapshotRemove
            {
                Namespace = new NamespaceName { Pool = schedule.Id.Pool, Namespace = schedule.Id.Name },
            };
            remove.Snapshots.AddRange(batch);
            SnapshotHandler.Remove(draft, remove);
        }
    }

    private static void SetSchedule(Draft draft, SnapshotSchedule schedule) =>
        draft.Map = draft.Map with { SnapshotSchedules = draft.Map.SnapshotSchedules.SetItem(schedule.Id, schedule) };
}
