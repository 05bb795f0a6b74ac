using System.Runtime.InteropServices;
using Cairn.Linux;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>The sending half of a <see cref="LoopChannel"/>. One caller at a time uses it.</summary>
internal sealed class SendSide(LoopSocket socket, Readiness first) : IDisposable
{
    /// <summary>
    /// When a send did not take everything, a rest of up to this size is sent by the loop's thread. A longer one is sent by the thread
    /// pool: copying it into the kernel would keep the loop's other sockets waiting.
    /// </summary>
    private const int InlineRestMax = 128 << 10;

    private volatile Readiness _readiness = first;
    private Timer? _stall;

    public LoopWait Caller { get; } = new() { RunsElsewhere = true };

    /// <summary>With a longer rest, and until the handshake is done, the sender continues in the thread pool.</summary>
    private long InlineRest { get; set; } = -1;

    /// <inheritdoc cref="LoopChannel.StallTimeout"/>
    public TimeSpan StallTimeout { private get; set; } = Timeout.InfiniteTimeSpan;

    public void Establish() => InlineRest = InlineRestMax;

    public ValueTask SendAsync(ReadOnlyMemory<byte> bytes)
    {
        int sent = TrySend(bytes.Span);
        return sent == bytes.Length ? ValueTask.CompletedTask : SendRestAsync(bytes[sent..]);
    }

    public ValueTask SendAsync(List<ArraySegment<byte>> parts)
    {
        long total = 0;
        foreach (ArraySegment<byte> part in parts)
        {
            total += part.Count;
        }

        long sent = TrySend(CollectionsMarshal.AsSpan(parts), 0);
        return sent == total ? ValueTask.CompletedTask : SendRestAsync(parts, sent, total);
    }

    public async ValueTask SendAsync(FileRange range)
    {
        (long offset, int left) = (range.Offset, range.Length);
        while (true)
        {
            int sent = TrySend(range.File, offset, left);
            offset += sent;
            left -= sent;
            if (left == 0)
            {
                return;
            }

            await WhenWritable(left).ConfigureAwait(false);
        }
    }

    /// <summary>Notes what epoll has reported. The caller holds the socket's lock.</summary>
    /// <returns>True: somebody waits, and the caller has to complete <see cref="Caller"/> without the lock.</returns>
    public bool OnEvents(uint events)
    {
        if ((events & (Epoll.Writable | Epoll.HungUp | Epoll.Failed)) != 0)
        {
            NoteReady();
        }

        if (_readiness == Readiness.Unknown || !Caller.TryTake())
        {
            return false;
        }

        if (socket.IsLocal && !socket.IsClosed)
        {
            socket.WatchRoom(awaitsRoom: false);
            _stall?.Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        return true;
    }

    public void NoteReady() => _readiness = Readiness.Ready;

    /// <summary>Completes when a send that did not take everything is worth another try.</summary>
    public ValueTask<int> WhenWritable(long rest)
    {
        lock (socket.Lock)
        {
            if (_readiness != Readiness.Unknown || !socket.IsOpen)
            {
                return ValueTask.FromResult(0);
            }

            Caller.RunsElsewhere = rest > InlineRest;
            Caller.Reset();
            Caller.Wait();
            if (socket.IsLocal)
            {
                socket.WatchRoom(awaitsRoom: true);
                _stall ??= new Timer(static s => ((LoopSocket)s!).Abort(), socket, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
                _stall.Change(StallTimeout, Timeout.InfiniteTimeSpan);
            }

            return Caller.Task;
        }
    }

    public void Dispose() => _stall?.Dispose();

    private int TrySend(ReadOnlySpan<byte> bytes)
    {
        while (true)
        {
            _readiness = Readiness.Unknown;
            DataPlaneCounters.CountSend();
            int sent = Epoll.Send(socket.Descriptor, bytes, out int error);
            if (sent >= 0 || error == Epoll.WouldBlock)
            {
                return Math.Max(0, sent);
            }

            if (error != Epoll.Interrupted)
            {
                throw Epoll.Failure(error);
            }
        }
    }

    private int TrySend(SafeHandle file, long offset, int length)
    {
        while (true)
        {
            _readiness = Readiness.Unknown;
            DataPlaneCounters.CountSend();
            int sent = Epoll.SendFile(socket.Descriptor, file, offset, length, out int error);
            if (sent == 0)
            {
                throw new EndOfStreamException($"a file to be sent ends before {offset + length}");
            }

            if (sent > 0)
            {
                // The call may have stopped early although there was room. Then no event would ever report that there is.
                _readiness = Readiness.Ready;
                return sent;
            }

            if (error == Epoll.WouldBlock)
            {
                return 0; // The readiness stays as it is: an event may have set it during the call.
            }

            if (error != Epoll.Interrupted)
            {
                throw Epoll.Failure(error);
            }
        }
    }

    /// <param name="skip">Bytes of the parts that are sent already.</param>
    private unsafe long TrySend(Span<ArraySegment<byte>> parts, long skip)
    {
        const int PartsMax = 64;
        IoVector* vectors = stackalloc IoVector[PartsMax];
        GCHandle* pins = stackalloc GCHandle[PartsMax];
        int count = 0;
        long offered = 0;
        try
        {
            for (int i = 0; i < parts.Length && count < PartsMax; i++)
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
                DataPlaneCounters.CountSend();
                long sent = Epoll.Send(socket.Descriptor, new ReadOnlySpan<IoVector>(vectors, count), out int error);
                if (sent == offered)
                {
                    // There may be more room, and no event would report that.
                    _readiness = Readiness.Ready;
                }

                if (sent >= 0 || error == Epoll.WouldBlock)
                {
                    return Math.Max(0, sent);
                }

                if (error != Epoll.Interrupted)
                {
                    throw Epoll.Failure(error);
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

    private async ValueTask SendRestAsync(ReadOnlyMemory<byte> rest)
    {
        while (rest.Length > 0)
        {
            await WhenWritable(rest.Length).ConfigureAwait(false);
            rest = rest[TrySend(rest.Span)..];
        }
    }

    private async ValueTask SendRestAsync(List<ArraySegment<byte>> parts, long sent, long total)
    {
        while (sent < total)
        {
            await WhenWritable(total - sent).ConfigureAwait(false);
            sent += TrySend(CollectionsMarshal.AsSpan(parts), sent);
        }
    }
}
