using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>The receiving half of a <see cref="LoopChannel"/>. It supports one caller at a time.</summary>
/// <remarks>
/// A receive that does not fill its buffer has drained the socket, so no second call is needed to find that out.
/// </remarks>
internal sealed class SocketReceiver(LoopSocket socket)
{
    /// <summary>After this many consecutive receives, the loop serves its other sockets.</summary>
    private const int MaxConsecutiveReceives = 4;

    private Readiness _readiness = Readiness.Ready;
    private Memory<byte> _buffer;
    private int _wanted = 1;
    private int _lowWater = 1;
    private int _consecutiveReceives;

    public SocketWaiter Waiter { get; } = new() { ContinuesOnThreadPool = true };

    /// <param name="buffer">The destination buffer.</param>
    /// <param name="wanted">
    /// The number of bytes that must arrive before the loop is woken, if the call has to wait.
    /// </param>
    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, int wanted)
    {
        _wanted = wanted;
        Waiter.Reset();
        return TryReceive(buffer, out int received) ? ValueTask.FromResult(received) : Waiter.Task;
    }

    /// <summary>Records the events reported by epoll. The socket's lock must be held.</summary>
    /// <returns>
    /// True if a receive is pending, in which case the caller must call <see cref="RetryPendingReceive"/> after
    /// releasing the lock.
    /// </returns>
    public bool OnEvents(uint events)
    {
        if ((events & (Epoll.HungUp | Epoll.PeerHungUp | Epoll.Failed)) != 0)
        {
            _readiness = Readiness.Ended;
        }
        else if ((events & Epoll.Readable) != 0)
        {
            MarkReady();
        }

        return _readiness != Readiness.Unknown && Waiter.TryClearWaiting();
    }

    /// <summary>Records that data may be available. The socket's lock must be held.</summary>
    public void MarkReady() => _readiness = _readiness == Readiness.Ended ? Readiness.Ended : Readiness.Ready;

    public void RetryPendingReceive()
    {
        _consecutiveReceives = 0;
        Memory<byte> buffer = _buffer;
        _buffer = default;
        int received;
        try
        {
            if (!TryReceive(buffer, out received))
            {
                return;
            }
        }
        catch (IOException e)
        {
            Waiter.Complete(0, e);
            return;
        }

        Waiter.Complete(received, null);
    }

    /// <returns>
    /// False if no data is available, in which case <see cref="Waiter"/> is now waiting with this buffer.
    /// </returns>
    private bool TryReceive(Memory<byte> buffer, out int received)
    {
        while (true)
        {
            if (!socket.IsOpen)
            {
                throw new IOException("the connection was closed locally");
            }

            Readiness before = BeginReceive(buffer);
            if (before == Readiness.Unknown)
            {
                received = 0;
                return false;
            }

            DataPlaneCounters.RecordReceiveCall();
            received = Epoll.Receive(socket.Descriptor, buffer.Span, out int error);
            if (received >= 0 && received < buffer.Length)
            {
                return true;
            }

            if (received < 0 && error is not (Epoll.WouldBlock or Epoll.Interrupted))
            {
                throw Epoll.ToIOException(error);
            }

            lock (socket.Lock)
            {
                if (error != Epoll.WouldBlock)
                {
                    MarkReady(); // The buffer is full or the call was interrupted, so there may be more data.
                }
                else if (before == Readiness.Ended)
                {
                    // The event did not mean the end of the stream. One more attempt covers any event raised during the
                    // call.
                    _readiness = Readiness.Ready;
                }
            }

            if (received >= 0)
            {
                return true;
            }
        }
    }

    /// <returns>
    /// The previous readiness. <see cref="Readiness.Unknown"/> means that the caller must wait, either for data or
    /// until the loop has served its other sockets.
    /// </returns>
    private Readiness BeginReceive(Memory<byte> buffer)
    {
        Readiness before;
        lock (socket.Lock)
        {
            before = _readiness;
            if (before != Readiness.Unknown && ++_consecutiveReceives <= MaxConsecutiveReceives)
            {
                _readiness = before == Readiness.Ended ? Readiness.Ended : Readiness.Unknown;
                return before;
            }

            if (before == Readiness.Unknown && _lowWater != _wanted && !socket.IsClosed)
            {
                // If that much has already arrived, the kernel reports it immediately, so nothing is missed.
                _lowWater = _wanted;
                Epoll.SetReceiveLowWatermark(socket.Descriptor, _wanted);
            }

            _buffer = buffer;
            Waiter.MarkWaiting();
        }

        if (before != Readiness.Unknown)
        {
            socket.Reschedule();
        }

        return Readiness.Unknown;
    }
}
