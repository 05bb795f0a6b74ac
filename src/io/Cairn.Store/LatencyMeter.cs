using System.Diagnostics;

namespace Cairn.Store;

/// <summary>
/// How long the disk takes, for who looks now and then. To note a time costs one store into a ring, without a lock: of several
/// at once some may be lost.
/// </summary>
public sealed class LatencyMeter
{
    /// <summary>This many of the newest samples are enough for a median.</summary>
    private const int Kept = 128;

    private readonly uint[] _newestUs = new uint[Kept];
    private uint _noted;
    private uint _taken;

    /// <param name="begun">The <see cref="Stopwatch"/> timestamp when the disk operation began.</param>
    public void Note(long begun)
    {
        uint at = _noted;
        _newestUs[at % Kept] = (uint)Math.Clamp(Stopwatch.GetElapsedTime(begun).TotalMicroseconds, 1, uint.MaxValue);
        Volatile.Write(ref _noted, at + 1);
    }

    /// <summary>The median of the times noted since the last call, in microseconds; 0 if there were none.</summary>
    public long TakeMedianUs()
    {
        uint noted = Volatile.Read(ref _noted);
        uint count = Math.Min(noted - _taken, Kept);
        _taken = noted;
        uint[] times = new uint[count];
        for (uint i = 0; i < count; i++)
        {
            times[i] = _newestUs[(noted - 1 - i) % Kept];
        }

        Array.Sort(times);
        return count == 0 ? 0 : times[count / 2];
    }
}
