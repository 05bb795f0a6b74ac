using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Pg.Hosting;
using Google.Protobuf;

namespace Cairn.Osd.Maps;

/// <summary>A thread-safe cache of the most recent maps.</summary>
internal sealed class SharedMapCache
{
    /// <summary>Consecutive maps share nearly all of their memory, so caching many is cheap.</summary>
    private const int MaxMaps = 1000;

    private const int MaxUpdateBytes = GrpcChannelFactory.MaxMessageBytes / 4;

    private readonly Lock _lock = new();
    private readonly OsdMapWindow _maps = new(MaxMaps);
    private volatile OsdMap? _newest;

    public bool IsEmpty => _newest is null;

    /// <exception cref="InvalidOperationException">No map has been received yet.</exception>
    public OsdMap Newest => _newest ?? throw new InvalidOperationException("no OSD map has been received yet");

    /// <inheritdoc cref="OsdMapWindow.Initialize"/>
    public void Initialize(IReadOnlyList<OsdMap> maps)
    {
        lock (_lock)
        {
            _maps.Initialize(maps);
            _newest = _maps.Newest;
        }
    }

    /// <inheritdoc cref="OsdMapWindow.Add"/>
    public void Add(OsdMap map, bool areDelivered)
    {
        lock (_lock)
        {
            _maps.Add(map, areDelivered);
            _newest = map;
        }
    }

    /// <inheritdoc cref="OsdMapWindow.Find"/>
    public OsdMap? Find(Epoch epoch)
    {
        lock (_lock)
        {
            return _maps.Find(epoch);
        }
    }

    /// <inheritdoc cref="OsdMapWindow.GetRange"/>
    public IReadOnlyList<OsdMap>? GetRange(Epoch first, Epoch last)
    {
        lock (_lock)
        {
            return _maps.GetRange(first, last);
        }
    }

    /// <summary>Returns a map, and then each earlier one that is cached.</summary>
    public IEnumerable<OsdMap> WalkBackFrom(OsdMap newest)
    {
        OsdMap? map = newest;
        while (map is not null)
        {
            yield return map;
            map = Find(new Epoch(map.Epoch.Value - 1));
        }
    }

    /// <summary>
    /// Encodes the cached maps as one full map followed by incrementals. The oldest maps are omitted if they do not all
    /// fit in a message.
    /// </summary>
    public MapUpdate ToMapUpdate()
    {
        (OsdMap oldest, List<ByteString> incrementals) = EncodeRecentIncrementals();
        return new MapUpdate
        {
            Full = UnsafeByteOperations.UnsafeWrap(oldest.Encode()),
            FullEpoch = oldest.Epoch.Value,
            LastEpoch = oldest.Epoch.Value + (uint)incrementals.Count,
            Incrementals = { incrementals },
        };
    }

    /// <summary>
    /// Encodes the differences between consecutive maps. It walks backward from the newest map, until the size limit is
    /// reached or a map is not cached.
    /// </summary>
    /// <returns>The oldest map that was reached, and the incrementals that lead from it to the newest one.</returns>
    private (OsdMap Oldest, List<ByteString> Incrementals) EncodeRecentIncrementals()
    {
        OsdMap oldest = Newest;
        List<ByteString> incrementals = [];
        long bytes = 0;
        while (bytes < MaxUpdateBytes)
        {
            OsdMap? previous = Find(new Epoch(oldest.Epoch.Value - 1));
            if (previous is null)
            {
                break;
            }

            ReadOnlyMemory<byte> incremental = OsdMapIncremental.FromDiff(previous, oldest).Encode();
            incrementals.Add(UnsafeByteOperations.UnsafeWrap(incremental));
            bytes += incremental.Length;
            oldest = previous;
        }

        incrementals.Reverse();
        return (oldest, incrementals);
    }
}
