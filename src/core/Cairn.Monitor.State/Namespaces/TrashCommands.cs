using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Namespaces that are to go. They stay in the trash for a span of the cluster's own time, which no wall clock ends early; then the OSDs
/// remove their objects, and when all PGs are done the map forgets them.
/// </summary>
internal static class TrashCommands
{
    private const int LabelCharsMax = 255;
    private const int NoteBytesMax = 1024;

    public static ChangeResult Put(Draft draft, NamespaceTrash command)
    {
        if (NamespaceChecks.Objection(draft, command.Pool, command.Namespace) is { } why)
        {
            return why;
        }

        if (command.Label.Length > LabelCharsMax || command.Note.Length > NoteBytesMax)
        {
            return ChangeResult.Invalid($"a label has at most {LabelCharsMax} characters, a note {NoteBytesMax} bytes");
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        if (NamespaceChecks.ObjectionToSeen(draft, id, command.Seen) is { } changed)
        {
            return changed;
        }

        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        string name = NamespaceChecks.Describe(draft.Map, id);
        if (state.Removal is { IsGoing: true })
        {
            return ChangeResult.Ok($"{name} is being removed already");
        }

        long due = draft.ClockMs + (long)Math.Min(command.KeepMs, long.MaxValue / 4);
        NamespaceRemoval removal = state.Removal is { } before
            ? before with { DueMs = due }
            : new NamespaceRemoval(due, draft.StampUnixMs, command.Label, [.. command.Note.Span]);
        draft.SetNamespace(state with { Writers = [], Former = [], Removal = removal });
        return ChangeResult.Ok(command.KeepMs == 0 ? $"{name} is being removed" : $"{name} is in the trash");
    }

    public static ChangeResult Restore(Draft draft, NamespaceRestore command)
    {
        var id = new NamespaceId(command.Pool, command.Namespace);
        string name = NamespaceChecks.Describe(draft.Map, id);
        if (draft.Map.Namespaces.GetValueOrDefault(id) is not { Removal: { } removal } state)
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"{name} is not in the trash");
        }

        if (removal.IsGoing || removal.DueMs <= draft.ClockMs)
        {
            return ChangeResult.Refused(ErrorCode.Refused, $"{name} is being removed: its time in the trash is over");
        }

        draft.SetNamespace(state with { Removal = null });
        return ChangeResult.Ok($"{name} is out of the trash");
    }

    /// <summary>Tells the OSDs, from the next epoch on, to remove the namespaces whose time in the trash is over.</summary>
    public static void Expire(Draft draft)
    {
        foreach (NamespaceState state in draft.Map.Namespaces.Values)
        {
            if (state.Removal is { IsGoing: false } removal && removal.DueMs <= draft.ClockMs)
            {
                draft.SetNamespace(state with { Removal = removal with { GoingSince = draft.Next } });
            }
        }
    }

    /// <summary>Forgets the namespaces whose objects every PG has removed.</summary>
    public static ChangeResult Forget(Draft draft, NamespacesRemoved change)
    {
        NamespaceId[] gone =
        [
            .. draft.Map.Namespaces.Values
                .Where(n => n.Id.Pool == change.Pool
                    && n.Removal is { IsGoing: true } removal && removal.GoingSince.Value <= change.Through)
                .Select(static n => n.Id),
        ];
        draft.Map = draft.Map with
        {
            Namespaces = draft.Map.Namespaces.RemoveRange(gone),
            Snapshots = draft.Map.Snapshots.RemoveRange(gone),
            SnapshotSchedules = draft.Map.SnapshotSchedules.RemoveRange(gone),
            NamespacesForgottenIn = gone.Length > 0 ? draft.Next : draft.Map.NamespacesForgottenIn,
        };
        return ChangeResult.Ok();
    }
}
