using System.Collections.Immutable;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Conversion;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Handles the commands that acquire and release the write lock of a namespace. A process can take it over from the
/// current owner at any time: OSDs reject the previous writer from that epoch on, without waiting for a timeout.
/// </summary>
internal static class NamespaceLockHandler
{
    private const int MaxWriters = 64;
    private const int MaxTextLength = 255;

    /// <summary>
    /// Makes the calling process a writer of a namespace. It replaces the current writers, unless the command keeps
    /// them.
    /// </summary>
    public static ChangeResult Acquire(Draft draft, NamespaceAcquire command)
    {
        if (draft.IsFromRelease01)
        {
            return LegacyNamespaceLocks.Acquire(draft, command);
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        ChangeResult? refusal = NamespaceValidator.Validate(draft, id.Pool, id.Name)
            ?? CheckNotVolume(draft, id)
            ?? ValidateOwner(command)
            ?? NamespaceValidator.CheckConcurrentChange(draft, id, command.SeenEpoch)
            ?? NamespaceValidator.CheckNotInTrash(draft, id);
        return refusal ?? GrantLock(draft, id, command);
    }

    /// <summary>
    /// Removes a process from the writers of a namespace. It is not an error if the process does not hold the lock.
    /// </summary>
    public static ChangeResult Release(Draft draft, NamespaceRelease command)
    {
        if (draft.IsFromRelease01)
        {
            return LegacyNamespaceLocks.Release(draft, command);
        }

        if (!HasValidNames(command))
        {
            return ChangeResult.Invalid("the namespace and the lock owner must have valid names");
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        ChangeResult? refusal = CheckNotVolume(draft, id);
        if (refusal is not null)
        {
            return refusal;
        }

        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        NamespaceWriter? writer = state.FindWriter(command.Entity, command.Incarnation);
        string name = NamespaceValidator.FormatName(draft.Map, id);
        if (writer is null)
        {
            return ChangeResult.Ok($"{command.Entity}:{command.Incarnation} does not hold the lock on {name}");
        }

        draft.SetNamespace(state with { Writers = state.Writers.Remove(writer) });
        return ChangeResult.Ok($"released the lock held by {writer} on {name}");
    }

    private static ChangeResult GrantLock(Draft draft, NamespaceId id, NamespaceAcquire command)
    {
        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        string name = NamespaceValidator.FormatName(draft.Map, id);
        ImmutableArray<NamespaceWriter> others = state.Writers.RemoveAll(w =>
            w.Matches(command.Entity, command.Incarnation)
        );
        ImmutableArray<NamespaceWriter> kept = command.KeepWriters ? others : [];
        if (kept.Length >= MaxWriters)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"{name} already has the maximum of {MaxWriters} writers"
            );
        }

        NamespaceWriter writer = new(
            command.Entity,
            command.Incarnation,
            command.Host,
            draft.StampUnixMs,
            draft.NextEpoch
        )
        {
            IsShared = command.Shared,
        };
        NamespaceState next = state with { Writers = kept.Add(writer) };
        if (!MapBudget.AllowsLockChange(draft.Map, state, next))
        {
            string pool = draft.Map.Pools[id.Pool].Name;
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"too many namespaces in pool '{pool}' are locked for writing"
            );
        }

        draft.SetNamespace(next);
        return ChangeResult.Ok($"{writer} acquired the lock on {name}");
    }

    /// <summary>The lock of a volume is derived from its attachments, so these commands must not change it.</summary>
    private static ChangeResult? CheckNotVolume(Draft draft, NamespaceId id)
    {
        if (VolumeNamespace.IsVolume(id.Name) && draft.Volumes.Pools.ContainsKey(id.Pool))
        {
            return ChangeResult.Invalid("the namespace belongs to a volume; open the volume instead");
        }

        return null;
    }

    private static ChangeResult? ValidateOwner(NamespaceAcquire command)
    {
        bool hasValidNames =
            command.Entity.Length is > 0 and <= MaxTextLength
            && command.Host.Length <= MaxTextLength
            && !command.Host.Any(char.IsControl);
        if (!hasValidNames || command.Incarnation == 0)
        {
            return ChangeResult.Invalid(
                "the lock owner must have a valid entity name and a nonzero incarnation number"
            );
        }

        return null;
    }

    private static bool HasValidNames(NamespaceRelease command) =>
        command.Namespace.Length <= NamespaceValidator.MaxNameLength
        && command.Entity.Length <= MaxTextLength
        && !command.Entity.Any(char.IsControl);
}
