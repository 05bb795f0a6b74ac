using System.Collections.Immutable;
using Google.Protobuf;

namespace Cairn.Maps.Namespaces;

/// <summary>Encodes and decodes the namespace state in the map.</summary>
internal static class NamespaceCodec
{
    public static byte[] Encode(NamespaceState state) =>
        new Wire.OsdMapFull { Namespaces = { ToWire(state) } }.ToByteArray();

    public static Wire.NamespaceEntry ToWire(NamespaceState state)
    {
        var wire = new Wire.NamespaceEntry
        {
            Pool = state.Id.Pool,
            Name = state.Id.Name,
            ChangedIn = state.Generation.Value,
            Successor = state.Successor is null ? null : ToWire(state.Successor),
        };

        wire.Writers.AddRange(state.Writers.Select(ToWire));
        wire.FencedGuests.AddRange(state.FencedGuests.Select(ToWire));
        wire.PreviousServers.AddRange(state.PreviousServers.Select(ToWire));
        wire.Publications.AddRange(state.Publications);
        if (state.Removal is not null)
        {
            wire.Removal = ToWire(state.Removal);
        }

        return wire;
    }

    /// <summary>Returns the entry with which an incremental removes a namespace's state.</summary>
    public static Wire.NamespaceEntry CreateRemovalEntry(NamespaceId id) => new() { Pool = id.Pool, Name = id.Name };

    /// <summary>Applies changed entries. An entry without an epoch removes the namespace's state.</summary>
    public static ImmutableSortedDictionary<NamespaceId, NamespaceState> Apply(
        ImmutableSortedDictionary<NamespaceId, NamespaceState> old,
        IReadOnlyCollection<Wire.NamespaceEntry> changes
    )
    {
        if (changes.Count == 0)
        {
            return old;
        }

        ImmutableSortedDictionary<NamespaceId, NamespaceState>.Builder updated = old.ToBuilder();
        foreach (Wire.NamespaceEntry change in changes)
        {
            var id = new NamespaceId(change.Pool, change.Name);
            if (change.ChangedIn == 0)
            {
                updated.Remove(id);
            }
            else
            {
                updated[id] = FromWire(id, change);
            }
        }

        return updated.ToImmutable();
    }

    private static NamespaceState FromWire(NamespaceId id, Wire.NamespaceEntry wire) =>
        new(id)
        {
            Generation = new Epoch(wire.ChangedIn),
            Writers = [.. wire.Writers.Select(FromWire)],
            FencedGuests = [.. wire.FencedGuests.Select(FromWire)],
            Successor = wire.Successor is null ? null : FromWire(wire.Successor),
            PreviousServers = [.. wire.PreviousServers.Select(FromWire)],
            Publications = [.. wire.Publications],
            Removal = wire.Removal is null ? null : FromWire(wire.Removal),
        };

    private static Wire.NamespaceWriter ToWire(NamespaceWriter writer) =>
        new()
        {
            Entity = writer.Entity,
            Incarnation = writer.Incarnation,
            Host = writer.Host,
            SinceUnixMs = writer.SinceUnixMs,
            Since = writer.Since.Value,
            Endpoint = writer.Endpoint,
            Shared = writer.IsShared,
            HasHandle = writer.HasHandle,
            Attachment = writer.Attachment,
            Guest = writer.Guest,
        };

    private static NamespaceWriter FromWire(Wire.NamespaceWriter wire) =>
        new(wire.Entity, wire.Incarnation, wire.Host, wire.SinceUnixMs, new Epoch(wire.Since))
        {
            Endpoint = wire.Endpoint,
            IsShared = wire.Shared,
            HasHandle = wire.HasHandle,
            Attachment = wire.Attachment,
            Guest = wire.Guest,
        };

    private static Wire.PreviousServerEntry ToWire(PreviousServer server) =>
        new()
        {
            Name = server.Name,
            Shared = server.IsShared,
            TakenOver = server.IsTakenOver,
        };

    private static PreviousServer FromWire(Wire.PreviousServerEntry wire) =>
        new(wire.Name, wire.Shared, wire.TakenOver);

    private static Wire.NamespaceRemoval ToWire(NamespaceTrashInfo removal) =>
        new()
        {
            PurgeAtMs = removal.PurgeAtMs,
            RequestedUnixMs = removal.TrashedUnixMs,
            Label = removal.Label,
            PurgeStartedIn = removal.PurgeStartedIn.Value,
        };

    private static NamespaceTrashInfo FromWire(Wire.NamespaceRemoval wire) =>
        new(wire.PurgeAtMs, wire.RequestedUnixMs, wire.Label) { PurgeStartedIn = new Epoch(wire.PurgeStartedIn) };
}
