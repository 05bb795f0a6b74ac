using System.Collections.Immutable;
using Google.Protobuf;

namespace Cairn.Maps.Namespaces;

/// <summary>Encodes and decodes the map's state of namespaces.</summary>
internal static class NamespaceCodec
{
    public static byte[] Encode(NamespaceState state) => new Wire.OsdMapFull { Namespaces = { ToWire(state) } }.ToByteArray();

    public static Wire.NamespaceEntry ToWire(NamespaceState state)
    {
        var wire = new Wire.NamespaceEntry { Pool = state.Id.Pool, Name = state.Id.Name, ChangedIn = state.Generation.Value };
        wire.Writers.AddRange(state.Writers.Select(static w => new Wire.NamespaceWriter
        {
            Entity = w.Entity,
            Incarnation = w.Incarnation,
            Host = w.Host,
            SinceUnixMs = w.SinceUnixMs,
            Since = w.Since.Value,
            Place = w.Place,
            Shares = w.Shares,
        }));
        wire.Former.AddRange(
            state.Former.Select(static f => new Wire.FormerPlace { Name = f.Name, Shares = f.Shares, Taken = f.IsTaken }));
        if (state.Removal is { } removal)
        {
            wire.Removal = new Wire.NamespaceRemoval
            {
                DueMs = removal.DueMs,
                OrderedUnixMs = removal.OrderedUnixMs,
                Label = removal.Label,
                Note = ByteString.CopyFrom(removal.Note.AsSpan()),
                GoingSince = removal.GoingSince.Value,
            };
        }

        return wire;
    }

    /// <summary>The entry by which an incremental removes a namespace's state.</summary>
    public static Wire.NamespaceEntry Gone(NamespaceId id) => new() { Pool = id.Pool, Name = id.Name };

    public static ImmutableSortedDictionary<NamespaceId, NamespaceState> Apply(
        ImmutableSortedDictionary<NamespaceId, NamespaceState> old, IReadOnlyCollection<Wire.NamespaceEntry> changes)
    {
        if (changes.Count == 0)
        {
            return old;
        }

        ImmutableSortedDictionary<NamespaceId, NamespaceState>.Builder now = old.ToBuilder();
        foreach (Wire.NamespaceEntry change in changes)
        {
            var id = new NamespaceId(change.Pool, change.Name);
            if (change.ChangedIn == 0)
            {
                now.Remove(id);
            }
            else
            {
                now[id] = FromWire(id, change);
            }
        }

        return now.ToImmutable();
    }

    private static NamespaceState FromWire(NamespaceId id, Wire.NamespaceEntry wire) => new(id)
    {
        Generation = new Epoch(wire.ChangedIn),
        Writers =
        [
            .. wire.Writers.Select(static w => new NamespaceWriter(w.Entity, w.Incarnation, w.Host, w.SinceUnixMs, new Epoch(w.Since))
            {
                Place = w.Place,
                Shares = w.Shares,
            }),
        ],
        Former = [.. wire.Former.Select(static f => new FormerPlace(f.Name, f.Shares, f.Taken))],
        Removal = wire.Removal is { } removal
            ? new NamespaceRemoval(removal.DueMs, removal.OrderedUnixMs, removal.Label, [.. removal.Note.Span])
            {
                GoingSince = new Epoch(removal.GoingSince),
            }
            : null,
    };
}
