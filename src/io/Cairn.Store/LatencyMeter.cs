using System.Diagnostics;

namespace Cairn.Store;

/// <summary>
/// Samples disk latency for periodic polling. Recording a sample is a single lock-free store into a ring buffer, so
/// concurrent samples may be lost.
/// </summary>
public sealed class LatencyMeter
{
    /// <summary>The number of recent samples retained, which is enough for a median.</summary>
    private const int MaxSamples = 128;

    private readonly uint[] _samplesUs = new uint[MaxSamples];
    private uint _recorded;
    private uint _consumed;

    /// <param name="startedAt">The <see cref="Stopwatch"/> timestamp when the disk operation began.</param>
    public void Record(long startedAt)
    {
        uint index = _recorded;
        double elapsedUs = Stopwatch.GetElapsedTime(startedAt).TotalMicroseconds;
        _samplesUs[index % MaxSamples] = (uint)Math.Clamp(elapsedUs, 1, uint.MaxValue);
        Volatile.Write(ref _recorded, index + 1);
    }

    /// <summary>
    /// Returns the median of the samples recorded since the last call, in microseconds, or 0 if there were none.
    /// </summary>
    public long GetMedianUsAndReset()
    {
        uint recorded = Volatile.Read(ref _recorded);
        uint count = Math.Min(recorded - _consumed, MaxSamples);
        _consumed = recorded;
        if (count == 0)
        {
            return 0;
        }

        uint[] recentUs = new uint[count];
        for (uint i = 0; i < count; i++)
        {
            recentUs[i] = _samplesUs[(recorded - 1 - i) % MaxSamples];
        }

        Array.Sort(recentUs);
        return recentUs[count / 2];
    }
}
