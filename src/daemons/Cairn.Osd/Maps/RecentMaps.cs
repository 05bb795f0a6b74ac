using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Pg.Hosting;
using Google.Protobuf;

namespace Cairn.Osd.Maps;

/// <summary>The newest maps, which all threads of the OSD may read.</summary>
internal sealed class RecentMaps
{
    /// <summary>Consecutive maps share nearly all of their memory, so that it costs little to keep many.</summary>
    private const int MapsMax = 1000;

    private const int UpdateBytesMax = GrpcChannels.MessageBytesMax / 4;

    private readonly Lock _lock = new();
    private readonly KeptMaps _maps = new(MapsMax);
    private volatile OsdMap? _newest;

    public bool IsEmpty => _newest is null;

    /// <exception cref="InvalidOperationException">There is none yet.</exception>
    public OsdMap Newest => _newest ?? throw new InvalidOperationException("no map yet");

    /// <inheritdoc cref="KeptMaps.Start"/>
    public void Start(IReadOnlyList<OsdMap> maps)
    {
        lock (_lock)
        {
            _maps.Start(maps);
            _newest = _maps.Newest;
        }
    }

    /// <inheritdoc cref="KeptMaps.Add"/>
    public void Add(OsdMap map, bool areFed)
    {
        lock (_lock)
        {
            _maps.Add(map, areFed);
            _newest = map;
        }
    }

    /// <inheritdoc cref="KeptMaps.Find"/>
    public OsdMap? Find(Epoch epoch)
    {
        lock (_lock)
        {
            return _maps.Find(epoch);
        }
    }

    /// <inheritdoc cref="KeptMaps.Range"/>
    public IReadOnlyList<OsdMap>? Range(Epoch first, Epoch last)
    {
        lock (_lock)
        {
            return _maps.Range(first, last);
        }
    }

    /// <summary>All maps that are kept, but without the oldest ones if there are more than fit into a message.</summary>
    public MapUpdate ToUpdate()
    {
        OsdMap at = Newest;
        List<ByteString> incrementals = [];
        for (long bytes = 0; bytes < UpdateBytesMax && Find(new Epoch(at.Epoch.Value - 1)) is { } before; at = before)
        {
            ReadOnlyMemory<byte> incremental = OsdMapIncremental.Between(before, at).Encode();
            incrementals.Add(UnsafeByteOperations.UnsafeWrap(incremental));
            bytes += incremental.Length;
        }

        incrementals.Reverse();
        return new MapUpdate
        {
            Full = UnsafeByteOperations.UnsafeWrap(at.Encode()),
            FullEpoch = at.Epoch.Value,
            LastEpoch = at.Epoch.Value + (uint)incrementals.Count,
            Incrementals = { incrementals },
        };
    }
}
