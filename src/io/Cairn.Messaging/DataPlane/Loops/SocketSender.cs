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

    private volatile Readiness _readiness = initialReadiness;
    private Timer? _stallTimer;

    public SocketWaiter Waiter { get; } = new() { ContinuesOnThreadPool = true };

    /// <summary>
    /// With a larger remainder, and until the handshake is complete, the sender continues on the thread pool.
    /// </summary>
    private long InlineRemainder { get; set; } = -1;

    /// <inheritdoc cref="LoopChannel.StallTimeout"/>
    public TimeSpan StallTimeout { private get; set; } = Timeout.InfiniteTimeSpan;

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

        long sent = SendNonBlocking(CollectionsMarshal.AsSpan(parts), 0);
        return sent == total ? ValueTask.CompletedTask : SendRemainderAsync(parts, sent, total);
    }

    public async ValueTask SendAsync(FileRange range)
    {
        (long offset, int left) = (range.Offset, range.Length);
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
        if ((events & (Epoll.Writable | Epoll.HungUp | Epoll.Failed)) != 0)
        {
            MarkReady();
        }

        if (_readiness == Readiness.Unknown || !Waiter.TryClearWaiting())
        {
            return false;
        }

        if (socket.IsLocal && !socket.IsClosed)
        {
            socket.SetWriteInterest(watchWritable: false);
            _stallTimer?.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        return true;
    }

    public void MarkReady() => _readiness = Readiness.Ready;

    /// <summary>Completes when a partial send can be retried.</summary>
    public ValueTask<int> WaitUntilWritableAsync(long remainder)
    {
        lock (socket.Lock)
        {
            if (_readiness != Readiness.Unknown || !socket.IsOpen)
            {
                return ValueTask.FromResult(0);
            }

            Waiter.ContinuesOnThreadPool = remainder > InlineRemainder;
            Waiter.Reset();
            Waiter.MarkWaiting();
            if (socket.IsLocal)
            {
                socket.SetWriteInterest(watchWritable: true);
                _stallTimer ??= new Timer(
                    static s => ((LoopSocket)s!).Abort(),
                    socket,
                    Timeout.InfiniteTimeSpan,
                    Timeout.InfiniteTimeSpan
                );
                _stallTimer.Change(StallTimeout, Timeout.InfiniteTimeSpan);
            }

            return Waiter.Task;
        }
    }

    public void Dispose() => _stallTimer?.Dispose();

    private int SendNonBlocking(ReadOnlySpan<byte> bytes)
    {
        while (true)
        {
            _readiness = Readiness.Unknown;
            DataPlaneCounters.RecordSendCall();
            int sent = Epoll.Send(socket.Descriptor, bytes, out int error);
            if (sent >= 0 || error == Epoll.WouldBlock)
            {
                return Math.Max(0, sent);
            }

            if (error != Epoll.Interrupted)
            {
                throw Epoll.ToIOException(error);
            }
        }
    }

    private int SendNonBlocking(SafeHandle file, long offset, int length)
    {
        while (true)
        {
            _readiness = Readiness.Unknown;
            DataPlaneCounters.RecordSendCall();
            int sent = Epoll.SendFile(socket.Descriptor, file, offset, length, out int error);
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

            if (error != Epoll.Interrupted)
            {
                throw Epoll.ToIOException(error);
            }
        }
    }

    /// <param name="skip">The number of bytes that have already been sent.</param>
    private unsafe long SendNonBlocking(Span<ArraySegment<byte>> parts, long skip)
    {
        const int MaxParts = 64;
        IoVector* vectors = stackalloc IoVector[MaxParts];
        GCHandle* pins = stackalloc GCHandle[MaxParts];
        int count = 0;
        long offered = 0;
        try
        {
            for (int i = 0; i < parts.Length && count < MaxParts; i++)
            {
                if (skip >= parts[i].Count)
                {
                    skip -= parts[i].Count;
                    continue;
                }

                pins[count] = GCHandle.Alloc(parts[i].Array, GCHandleType.Pinned);
                vectors[count] = new IoVector
                {
                    Start = (byte*)pins[count].AddrOfPinnedObject() + parts[i].Offset + skip,
                    Length = parts[i].Count - (nint)skip,
                };
                offered += vectors[count].Length;
                count++;
                skip = 0;
            }

            while (true)
            {
                _readiness = Readiness.Unknown;
                DataPlaneCounters.RecordSendCall();
                long sent = Epoll.Send(socket.Descriptor, new ReadOnlySpan<IoVector>(vectors, count), out int error);
                if (sent == offered)
                {
                    // The socket may still be writable, and no event would report that.
                    _readiness = Readiness.Ready;
                }

                if (sent >= 0 || error == Epoll.WouldBlock)
                {
                    return Math.Max(0, sent);
                }

                if (error != Epoll.Interrupted)
                {
                    throw Epoll.ToIOException(error);
                }
            }
        }
        finally
        {
            for (int i = 0; i < count; i++)
            {
                pins[i].Free();
            }
        }
    }

    private async ValueTask SendRemainderAsync(ReadOnlyMemory<byte> remainder)
    {
        while (remainder.Length > 0)
        {
            await WaitUntilWritableAsync(remainder.Length).ConfigureAwait(false);
            remainder = remainder[SendNonBlocking(remainder.Span)..];
        }
    }

    private async ValueTask SendRemainderAsync(List<ArraySegment<byte>> parts, long sent, long total)
    {
        while (sent < total)
        {
            await WaitUntilWritableAsync(total - sent).ConfigureAwait(false);
            sent += SendNonBlocking(CollectionsMarshal.AsSpan(parts), sent);
        }
    }
}
