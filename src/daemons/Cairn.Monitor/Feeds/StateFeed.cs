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
    private TaskCompletionSource _nextEpoch = CreateSignal();

    // The encoded map is cached for new subscribers, because it changes only once per epoch.
    private Epoch _encodedEpoch;
    private byte[]? _encodedMap;

    public MonitorState State => Volatile.Read(ref _state);

    public void Publish(MonitorState state)
    {
        TaskCompletionSource signal;
        lock (_gate)
        {
            bool isNewEpoch = state.Epoch != _state.Epoch;
            Volatile.Write(ref _state, state);
            if (!isNewEpoch)
            {
                return;
            }

            signal = _nextEpoch;
            _nextEpoch = CreateSignal();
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

                next = _nextEpoch.Task;
            }

            await next.WaitAsync(cancellationToken);
        }
    }

    /// <summary>Returns the canonical encoding of a map.</summary>
    public ReadOnlyMemory<byte> GetEncodedMap(OsdMap map)
    {
        lock (_gate)
        {
            if (_encodedEpoch != map.Epoch)
            {
                _encodedMap = map.Encode();
                _encodedEpoch = map.Epoch;
            }

            return _encodedMap;
        }
    }

    private static TaskCompletionSource CreateSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);
}
