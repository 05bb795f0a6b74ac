using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Cairn.Messaging.Wire;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Turns a monitor's map updates into maps.</summary>
public static class MapUpdates
{
    /// <summary>Takes <paramref name="map"/> through an update, and tells <paramref name="sink"/> of every newer map on the way.</summary>
    /// <returns>The newest map.</returns>
    /// <exception cref="ForeignMapException">The monitor's maps do not descend from <paramref name="map"/>.</exception>
    /// <exception cref="OsdMapMismatchException">An incremental does not fit.</exception>
    /// <exception cref="MapFormatException">The monitor sent bytes that are no map.</exception>
    public static OsdMap? Apply(OsdMap? map, MapUpdate update, IMapSink sink)
    {
        // After a reconnect the full map may be older than ours, and its incrementals then lead past ours. A full map of the same epoch
        // means that we asked for it, because ours didn't fit.
        if (!update.Full.IsEmpty && (map is null || update.FullEpoch >= map.Epoch.Value))
        {
            OsdMap full = OsdMap.Decode(update.Full.Span);
            bool isNew = map is null || full.Epoch > map.Epoch;
            if (map is not null)
            {
                Lineage.Require(map, full, update.Past.ToPoint());
            }

            map = full;
            if (isNew)
            {
                sink.OnMap(map);
            }
        }

        foreach (Google.Protobuf.ByteString encoded in update.Incrementals)
        {
            OsdMapIncremental incremental = OsdMapIncremental.Decode(encoded.Span);
            if (map is not null && incremental.Epoch <= map.Epoch)
            {
                continue;
            }

            map = map?.Apply(incremental) ?? throw new OsdMapMismatchException($"incremental {incremental.Epoch} came before any full map");
            sink.OnMap(map);
        }

        return map;
    }

    /// <summary>A map's name as the monitors are told it.</summary>
    public static MapName? ToWire(this OsdMap? map) => map is null ? null : new MapName { Epoch = map.Epoch.Value, Digest = map.Digest };

    public static MapPoint? ToPoint(this MapName? wire) => wire is null ? null : new MapPoint(new Epoch(wire.Epoch), wire.Digest);
}
