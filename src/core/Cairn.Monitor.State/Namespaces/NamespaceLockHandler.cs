using System.Collections.Immutable;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Handles the commands that acquire and release the write lock of a namespace. A process can take it over from the
/// current owner at any time: OSDs reject the previous writer from that epoch on, without waiting for a timeout.
/// </summary>
internal static class NamespaceLockHandler
{
    // A migrating virtual machine needs two writers, and a cluster file system needs more.
    private const int MaxWriters = 64;
    private const int MaxTextLength = 255;

    public static ChangeResult Acquire(Draft draft, NamespaceAcquire command)
    {
        var id = new NamespaceId(command.Pool, command.Namespace);
        if (
            (Volumes.VolumeLockHandler.CheckMove(draft, id) ?? NamespaceValidator.Validate(draft, id.Pool, id.Name)) is
            { } refusal
        )
        {
            return refusal;
        }

        if (
            command.Entity.Length is 0 or > MaxTextLength
            || command.Host.Length > MaxTextLength
            || command.Endpoint.Length > MaxTextLength
            || command.Incarnation == 0
        )
        {
            return ChangeResult.Invalid(
                "the lock owner must have a valid entity name and a nonzero incarnation number"
            );
        }

        if (NamespaceValidator.CheckConcurrentChange(draft, id, command.SeenEpoch) is { } changed)
        {
            return changed;
        }

        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        if (state.Removal is not null)
        {
            return ChangeResult.Refused(
                ErrorCode.VolumeInTrash,
                $"{NamespaceValidator.FormatName(draft.Map, id)} is in the trash; restore it first"
            );
        }

        if ((CheckResume(state, command) ?? Volumes.VolumeLockHandler.CheckAcquire(draft, command)) is { } notAllowed)
        {
            return notAllowed;
        }

        bool hasCatalog = draft.Volumes.Pools.ContainsKey(id.Pool);
        if (hasCatalog && (command.Host + command.Endpoint).Any(char.IsControl))
        {
            return ChangeResult.Invalid("the lock owner's host and endpoint names must be printable");
        }

        var writer = new NamespaceWriter(
            command.Entity,
            command.Incarnation,
            command.Host,
            draft.StampUnixMs,
            draft.NextEpoch
        )
        {
            Endpoint = command.Endpoint,
            IsShared = command.Shared,
            HasHandle = hasCatalog && command.HasOpenedVersion,
        };
        ImmutableArray<NamespaceWriter> others = command.KeepWriters
            ? state.Writers.RemoveAll(w =>
                w.Matches(writer.Entity, writer.Incarnation) || w.HasEndpoint(writer.Endpoint)
            )
            : [];
        if (others.Length >= MaxWriters)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"{NamespaceValidator.FormatName(draft.Map, id)} already has the maximum of {MaxWriters} writers"
            );
        }

        ImmutableArray<PreviousServer> previous =
            hasCatalog && command.PreservesContent
                ? state
                    .Writers.Aggregate(state, static (s, w) =>
                        s with
                        {
                            PreviousServers = PreviousServer.UpdateAfterRelease(s, w, false),
                        }
                    )
                    .PreviousServers
                : PreviousServer.UpdateAfterAcquire(state, writer, others);
        NamespaceState next = state with { Writers = others.Add(writer), PreviousServers = previous };
        if (hasCatalog && !MapBudget.AllowsLockChange(draft.Map, state, next))
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"too many volumes in pool '{draft.Map.Pools[id.Pool].Name}' are locked for writing"
            );
        }

        draft.SetNamespace(next);
        return ChangeResult.Ok($"{writer} acquired the lock on {NamespaceValidator.FormatName(draft.Map, id)}");
    }

    public static ChangeResult Release(Draft draft, NamespaceRelease command)
    {
        if (
            command.Namespace.Length > NamespaceValidator.MaxNameLength
            || command.Entity.Length > MaxTextLength
            || command.LeftEndpoint.Length > MaxTextLength
            || command.Entity.Any(char.IsControl)
        )
        {
            return ChangeResult.Invalid("the namespace, the lock owner and its endpoint must have valid names");
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        NamespaceWriter? writer = state.FindWriter(command.Entity, command.Incarnation);
        NamespaceState updated = writer is null
            ? state
            : state with
            {
                Writers = state.Writers.Remove(writer),
                PreviousServers = PreviousServer.UpdateAfterRelease(state, writer, command.IsForced),
            };
        // Another process may be writing from that endpoint by now. It is then listed among the writers, which this
        // does not change.
        updated = updated with
        {
            PreviousServers = updated.PreviousServers.RemoveAll(f => f.Name == command.LeftEndpoint),
        };
        if (writer is not null || updated.PreviousServers.Length != state.PreviousServers.Length)
        {
            draft.SetNamespace(updated);
        }

        string name = NamespaceValidator.FormatName(draft.Map, id);
        return ChangeResult.Ok(
            writer is null
                ? $"{command.Entity}:{command.Incarnation} does not hold the lock on {name}"
                : $"released the lock held by {writer} on {name}"
        );
    }

    /// <summary>
    /// The epoch does not show whether the writer remains, because an empty state is dropped with its generation.
    /// </summary>
    private static ChangeResult? CheckResume(NamespaceState state, NamespaceAcquire command) =>
        command.Resumes && state.FindWriter(command.Entity, command.Incarnation) is null
            ? ChangeResult.Refused(ErrorCode.VolumeFenced, "the lock has been taken over or broken")
            : null;
}
