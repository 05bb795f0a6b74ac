using System.Diagnostics;
using Cairn.Pg;

namespace Cairn.Osd;

/// <summary>The clocks of this process, in the form that PGs need.</summary>
internal sealed class OsdClock(TimeProvider time)
{
    private readonly long _start = time.GetTimestamp();

    public TimeProvider Time => time;

    public long MonotonicMs => (long)time.GetElapsedTime(_start).TotalMilliseconds;

    public long MonotonicUs => (long)time.GetElapsedTime(_start).TotalMicroseconds;

    public PgTime Now => new(MonotonicMs, time.GetUtcNow().ToUnixTimeMilliseconds());
}
