using Cairn.Objects;

namespace Cairn.Osd.Shards;

/// <summary>
/// Tracks recent reads. A client that repeats one may have received corrupt data, because data sent directly from the
/// page cache is verified only by the client. The OSD therefore reads and verifies the data itself the second time.
/// </summary>
internal sealed class RecentReadTracker
{
    private const int Capacity = 1024;
    private readonly RequestId[] _last = new RequestId[Capacity];

    /// <summary>Records a read. It replaces the earlier read whose sequence number has the same slot.</summary>
    /// <returns>False if this read is a repeat.</returns>
    public bool TryAdd(RequestId id)
    {
        ref RequestId last = ref _last[id.Sequence % Capacity];
        bool isNew = last != id;
        last = id;
        return isNew;
    }
}
