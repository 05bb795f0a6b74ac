using System.Collections.Immutable;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Conversion;

/// <summary>
/// Replays how release 0.1 acquired and released the write lock of a namespace, which could be that of a volume.
/// </summary>
internal static class LegacyNamespaceLocks
{
    // A migrating virtual machine needs two writers, and a cluster file system needs more.
    private const int MaxWriters = 64;
    private const int MaxTextLength = 255;

    /// <summary>
    /// Makes the calling process a writer of a namespace. It replaces the current writers, unless the command keeps
    /// them.
    /// </summary>
    public static ChangeResult Acquire(Draft draft, NamespaceAcquire command)
    {
        var id = new NamespaceId(command.Pool, command.Namespace);
        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        ChangeResult? refusal = CheckAcquire(draft, state, command);
        if (refusal is not null)
        {
            return refusal;
        }

        // Names must be printable only in pools that have a volume catalog.
        bool hasCatalog = draft.Volumes.Pools.ContainsKey(id.Pool);
        if (hasCatalog && (command.Host + command.Endpoint).Any(char.IsControl))
        {
            return ChangeResult.Invalid("the lock owner's host and endpoint names must be printable");
        }

        return GrantLock(draft, state, command, hasCatalog);
    }

    /// <summary>
    /// Makes the caller a writer of a namespace, and evicts the other writers unless the command keeps them. It refuses
    /// if there would be too many writers, or if the pool's locks would take too much space in the cluster map.
    /// </summary>
    private static ChangeResult GrantLock(Draft draft, NamespaceState state, NamespaceAcquire command, bool hasCatalog)
    {
        // Handles, content promises and the map budget apply only if hasCatalog is set. A handle is the catalog's
        // record that a process has a volume open, which the caller indicates by sending the version that it opened.
        bool hasHandle = hasCatalog && command.HasOpenedVersion;
        NamespaceId id = state.Id;
        NamespaceWriter writer = CreateWriter(draft, command, hasHandle);
        ImmutableArray<NamespaceWriter> keptWriters = command.KeepWriters ? GetOtherWriters(state, writer) : [];
        if (keptWriters.Length >= MaxWriters)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"{NamespaceValidator.FormatName(draft.Map, id)} already has the maximum of {MaxWriters} writers"
            );
        }

        // A writer may promise to leave the content as it is, so that the caches of earlier clients stay valid.
        bool preservesContent = hasCatalog && command.PreservesContent;
        NamespaceState next = AddWriter(state, writer, keptWriters, preservesContent);
        if (hasCatalog && !MapBudget.AllowsLockChange(draft.Map, state, next))
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"too many volumes in pool '{draft.Map.Pools[id.Pool].Name}' are locked for writing"
            );
        }

        draft.SetNamespace(next);
        string message = $"{writer} acquired the lock on {NamespaceValidator.FormatName(draft.Map, id)}";
        return ChangeResult.Ok(message);
    }

    /// <summary>
    /// Removes a process from the writers of a namespace, and forgets the endpoint that it has left. It is not an error
    /// if the process does not hold the lock.
    /// </summary>
    public static ChangeResult Release(Draft draft, NamespaceRelease command)
    {
        if (!HasValidNames(command))
        {
            return ChangeResult.Invalid("the namespace, the lock owner and its endpoint must have valid names");
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        NamespaceWriter? writer = state.FindWriter(command.Entity, command.Incarnation);
        RemoveWriterAndEndpoint(draft, state, writer, command);

        string name = NamespaceValidator.FormatName(draft.Map, id);
        if (writer is null)
        {
            return ChangeResult.Ok($"{command.Entity}:{command.Incarnation} does not hold the lock on {name}");
        }

        return ChangeResult.Ok($"released the lock held by {writer} on {name}");
    }

    /// <summary>
    /// Removes the writer, if any, and drops the endpoint that the caller has left from <c>PreviousServers</c>, the
    /// endpoints at which clients of earlier writers may reconnect. The map changes only if something was removed.
    /// </summary>
    /// <param name="writer">The caller's entry among the writers, or null if it does not hold the lock.</param>
    private static void RemoveWriterAndEndpoint(
        Draft draft,
        NamespaceState state,
        NamespaceWriter? writer,
        NamespaceRelease command
    )
    {
        NamespaceState updated = writer is null ? state : WithoutWriter(state, writer, command);

        // No client will reconnect at the endpoint that the process has left. If another process is writing from that
        // endpoint by now, it is listed among the writers, and is not affected.
        updated = updated with
        {
            PreviousServers = updated.PreviousServers.RemoveAll(server => server.Name == command.LeftEndpoint),
        };
        bool hasChanged = writer is not null || updated.PreviousServers.Length != state.PreviousServers.Length;
        if (hasChanged)
        {
            draft.SetNamespace(updated);
        }
    }

    private static NamespaceState WithoutWriter(NamespaceState state, NamespaceWriter writer, NamespaceRelease command)
    {
        return state with
        {
            Writers = state.Writers.Remove(writer),
            PreviousServers = PreviousServer.UpdateAfterRelease(state, writer, command.IsForced),
        };
    }

    /// <summary>
    /// Returns the state in which only the new writer and the kept ones hold the lock. Displaced writers that are
    /// servers are remembered, so that their clients can be recognized as stale.
    /// </summary>
    /// <param name="preservesContent">
    /// Whether the new writer leaves the content as it is, so that no client becomes stale.
    /// </param>
    private static NamespaceState AddWriter(
        NamespaceState state,
        NamespaceWriter writer,
        ImmutableArray<NamespaceWriter> keptWriters,
        bool preservesContent
    )
    {
        ImmutableArray<PreviousServer> previousServers = preservesContent
            ? GetPreviousServersAfterReleasingAll(state)
            : PreviousServer.UpdateAfterAcquire(state, writer, keptWriters);
        return state with { Writers = keptWriters.Add(writer), PreviousServers = previousServers };
    }

    private static NamespaceWriter CreateWriter(Draft draft, NamespaceAcquire command, bool hasHandle)
    {
        return new NamespaceWriter(
            command.Entity,
            command.Incarnation,
            command.Host,
            draft.StampUnixMs,
            draft.NextEpoch
        )
        {
            Endpoint = command.Endpoint,
            IsShared = command.Shared,
            HasHandle = hasHandle,
        };
    }

    /// <summary>Runs the checks of an acquisition in order, and stops at the first that fails.</summary>
    /// <returns>The refusal, or null if the state of the namespace allows the caller to acquire its lock.</returns>
    private static ChangeResult? CheckAcquire(Draft draft, NamespaceState state, NamespaceAcquire command)
    {
        NamespaceId id = state.Id;

        // A namespace may hold a volume. The checks of LegacyVolumeLocks pass for one that does not.
        return LegacyVolumeLocks.CheckMove(draft, id)
            ?? NamespaceValidator.Validate(draft, id.Pool, id.Name)
            ?? ValidateOwner(command)
            ?? NamespaceValidator.CheckConcurrentChange(draft, id, command.SeenEpoch)
            ?? NamespaceValidator.CheckNotInTrash(draft, id)
            ?? CheckStillWriterIfResuming(state, command)
            ?? LegacyVolumeLocks.CheckAcquire(draft, command);
    }

    /// <summary>
    /// Refuses a process that resumes writing after a volume move suspended it, if it has lost the lock since. The
    /// check for concurrent changes can miss that, because the map keeps no trace of a namespace whose state is empty.
    /// </summary>
    private static ChangeResult? CheckStillWriterIfResuming(NamespaceState state, NamespaceAcquire command)
    {
        if (command.Resumes && state.FindWriter(command.Entity, command.Incarnation) is null)
        {
            return ChangeResult.Refused(ErrorCode.VolumeFenced, "the lock has been taken over or broken");
        }

        return null;
    }

    private static ChangeResult? ValidateOwner(NamespaceAcquire command)
    {
        bool hasValidNames =
            command.Entity.Length is > 0 and <= MaxTextLength
            && command.Host.Length <= MaxTextLength
            && command.Endpoint.Length <= MaxTextLength;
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
        && command.LeftEndpoint.Length <= MaxTextLength
        && !command.Entity.Any(char.IsControl);

    /// <summary>Returns the writers other than this process and any predecessor at its endpoint.</summary>
    private static ImmutableArray<NamespaceWriter> GetOtherWriters(NamespaceState state, NamespaceWriter writer) =>
        state.Writers.RemoveAll(w => w.Matches(writer.Entity, writer.Incarnation) || w.HasEndpoint(writer.Endpoint));

    /// <summary>Returns the previous servers as they would be if every writer released the lock by itself.</summary>
    private static ImmutableArray<PreviousServer> GetPreviousServersAfterReleasingAll(NamespaceState state)
    {
        NamespaceState released = state;
        foreach (NamespaceWriter writer in state.Writers)
        {
            released = released with
            {
                PreviousServers = PreviousServer.UpdateAfterRelease(released, writer, isForced: false),
            };
        }

        return released.PreviousServers;
    }
}
