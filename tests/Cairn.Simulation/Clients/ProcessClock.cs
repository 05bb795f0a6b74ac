using Cairn.Simulation.Time;

namespace Cairn.Simulation.Clients;

/// <summary>
/// The clock of a client process. It continues while the process is frozen, and the timers that expire fire afterwards.
/// </summary>
internal sealed class ProcessClock(EventQueue events, ProcessContext context) : TimeProvider
{
    public override long TimestampFrequency => 1_000_000;

    public override TimeZoneInfo LocalTimeZone => TimeZoneInfo.Utc;

    public override long GetTimestamp() => events.NowUs;

    public override DateTimeOffset GetUtcNow() =>
        DateTimeOffset.FromUnixTimeMilliseconds(EventQueue.UnixStartMs) + TimeSpan.FromMicroseconds(events.NowUs);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        ProcessTimer timer = new(events, context, () => callback(state));
        timer.Change(dueTime, period);
        return timer;
    }

    private sealed class ProcessTimer(EventQueue events, ProcessContext context, Action callback) : ITimer
    {
        /// <summary>Incremented on each change, which invalidates the event that was scheduled before.</summary>
        private int _version;

        private bool _isDisposed;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            _version++;
            if (_isDisposed)
            {
                return false;
            }

            if (dueTime != Timeout.InfiniteTimeSpan)
            {
                int version = _version;
                long delayUs = dueTime.Ticks / TimeSpan.TicksPerMicrosecond;
                events.Schedule(delayUs, () => context.Run(() => Fire(version, period)));
            }

            return true;
        }

        public void Dispose()
        {
            _isDisposed = true;
            _version++;
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }

        private void Fire(int version, TimeSpan period)
        {
            if (version != _version)
            {
                return;
            }

            TimeSpan nextDueTime = period > TimeSpan.Zero ? period : Timeout.InfiniteTimeSpan;
            Change(nextDueTime, period);
            callback();
        }
    }
}
