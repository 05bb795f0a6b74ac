using System.Net.Sockets;
using Cairn.Linux;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// The state shared by both sides of a <see cref="LoopChannel"/>: the socket, its slot in a loop, and its lifecycle
/// state.
/// </summary>
internal sealed class LoopSocket(Socket socket, EventLoop loop, LoopChannel channel)
{
    private volatile LifecycleState _lifecycleState;
    private ulong _slotHandle;

    private enum LifecycleState
    {
        Open,

        /// <summary>The socket is shut down and calls fail. Its descriptor is still valid.</summary>
        Aborted,
        Closed,
    }

    /// <summary>Guards the state of the socket and of both sides.</summary>
    public Lock Lock { get; } = new();

    public int Descriptor { get; } = (int)socket.SafeHandle.DangerousGetHandle();

    /// <summary>Whether it is a Unix socket.</summary>
    public bool IsLocal { get; } = socket.AddressFamily == AddressFamily.Unix;

    public EventLoop Loop { get; private set; } = loop;

    public bool IsOpen => _lifecycleState == LifecycleState.Open;

    public bool IsClosed => _lifecycleState == LifecycleState.Closed;

    public bool HasHungUp
    {
        get
        {
            lock (Lock)
            {
                return IsClosed || SocketConfigurator.HasHungUp(socket);
            }
        }
    }

    /// <summary>
    /// Registers the socket with a loop. epoll then reports everything that is already ready, so no earlier event is
    /// lost.
    /// </summary>
    public void Register(EventLoop next, bool watchWritable)
    {
        Loop = next;
        _slotHandle = next.RegisterChannel(channel, Descriptor, GetEventMask(watchWritable));
    }

    public void Unregister() => Loop.UnregisterChannel(_slotHandle, Descriptor);

    /// <summary>
    /// Sets whether the loop is notified when the socket becomes writable. Used only for Unix sockets.
    /// </summary>
    public void SetWriteInterest(bool watchWritable) =>
        Loop.ModifyChannelEvents(_slotHandle, Descriptor, GetEventMask(watchWritable));

    /// <summary>Schedules the channel for the loop's next iteration.</summary>
    public void Reschedule() => Loop.Queue(channel);

    /// <summary>Shuts down the socket, so that pending and later calls fail. The descriptor stays valid.</summary>
    public void Abort()
    {
        lock (Lock)
        {
            if (!IsOpen)
            {
                return;
            }

            _lifecycleState = LifecycleState.Aborted;
            Epoll.Shutdown(Descriptor);
        }

        // The loop completes the waiters. The caller cannot, because it may hold locks that they need.
        Reschedule();
    }

    public void Close()
    {
        lock (Lock)
        {
            if (IsClosed)
            {
                return;
            }

            _lifecycleState = LifecycleState.Closed;
            Unregister();
            Epoll.Shutdown(Descriptor);
        }

        socket.Dispose();
    }

    /// <summary>
    /// Returns the events to monitor. A Unix socket becomes writable each time its peer reads some data, which would
    /// wake the sender needlessly, so writability is monitored only while a sender is waiting.
    /// </summary>
    private uint GetEventMask(bool watchWritable)
    {
        uint events = Epoll.Readable | Epoll.PeerHungUp | Epoll.EdgeTriggered;
        if (!IsLocal || watchWritable)
        {
            events |= Epoll.Writable;
        }

        return events;
    }
}
