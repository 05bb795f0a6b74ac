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
        };
        wire.Writers.AddRange(
            state.Writers.Select(static w => new Wire.NamespaceWriter
            {
                Entity = w.Entity,
                Incarnation = w.Incarnation,
                Host = w.Host,
                SinceUnixMs = w.SinceUnixMs,
                Since = w.Since.Value,
                Endpoint = w.Endpoint,
                Shared = w.IsShared,
                HasHandle = w.HasHandle,
            })
        );
        wire.PreviousServers.AddRange(
            state.PreviousServers.Select(static f => new Wire.PreviousServerEntry
            {
                Name = f.Name,
                Shared = f.IsShared,
                TakenOver = f.IsTakenOver,
            })
        );
        wire.Publications.AddRange(state.Publications);
        if (state.Removal is { } removal)
        {
            wire.Removal = new Wire.NamespaceRemoval
            {
                PurgeAtMs = removal.PurgeAtMs,
                RequestedUnixMs = removal.TrashedUnixMs,
                Label = removal.Label,
                PurgeStartedIn = removal.PurgeStartedIn.Value,
            };
        }

        return wire;
    }

    /// <summary>Returns the entry with which an incremental removes a namespace's state.</summary>
    public static Wire.NamespaceEntry CreateRemovalEntry(NamespaceId id) => new() { Pool = id.Pool, Name = id.Name };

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
            Writers =
            [
                .. wire.Writers.Select(static w => new NamespaceWriter(
                    w.Entity,
                    w.Incarnation,
                    w.Host,
                    w.SinceUnixMs,
                    new Epoch(w.Since)
                )
                {
                    Endpoint = w.Endpoint,
                    IsShared = w.Shared,
                    HasHandle = w.HasHandle,
                }),
            ],
            PreviousServers =
            [
                .. wire.PreviousServers.Select(static f => new PreviousServer(f.Name, f.Shared, f.TakenOver)),
            ],
            Publications = [.. wire.Publications],
            Removal = wire.Removal is { } removal
                ? new NamespaceTrashInfo(removal.PurgeAtMs, removal.RequestedUnixMs, removal.Label)
                {
                    PurgeStartedIn = new Epoch(removal.PurgeStartedIn),
                }
                : null,
        };
}
