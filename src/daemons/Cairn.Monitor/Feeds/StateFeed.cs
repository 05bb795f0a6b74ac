using Cairn.Maps;
using Cairn.Monitor.State;

namespace Cairn.Monitor.Feeds;

/// <summary>
/// Holds the latest state that this monitor has applied, and wakes the tasks that wait for the next epoch.
/// </summary>
internal sealed class StateFeed
{
    private readonly Lock _gate = new();
    private MonitorState _state = MonitorState.Empty;
    private TaskCompletionSource _next = CreateSignal();

    // The encoded map is cached for new subscribers, because it changes only once per epoch.
    private (Epoch Epoch, byte[] Bytes) _full;

    public MonitorState State => Volatile.Read(ref _state);

    public void Publish(MonitorState state)
    {
        TaskCompletionSource signal;
        lock (_gate)
        {
            bool newEpoch = state.Epoch != _state.Epoch;
            Volatile.Write(ref _state, state);
            if (!newEpoch)
            {
                return;
            }

            signal = _next;
            _next = CreateSignal();
        }

        signal.TrySetResult();
    }

    /// <summary>Waits until the state has at least this epoch, and returns it.</summary>
    public async ValueTask<MonitorState> WaitForEpochAsync(Epoch epoch, CancellationToken cancellationToken)
    {
        while (true)
        {
            Task next;
            lock (_gate)
            {
                if (_state.Epoch >= epoch)
                {
                    return _state;
                }

                next = _next.Task;
            }

            await next.WaitAsync(cancellationToken);
        }
    }

    /// <summary>Returns the canonical encoding of a map.</summary>
    public ReadOnlyMemory<byte> GetEncodedMap(OsdMap map)
    {
        lock (_gate)
        {
            if (_full.Epoch != map.Epoch)
            {
                _full = (map.Epoch, map.Encode());
            }

            return _full.Bytes;
        }
    }

    private static TaskCompletionSource CreateSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);
}
