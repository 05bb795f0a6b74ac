using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Applies map updates from a monitor.</summary>
public static class MapUpdateApplier
{
    /// <summary>
    /// Applies an update to <paramref name="map"/> and passes each newer map to <paramref name="sink"/>.
    /// </summary>
    /// <returns>The newest map.</returns>
    /// <exception cref="DivergentMapException">
    /// The monitor's maps do not descend from <paramref name="map"/>.
    /// </exception>
    /// <exception cref="OsdMapMismatchException">An incremental map does not apply.</exception>
    /// <exception cref="MapFormatException">The monitor sent a malformed map.</exception>
    public static OsdMap? Apply(OsdMap? map, MapUpdate update, IMapSink sink)
    {
        if (!update.Full.IsEmpty)
        {
            map = ApplyFullMap(map, update, sink);
        }

        foreach (ByteString encoded in update.Incrementals)
        {
            OsdMapIncremental incremental = OsdMapIncremental.Decode(encoded.Span);
            if (map is null)
            {
                throw new OsdMapMismatchException(
                    $"received the incremental map for epoch {incremental.Epoch} before any full map"
                );
            }

            if (incremental.Epoch <= map.Epoch)
            {
                continue;
            }

            map = map.Apply(incremental);
            sink.OnMap(map);
        }

        return map;
    }

    /// <summary>Returns the epoch and digest that identify a map to the monitors.</summary>
    public static MapId? ToWire(this OsdMap? map) =>
        map is null ? null : new MapId { Epoch = map.Epoch.Value, Digest = map.Digest };

    public static MapVersion? ToMapVersion(this MapId? wire) =>
        wire is null ? null : new MapVersion(new Epoch(wire.Epoch), wire.Digest);

    /// <summary>Replaces the current map, if any, with the update's full map, unless that is older.</summary>
    /// <returns>The map to which the update's incrementals are then applied.</returns>
    private static OsdMap ApplyFullMap(OsdMap? current, MapUpdate update, IMapSink sink)
    {
        // After a reconnect, the full map may be older than ours, and the incrementals that follow it advance beyond
        // ours.
        if (current is not null && update.FullEpoch < current.Epoch.Value)
        {
            return current;
        }

        OsdMap full = OsdMap.Decode(update.Full.Span);
        if (current is not null)
        {
            // This throws unless the full map continues the same sequence of maps as ours.
            MapLineage.RequireDescendant(current, full, update.Ancestor.ToMapVersion());
        }

        // A full map of the current epoch means that we requested it because an incremental did not apply. It replaces
        // our map, but it is not new to the sink.
        if (current is null || full.Epoch > current.Epoch)
        {
            sink.OnMap(full);
        }

        return full;
    }
}
