using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Catalog;

/// <summary>Counts a handle's I/O for its heartbeats. Only the client sees the whole latency of a request.</summary>
internal sealed class VolumeLoadMeter(TimeProvider time)
{
    private readonly Lock _lock = new();
    private VolumeLoad? _load;

    /// <summary>The timestamp at which the present counts began.</summary>
    public long Since { get; private set; } = time.GetTimestamp();

    public bool IsEmpty => _load is null;

    /// <param name="started">The timestamp at which the operation began.</param>
    public void Record(bool isWrite, long bytes, long started)
    {
        ulong latencyUs = (ulong)time.GetElapsedTime(started).TotalMicroseconds;
        lock (_lock)
        {
            _load ??= new() { Reads = new(), Writes = new() };
            VolumeLoad.Types.Direction counts = isWrite ? _load.Writes : _load.Reads;
            counts.Ops++;
            counts.Bytes += (ulong)bytes;
            counts.LatencyUs += latencyUs;
        }
    }

    /// <summary>Returns the counts, or null if there was no I/O, and starts again.</summary>
    public VolumeLoad? Take()
    {
        lock (_lock)
        {
            VolumeLoad? load = _load;
            _load = null;
            if (load is not null)
            {
                load.IntervalMs = (ulong)time.GetElapsedTime(Since).TotalMilliseconds;
            }

            Since = time.GetTimestamp();
            return load;
        }
    }
}
