using System.Runtime.InteropServices;
using Cairn.Linux;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>The sending half of a <see cref="LoopChannel"/>. It supports one caller at a time.</summary>
internal sealed class SocketSender(LoopSocket socket, Readiness initialReadiness) : IDisposable
{
    /// <summary>
    /// After a partial send, a remainder of up to this size is sent on the loop's thread. A larger one is sent on the
    /// thread pool, because copying it into the kernel would delay the loop's other sockets.
    /// </summary>
    private const int MaxInlineRemainder = 128 << 10;

    /// <summary>The maximum number of parts that one system call sends.</summary>
    private const int MaxPartsPerCall = 64;

    private volatile Readiness _readiness = initialReadiness;
    private Timer? _stallTimer;

    public SocketWaiter Waiter { get; } = new() { ContinuesOnThreadPool = true };

    /// <summary>
    /// The largest remainder that is sent on the loop's thread. It is -1 until the handshake is complete, so that the
    /// sender always continues on the thread pool.
    /// </summary>
    private long InlineRemainder { get; set; } = -1;

    /// <inheritdoc cref="LoopChannel.StallTimeout"/>
    public TimeSpan StallTimeout { private get; set; } = Timeout.InfiniteTimeSpan;

    private bool MayBeWritable => _readiness != Readiness.Unknown;

    public void MarkEstablished() => InlineRemainder = MaxInlineRemainder;

    public ValueTask SendAsync(ReadOnlyMemory<byte> bytes)
    {
        int sent = SendNonBlocking(bytes.Span);
        return sent == bytes.Length ? ValueTask.CompletedTask : SendRemainderAsync(bytes[sent..]);
    }

    public ValueTask SendAsync(List<ArraySegment<byte>> parts)
    {
        long total = 0;
        foreach (ArraySegment<byte> part in parts)
        {
            total += part.Count;
        }

        long sent = SendNonBlocking(CollectionsMarshal.AsSpan(parts), bytesToSkip: 0);
        return sent == total ? ValueTask.CompletedTask : SendRemainderAsync(parts, sent, total);
    }

    public async ValueTask SendAsync(FileRange range)
    {
        long offset = range.Offset;
        int left = range.Length;
        while (true)
        {
            int sent = SendNonBlocking(range.File, offset, left);
            offset += sent;
            left -= sent;
            if (left == 0)
            {
                return;
            }

            await WaitUntilWritableAsync(left).ConfigureAwait(false);
        }
    }

    /// <summary>Records the events reported by epoll. The socket's lock must be held.</summary>
    /// <returns>
    /// True if a send is pending, in which case the caller must complete <see cref="Waiter"/> after releasing the lock.
    /// </returns>
    public bool OnEvents(uint events)
    {
        bool isWritableOrBroken = (events & (Epoll.Writable | Epoll.HungUp | Epoll.Failed)) != 0;
        if (isWritableOrBroken)
        {
            MarkReady();
        }

        // The socket may also have been marked as ready before these events, for example by a move to another loop.
        if (!MayBeWritable)
        {
            return false;
        }

        bool wasSendWaiting = Waiter.TryClearWaiting();
        if (wasSendWaiting)
        {
            StopWatchingUnixSocket();
        }

        return wasSendWaiting;
    }

    /// <summary>
    /// A Unix socket is watched for writability, and for a stalled peer, only while a send is waiting. It would
    /// otherwise wake the loop each time its peer reads some data.
    /// </summary>
    private void StopWatchingUnixSocket()
    {
        if (socket.IsLocal && !socket.IsClosed)
        {
            socket.SetWriteInterest(watchWritable: false);
            _stallTimer?.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }
    }

    public void MarkReady() => _readiness = Readiness.Ready;

    /// <summary>Completes when a partial send can be retried. The task's value has no meaning.</summary>
    /// <param name="remainder">The number of bytes that are left to send.</param>
    public ValueTask<int> WaitUntilWritableAsync(long remainder)
    {
        lock (socket.Lock)
        {
            // There is nothing to wait for if the socket is writable again, or if the retry is bound to fail.
            if (MayBeWritable || !socket.IsOpen)
            {
                return ValueTask.FromResult(0);
            }

            // Sending a large remainder on the loop's thread would delay its other sockets.
            Waiter.ContinuesOnThreadPool = remainder > InlineRemainder;
            Waiter.Reset();
            Waiter.MarkWaiting();

            // A Unix socket is watched for writability only while a send waits, or every read by its peer would wake
            // the loop. The timer aborts the socket if the peer stops reading.
            if (socket.IsLocal)
            {
                socket.SetWriteInterest(watchWritable: true);
                StartStallTimer();
            }

            return Waiter.Task;
        }
    }

    public void Dispose() => _stallTimer?.Dispose();

    /// <summary>Aborts the socket unless it becomes writable within <see cref="StallTimeout"/>.</summary>
    private void StartStallTimer()
    {
        _stallTimer ??= new Timer(
            static state => ((LoopSocket)state!).Abort(),
            socket,
            dueTime: Timeout.InfiniteTimeSpan,
            period: Timeout.InfiniteTimeSpan
        );
        _stallTimer.Change(StallTimeout, Timeout.InfiniteTimeSpan);
    }

    /// <summary>Sends as much as the socket accepts now, and returns the number of bytes, which may be 0.</summary>
    private int SendNonBlocking(ReadOnlySpan<byte> bytes)
    {
        while (true)
        {
            // The readiness is reset before the call, so that an epoll event during the call is not lost.
            _readiness = Readiness.Unknown;
            DataPlaneCounters.RecordSendCall();
            int sent = Epoll.Send(socket.Descriptor, bytes, out int error);
            if (sent >= 0)
            {
                return sent;
            }

            if (error == Epoll.WouldBlock)
            {
                return 0;
            }

            if (error != Epoll.Interrupted)
            {
                throw Epoll.ToIOException(error);
            }
        }
    }

    /// <summary>
    /// Sends as much of a file range as the socket accepts now, and returns the number of bytes, which may be 0. It
    /// also updates the readiness: Ready lets the next send proceed at once, and Unknown makes it wait for epoll.
    /// </summary>
    private int SendNonBlocking(SafeHandle file, long offset, int length)
    {
        while (true)
        {
            // The readiness is reset before the call, so that an epoll event during the call is not lost.
            _readiness = Readiness.Unknown;
            DataPlaneCounters.RecordSendCall();
            int sent = Epoll.SendFile(socket.Descriptor, file, offset, length, out int error);

            // The sendfile call returns 0 only at the end of the file. A full socket is reported as WouldBlock.
            if (sent == 0)
            {
                throw new EndOfStreamException($"cannot send file data: the file ends before offset {offset + length}");
            }

            if (sent > 0)
            {
                // The call may have stopped early although the socket was still writable, in which case no event would
                // follow.
                _readiness = Readiness.Ready;
                return sent;
            }

            if (error == Epoll.WouldBlock)
            {
                return 0; // Leave the readiness unchanged, because an event may have set it during the call.
            }

            // A call that a signal has interrupted is repeated.
            if (error != Epoll.Interrupted)
            {
                throw Epoll.ToIOException(error);
            }
        }
    }

    /// <summary>
    /// Sends as much of the parts as one scatter-gather system call accepts now, and returns the number of bytes.
    /// </summary>
    /// <param name="parts">All parts of the send.</param>
    /// <param name="bytesToSkip">The number of bytes that have already been sent.</param>
    private unsafe long SendNonBlocking(Span<ArraySegment<byte>> parts, long bytesToSkip)
    {
        IoVector* vectors = stackalloc IoVector[MaxPartsPerCall];
        GCHandle* pins = stackalloc GCHandle[MaxPartsPerCall];
        int vectorCount = 0;
        long offeredBytes = 0;
        try
        {
            // Each unsent part becomes a vector. Its array stays pinned until the kernel has copied it.
            for (int i = 0; i < parts.Length && vectorCount < MaxPartsPerCall; i++)
            {
                ArraySegment<byte> part = parts[i];
                if (bytesToSkip >= part.Count)
                {
                    bytesToSkip -= part.Count; // An earlier call has sent all of this part.
                    continue;
                }

                pins[vectorCount] = GCHandle.Alloc(part.Array, GCHandleType.Pinned);
                vectors[vectorCount] = CreateVector(pins[vectorCount], part, bytesToSkip);
                offeredBytes += vectors[vectorCount].Length;
                vectorCount++;
                bytesToSkip = 0; // Only the first vector can start in the middle of its part.
            }

            return SendVectors(new ReadOnlySpan<IoVector>(vectors, vectorCount), offeredBytes);
        }
        finally
        {
            for (int i = 0; i < vectorCount; i++)
            {
                pins[i].Free();
            }
        }
    }

    /// <summary>Describes the unsent end of a part whose array has been pinned.</summary>
    private static unsafe IoVector CreateVector(GCHandle pin, ArraySegment<byte> part, long sentBytes)
    {
        byte* partStart = (byte*)pin.AddrOfPinnedObject() + part.Offset;
        return new IoVector { Start = partStart + sentBytes, Length = part.Count - (nint)sentBytes };
    }

    /// <summary>
    /// Makes one vectored send, and returns the number of bytes that the socket accepted, which may be 0. It also
    /// updates the readiness: Ready lets the next send proceed at once, and Unknown makes it wait for epoll.
    /// </summary>
    private long SendVectors(ReadOnlySpan<IoVector> vectors, long offeredBytes)
    {
        while (true)
        {
            // The readiness is reset before the call, so that an epoll event during the call is not lost.
            _readiness = Readiness.Unknown;
            DataPlaneCounters.RecordSendCall();
            long sent = Epoll.Send(socket.Descriptor, vectors, out int error);
            if (sent == offeredBytes)
            {
                // Epoll reports only the change from full to writable. A partial send has filled the socket, so an
                // event will follow. After a complete send, there may be none.
                _readiness = Readiness.Ready;
            }

            if (sent >= 0)
            {
                return sent;
            }

            if (error == Epoll.WouldBlock)
            {
                return 0;
            }

            if (error != Epoll.Interrupted)
            {
                throw Epoll.ToIOException(error);
            }
        }
    }

    private async ValueTask SendRemainderAsync(ReadOnlyMemory<byte> remainder)
    {
        while (remainder.Length > 0)
        {
            await WaitUntilWritableAsync(remainder.Length).ConfigureAwait(false);
            int sent = SendNonBlocking(remainder.Span);
            remainder = remainder[sent..];
        }
    }

    private async ValueTask SendRemainderAsync(List<ArraySegment<byte>> parts, long sent, long total)
    {
        while (sent < total)
        {
            await WaitUntilWritableAsync(total - sent).ConfigureAwait(false);
            sent += SendNonBlocking(CollectionsMarshal.AsSpan(parts), bytesToSkip: sent);
        }
    }
}
