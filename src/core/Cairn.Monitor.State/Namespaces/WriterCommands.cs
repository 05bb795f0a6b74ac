using System.Collections.Immutable;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Who may write a namespace. A process takes it from whoever has it, at any time: OSDs refuse the former writer from that epoch on, and no
/// time has to pass first.
/// </summary>
internal static class WriterCommands
{
    // A migrating virtual machine needs two writers, and a cluster file system needs more.
    private const int WritersMax = 64;
    private const int TextCharsMax = 255;

    public static ChangeResult Take(Draft draft, NamespaceTake command)
    {
        if (NamespaceChecks.Objection(draft, command.Pool, command.Namespace) is { } why)
        {
            return why;
        }

        if (command.Entity.Length is 0 or > TextCharsMax || command.Host.Length > TextCharsMax || command.Place.Length > TextCharsMax
            || command.Incarnation == 0)
        {
            return ChangeResult.Invalid("say which process of which client is to write: its entity and the number that it drew");
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        if (NamespaceChecks.ObjectionToSeen(draft, id, command.Seen) is { } changed)
        {
            return changed;
        }

        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        if (state.Removal is not null)
        {
            return ChangeResult.Refused(
                ErrorCode.VolumeInTrash, $"{NamespaceChecks.Describe(draft.Map, id)} is in the trash: restore it first");
        }

        var writer = new NamespaceWriter(command.Entity, command.Incarnation, command.Host, draft.StampUnixMs, draft.Next)
        {
            Place = command.Place,
            Shares = command.Shares,
        };
        ImmutableArray<NamespaceWriter> others = command.Share
            ? state.Writers.RemoveAll(w => w.Is(writer.Entity, writer.Incarnation) || w.IsAt(writer.Place))
            : [];
        if (others.Length >= WritersMax)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded, $"{NamespaceChecks.Describe(draft.Map, id)} has {WritersMax} writers already");
        }

        draft.SetNamespace(state with { Writers = others.Add(writer), Former = FormerPlace.AfterTake(state, writer, others) });
        return ChangeResult.Ok($"{writer} writes {NamespaceChecks.Describe(draft.Map, id)}");
    }

    public static ChangeResult Release(Draft draft, NamespaceRelease command)
    {
        var id = new NamespaceId(command.Pool, command.Namespace);
        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        NamespaceWriter? writer = state.FindWriter(command.Entity, command.Incarnation);
        NamespaceState now = writer is null
            ? state
            : state with { Writers = state.Writers.Remove(writer), Former = FormerPlace.AfterEnd(state, writer, command.IsForced) };
        // Another process may be writing from that place by now. It is then listed among the writers, which this leaves alone.
        now = now with { Former = now.Former.RemoveAll(f => f.Name == command.LeftPlace) };
        if (writer is not null || now.Former.Length != state.Former.Length)
        {
            draft.SetNamespace(now);
        }

        string name = NamespaceChecks.Describe(draft.Map, id);
        return ChangeResult.Ok(writer is null
            ? $"{command.Entity}:{command.Incarnation} does not write {name}"
            : $"{writer} no longer writes {name}");
    }
}
