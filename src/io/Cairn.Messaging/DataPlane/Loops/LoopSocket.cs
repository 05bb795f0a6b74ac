using System.Net.Sockets;
using Cairn.Linux;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>What both sides of a <see cref="LoopChannel"/> share: the socket, its place in a loop, and how far its life has come.</summary>
internal sealed class LoopSocket(Socket socket, EventLoop loop, LoopChannel channel)
{
    private volatile Life _life;
    private ulong _slot;

    private enum Life
    {
        Open,

        /// <summary>It is shut down, and calls fail. Its descriptor is still valid.</summary>
        Aborted,
        Closed,
    }

    /// <summary>Guards the state of the socket and of both sides.</summary>
    public Lock Lock { get; } = new();

    public int Descriptor { get; } = (int)socket.SafeHandle.DangerousGetHandle();

    /// <summary>Whether it is a Unix socket.</summary>
    public bool IsLocal { get; } = socket.AddressFamily == AddressFamily.Unix;

    public EventLoop Loop { get; private set; } = loop;

    public bool IsOpen => _life == Life.Open;

    public bool IsClosed => _life == Life.Closed;

    public bool HasHungUp
    {
        get
        {
            lock (Lock)
            {
                return IsClosed || SocketSetup.HasHungUp(socket);
            }
        }
    }

    /// <summary>Has a loop watch the socket. That reports everything that is ready by then, so that no earlier event is lost.</summary>
    public void Join(EventLoop next, bool awaitsRoom)
    {
        Loop = next;
        _slot = next.Add(channel, Descriptor, Events(awaitsRoom));
    }

    public void Leave() => Loop.Remove(_slot, Descriptor);

    /// <summary>Sets whether the loop is told when there is room for sending. This is only for Unix sockets.</summary>
    public void WatchRoom(bool awaitsRoom) => Loop.Change(_slot, Descriptor, Events(awaitsRoom));

    /// <summary>Has the loop look at the channel in its next iteration.</summary>
    public void LookAgain() => Loop.Queue(channel);

    public void Abort()
    {
        lock (Lock)
        {
            if (!IsOpen)
            {
                return;
            }

            _life = Life.Aborted;
            Epoll.Shutdown(Descriptor);
        }

        // The loop tells those who wait. The caller can't: it may hold locks that they need.
        LookAgain();
    }

    public void Close()
    {
        lock (Lock)
        {
            if (IsClosed)
            {
                return;
            }

            _life = Life.Closed;
            Leave();
            Epoll.Shutdown(Descriptor);
        }

        socket.Dispose();
    }

    /// <summary>
    /// A Unix socket becomes writable each time its peer takes a piece of data, and would wake the sender for it. So it is watched for that
    /// only while somebody waits for room.
    /// </summary>
    private uint Events(bool awaitsRoom) =>
        Epoll.Readable | Epoll.PeerHungUp | Epoll.EdgeTriggered | (IsLocal && !awaitsRoom ? 0 : Epoll.Writable);
}
