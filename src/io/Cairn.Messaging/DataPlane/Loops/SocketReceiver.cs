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

    /// <summary>The buffer of the receive that is waiting.</summary>
    private Memory<byte> _pendingBuffer;
    private int _wanted = 1;

    /// <summary>The socket's current <c>SO_RCVLOWAT</c>.</summary>
    private int _lowWatermark = 1;
    private int _consecutiveReceives;

    public SocketWaiter Waiter { get; } = new() { ContinuesOnThreadPool = true };

    /// <summary>Whether a call may find data or the end of the stream. The socket's lock must be held.</summary>
    private bool MayHaveInput => _readiness != Readiness.Unknown;

    /// <param name="buffer">The destination buffer.</param>
    /// <param name="wanted">
    /// The number of bytes that must arrive before the loop is woken, if the call has to wait.
    /// </param>
    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, int wanted)
    {
        _wanted = wanted;
        Waiter.Reset();
        if (TryReceiveOrMarkWaiting(buffer, out int received))
        {
            return ValueTask.FromResult(received);
        }

        return Waiter.Task;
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

        if (!MayHaveInput)
        {
            return false;
        }

        return Waiter.TryClearWaiting();
    }

    /// <summary>Records that data may be available. The socket's lock must be held.</summary>
    public void MarkReady()
    {
        if (_readiness != Readiness.Ended)
        {
            _readiness = Readiness.Ready;
        }
    }

    /// <summary>Retries the waiting receive, and completes it unless it has to wait again.</summary>
    public void RetryPendingReceive()
    {
        // The count limits how long one socket can occupy the event loop. The others have had their turn, so it
        // restarts.
        _consecutiveReceives = 0;
        Memory<byte> buffer = _pendingBuffer;
        _pendingBuffer = default;

        int received;
        try
        {
            if (!TryReceiveOrMarkWaiting(buffer, out received))
            {
                return; // The call has stored the buffer in _pendingBuffer again, and the loop will retry.
            }
        }
        catch (IOException e)
        {
            Waiter.Fail(e);
            return;
        }

        Waiter.Complete(received);
    }

    /// <summary>Receives what is available without blocking. It receives 0 bytes at the end of the stream.</summary>
    /// <returns>
    /// False if the caller must wait, either for data or until the loop has served its other sockets. <see
    /// cref="Waiter"/> is then waiting with this buffer.
    /// </returns>
    private bool TryReceiveOrMarkWaiting(Memory<byte> buffer, out int received)
    {
        while (true)
        {
            if (!socket.IsOpen)
            {
                throw new IOException("the connection was closed locally");
            }

            bool mayReceive = TryBeginReceiveOrMarkWaiting(buffer, out bool hadHungUp);
            if (!mayReceive)
            {
                received = 0;
                return false;
            }

            DataPlaneCounters.RecordReceiveCall();
            received = Epoll.Receive(socket.Descriptor, buffer.Span, out int error);
            if (received < 0)
            {
                // An interrupted call is repeated. If there was no data, the next pass normally starts waiting.
                ThrowOrPrepareRetry(error, hadHungUp);
                continue;
            }

            bool mayHaveMoreData = received >= buffer.Length;
            if (mayHaveMoreData)
            {
                // Because epoll reports data only once, the next receive must not wait for an event.
                lock (socket.Lock)
                {
                    MarkReady();
                }
            }

            return true;
        }
    }

    /// <summary>
    /// Handles a failed receive call. It throws unless the call was interrupted or found no data. If it found no
    /// data, there is usually nothing to do: the readiness was cleared before the call, so the retry waits for epoll.
    /// </summary>
    private void ThrowOrPrepareRetry(int error, bool hadHungUpBeforeCall)
    {
        if (error is not (Epoll.WouldBlock or Epoll.Interrupted))
        {
            throw Epoll.ToIOException(error);
        }

        lock (socket.Lock)
        {
            if (error == Epoll.Interrupted)
            {
                // There may still be data, so the retry must not wait.
                MarkReady();
            }
            else if (hadHungUpBeforeCall)
            {
                // Epoll had reported a hang-up, but a stream that has ended returns 0 bytes rather than WouldBlock. The
                // stream is therefore still open, and receives must be able to wait again.
                ForgetHangUp();
            }
        }
    }

    /// <summary>
    /// Leaves the state Ended, in which calls never wait. That state may have hidden an event, so one more call is made
    /// before the receiver waits again. The lock must be held.
    /// </summary>
    private void ForgetHangUp() => _readiness = Readiness.Ready;

    /// <summary>
    /// Decides whether a receive call may be made now. Otherwise the caller is marked as waiting, either for data, or
    /// until the event loop has served its other sockets. The loop later retries the receive.
    /// </summary>
    /// <param name="buffer">The buffer that the retry receives into.</param>
    /// <param name="hadHungUp">Whether epoll had reported the end of the stream.</param>
    private bool TryBeginReceiveOrMarkWaiting(Memory<byte> buffer, out bool hadHungUp)
    {
        lock (socket.Lock)
        {
            hadHungUp = _readiness == Readiness.Ended;
            if (!MayHaveInput)
            {
                // The caller must wait for data. This sets how many bytes must arrive before the kernel wakes the loop.
                UpdateWakeupThreshold();
                MarkWaiting(buffer);
                return false;
            }

            // A busy socket gets only a few receives in each turn. The count restarts when the loop retries.
            _consecutiveReceives++;
            if (_consecutiveReceives <= MaxConsecutiveReceives)
            {
                ClearReadinessBeforeCall();
                return true;
            }

            MarkWaiting(buffer);
        }

        // The turn is over. Epoll does not report the same data again, so the retry is scheduled explicitly.
        socket.Reschedule();
        return false;
    }

    /// <summary>
    /// Clears the readiness before a call, not after it, so that an event during the call is not lost. A hang-up is
    /// kept, because epoll will not report it again. The lock must be held.
    /// </summary>
    private void ClearReadinessBeforeCall()
    {
        if (_readiness != Readiness.Ended)
        {
            _readiness = Readiness.Unknown;
        }
    }

    /// <summary>Sets how much data must arrive before the kernel wakes the loop. The lock must be held.</summary>
    private void UpdateWakeupThreshold()
    {
        if (_lowWatermark != _wanted && !socket.IsClosed)
        {
            // If that much has already arrived, the kernel reports it immediately, so nothing is missed.
            _lowWatermark = _wanted;
            Epoll.SetReceiveLowWatermark(socket.Descriptor, _wanted);
        }
    }

    /// <summary>Records that the caller is waiting to receive into this buffer. The lock must be held.</summary>
    private void MarkWaiting(Memory<byte> buffer)
    {
        _pendingBuffer = buffer;
        Waiter.MarkWaiting();
    }
}
