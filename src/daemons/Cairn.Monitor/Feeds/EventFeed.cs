using System.Threading.Channels;
using Cairn.Messaging.Wire;

namespace Cairn.Monitor.Feeds;

/// <summary>Publishes events to all watchers, and keeps the most recent ones for watchers that join later.</summary>
internal sealed class EventFeed
{
    private const int MaxRetained = 1000;

    // A watcher that falls this far behind misses the oldest events, so that it cannot block the monitor.
    private const int MaxQueued = 1000;

    private readonly Lock _gate = new();
    private readonly Queue<ClusterEvent> _recent = [];
    private readonly List<Channel<ClusterEvent>> _watchers = [];

    public bool IsWatched
    {
        get
        {
            lock (_gate)
            {
                return _watchers.Count > 0;
            }
        }
    }

    public void Publish(ClusterEvent item)
    {
        lock (_gate)
        {
            _recent.Enqueue(item);
            if (_recent.Count > MaxRetained)
            {
                _recent.Dequeue();
            }

            foreach (Channel<ClusterEvent> watcher in _watchers)
            {
                watcher.Writer.TryWrite(item);
            }
        }
    }

    /// <summary>
    /// Returns a channel that delivers recent events and then new ones. The caller must unsubscribe when done.
    /// </summary>
    public Channel<ClusterEvent> Subscribe(int replayCount)
    {
        BoundedChannelOptions options = new(MaxQueued + MaxRetained)
        {
            FullMode = BoundedChannelFullMode.DropOldest,
            SingleReader = true,
        };
        Channel<ClusterEvent> watcher = Channel.CreateBounded<ClusterEvent>(options);

        lock (_gate)
        {
            foreach (ClusterEvent item in _recent.TakeLast(replayCount))
            {
                watcher.Writer.TryWrite(item);
            }

            _watchers.Add(watcher);
        }

        return watcher;
    }

    public void Unsubscribe(Channel<ClusterEvent> watcher)
    {
        lock (_gate)
        {
            _watchers.Remove(watcher);
        }
    }
}
