using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>The receiving half of a <see cref="LoopChannel"/>. One caller at a time uses it.</summary>
/// <remarks>A receive that does not fill its buffer has taken everything, and needs no second call to find that out.</remarks>
internal sealed class ReceiveSide(LoopSocket socket)
{
    /// <summary>After this many receives in a row, the loop looks after its other sockets.</summary>
    private const int ReceivesInRowMax = 4;

    private Readiness _readiness = Readiness.Ready;
    private Memory<byte> _buffer;
    private int _wanted = 1;
    private int _lowWater = 1;
    private int _receivesInRow;

    public LoopWait Caller { get; } = new() { RunsElsewhere = true };

    /// <param name="buffer">Where the bytes go.</param>
    /// <param name="wanted">If it has to wait, the loop is woken only when so many bytes have arrived.</param>
    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, int wanted)
    {
        _wanted = wanted;
        Caller.Reset();
        return TryReceive(buffer, out int received) ? ValueTask.FromResult(received) : Caller.Task;
    }

    /// <summary>Notes what epoll has reported. The caller holds the socket's lock.</summary>
    /// <returns>True: somebody waits, and the caller has to call <see cref="Retry"/> without the lock.</returns>
    public bool OnEvents(uint events)
    {
        if ((events & (Epoll.HungUp | Epoll.PeerHungUp | Epoll.Failed)) != 0)
        {
            _readiness = Readiness.Ended;
        }
        else if ((events & Epoll.Readable) != 0)
        {
            NoteReady();
        }

        return _readiness != Readiness.Unknown && Caller.TryTake();
    }

    /// <summary>Notes that there may be something to receive. The caller holds the socket's lock.</summary>
    public void NoteReady() => _readiness = _readiness == Readiness.Ended ? Readiness.Ended : Readiness.Ready;

    public void Retry()
    {
        _receivesInRow = 0;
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
            Caller.Complete(0, e);
            return;
        }

        Caller.Complete(received, null);
    }

    /// <returns>False: nothing has arrived, and <see cref="Caller"/> now waits with this buffer.</returns>
    private bool TryReceive(Memory<byte> buffer, out int received)
    {
        while (true)
        {
            if (!socket.IsOpen)
            {
                throw new IOException("the connection was closed on this side");
            }

            Readiness before = BeginReceive(buffer);
            if (before == Readiness.Unknown)
            {
                received = 0;
                return false;
            }

            DataPlaneCounters.CountReceive();
            received = Epoll.Receive(socket.Descriptor, buffer.Span, out int error);
            if (received >= 0 && received < buffer.Length)
            {
                return true;
            }

            if (received < 0 && error is not (Epoll.WouldBlock or Epoll.Interrupted))
            {
                throw Epoll.Failure(error);
            }

            lock (socket.Lock)
            {
                if (error != Epoll.WouldBlock)
                {
                    NoteReady(); // The buffer is full, or the call was interrupted: there may be more.
                }
                else if (before == Readiness.Ended)
                {
                    _readiness = Readiness.Ready; // The report was not of an end. One more try covers an event during the call.
                }
            }

            if (received >= 0)
            {
                return true;
            }
        }
    }

    /// <returns>
    /// What was known of the socket. <see cref="Readiness.Unknown"/>: the caller has to wait, for data or until the loop has looked after
    /// its other sockets.
    /// </returns>
    private Readiness BeginReceive(Memory<byte> buffer)
    {
        Readiness before;
        lock (socket.Lock)
        {
            before = _readiness;
            if (before != Readiness.Unknown && ++_receivesInRow <= ReceivesInRowMax)
            {
                _readiness = before == Readiness.Ended ? Readiness.Ended : Readiness.Unknown;
                return before;
            }

            if (before == Readiness.Unknown && _lowWater != _wanted && !socket.IsClosed)
            {
                // If as much has arrived by now, the kernel reports it at once, so that nothing is missed.
                _lowWater = _wanted;
                Epoll.SetLowWater(socket.Descriptor, _wanted);
            }

            _buffer = buffer;
            Caller.Wait();
        }

        if (before != Readiness.Unknown)
        {
            socket.LookAgain();
        }

        return Readiness.Unknown;
    }
}
