using System.Collections.Concurrent;
using System.Globalization;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// A thread that waits on many sockets with epoll and handles what they receive. Each iteration is a
/// <see cref="LoopIteration"/> with three steps: receive and handle everything that is readable; run the resulting
/// work, such as that of an OSD's shards; and send, once per peer. Other threads submit work with <see cref="Queue"/>
/// and wake the loop only if it is sleeping. A loop lives as long as the process.
/// </summary>
/// <remarks>
/// Blocking this thread blocks all of its sockets. With .NET sockets, delivering one packet takes two threads and about
/// ten futex calls, because the epoll thread wakes a pool thread through a semaphore. Here it takes one return from
/// epoll_wait.
/// </remarks>
public sealed class EventLoop
{
    private const int EventsPerIteration = 256;
    private const int WorkPerIteration = 1024;

    /// <summary>
    /// The maximum number of times the loop polls again before sending. Requests that arrived in the meantime can be
    /// answered in the same send, but replies must not be delayed indefinitely.
    /// </summary>
    private const int MaxPolls = 4;
    private const ulong WakerSlot = ulong.MaxValue;

    private const int MaxClientLoops = 4;

    private static readonly Lazy<EventLoop>[] ClientLoops =
    [
        .. Enumerable
            .Range(0, Math.Clamp(Environment.ProcessorCount / 2, 1, MaxClientLoops))
            .Select(static i => new Lazy<EventLoop>(() =>
                new EventLoop(string.Create(CultureInfo.InvariantCulture, $"data-out-{i}"))
            )),
    ];

    private static readonly Lazy<EventLoop> LazyAcceptLoop = new(static () => new EventLoop("data-in"));

    private static uint Clients;

    [ThreadStatic]
    private static EventLoop? CurrentLoop;

    private readonly string _name;
    private readonly ILoopEventSource? _device;
    private readonly InlineContinuationRunner _continuations;
    private readonly int _epoll = Epoll.Create();
    private readonly int _waker = Epoll.CreateEventFd();
    private readonly ConcurrentQueue<ILoopWorkItem> _work = new();
    private readonly Lock _lock = new();
    private readonly Stack<int> _freeSlots = new();
    private LoopChannel?[] _channels = new LoopChannel?[16];
    private uint[] _generations = new uint[16];
    private int _slotsUsed;
    private int _mayBeSleeping;
    private int _polls;

    /// <param name="name">The name of the loop's thread.</param>
    /// <param name="device">A device that the loop serves in addition to its sockets.</param>
    public EventLoop(string name, ILoopEventSource? device = null)
        : this(name, device, testClock: null) { }

    internal EventLoop(string name, ILoopEventSource? device, TimeProvider? testClock)
    {
        _name = name;
        _device = device;
        _continuations = new InlineContinuationRunner(this, testClock);
        Epoll.Register(_epoll, _waker, Epoll.Readable | Epoll.EdgeTriggered, WakerSlot);
        if (device is not null)
        {
            Epoll.Register(_epoll, device.Descriptor, Epoll.Readable, WakerSlot);
        }

        StartThread();
    }

    /// <summary>
    /// Returns the loop for the connections of a new client in this process. Clients are distributed across a few
    /// loops.
    /// </summary>
    public static EventLoop GetNextClientLoop() =>
        ClientLoops[Interlocked.Increment(ref Clients) % (uint)ClientLoops.Length].Value;

    /// <summary>The loop that serves each accepted connection until its owner moves it to another loop.</summary>
    public static EventLoop AcceptLoop => LazyAcceptLoop.Value;

    /// <summary>Whether the calling thread is the loop's thread.</summary>
    public bool IsCurrent => CurrentLoop == this;

    /// <summary>Queues work for the loop's next iteration. Thread-safe.</summary>
    public void Queue(ILoopWorkItem work)
    {
        _work.Enqueue(work);
        if (Interlocked.Exchange(ref _mayBeSleeping, 0) != 0)
        {
            DataPlaneCounters.RecordWakeup();
            Epoll.SignalEventFd(_waker);
        }
    }

    /// <summary>
    /// Runs the continuation of an <c>await</c> on the loop's thread, at the end of the iteration that received the
    /// reply. The continuation may send, block or compute freely. If the calling thread does not belong to a loop, the
    /// continuation runs on the thread pool.
    /// </summary>
    public static void RunInline(IThreadPoolWorkItem continuation)
    {
        if (IsRunningContinuation || CurrentLoop?._continuations.TryAdd(continuation) != true)
        {
            continuation.QueueNoContext();
        }
    }

    /// <summary>Whether this is a loop's thread and it is running a continuation.</summary>
    public static bool IsRunningContinuation => InlineContinuationRunner.IsRunning;

    /// <summary>
    /// Defers sends until the loop has run all continuations. After that, the loop offers to send after each iteration.
    /// </summary>
    /// <returns>
    /// False if the loop is not running a continuation, in which case the caller must send immediately.
    /// </returns>
    internal bool TryDeferSends(IDeferredSender sends) => _continuations.TryDeferSends(sends);

    /// <summary>For tests that take the place of <see cref="ContinuationWatchdog"/>.</summary>
    internal void CheckForStalledContinuation() => _continuations.CheckForStall();

    /// <summary>
    /// Starts a thread for the loop, either initially or to replace one that is blocked in a continuation.
    /// </summary>
    internal void StartThread() => new Thread(Run) { IsBackground = true, Name = _name }.Start();

    /// <returns>The slot handle, which is needed to remove the channel.</returns>
    internal ulong RegisterChannel(LoopChannel channel, int descriptor, uint events)
    {
        ulong data;
        lock (_lock)
        {
            if (!_freeSlots.TryPop(out int slot))
            {
                slot = _slotsUsed++;
                if (slot == _channels.Length)
                {
                    // Grow the generations first. A thread that finds a channel in the new array must also find its
                    // generation.
                    Array.Resize(ref _generations, slot * 2);
                    LoopChannel?[] larger = new LoopChannel?[slot * 2];
                    _channels.CopyTo(larger, 0);
                    Volatile.Write(ref _channels, larger);
                }
            }

            data = ((ulong)++_generations[slot] << 32) | (uint)slot;
            Volatile.Write(ref _channels[slot], channel);
        }

        Epoll.Register(_epoll, descriptor, events, data);
        return data;
    }

    internal void ModifyChannelEvents(ulong data, int descriptor, uint events) =>
        Epoll.Update(_epoll, descriptor, events, data);

    internal void UnregisterChannel(ulong data, int descriptor)
    {
        Epoll.Unregister(_epoll, descriptor);
        lock (_lock)
        {
            int slot = (int)(uint)data;
            Volatile.Write(ref _channels[slot], null);
            _generations[slot]++;
            _freeSlots.Push(slot);
        }
    }

    private void Run()
    {
        CurrentLoop = this;
        _device?.AttachToCurrentThread();
        byte[] events = new byte[EventsPerIteration * Epoll.EventBytes];
        do
        {
            int count = WaitForEvents(events);
            Volatile.Write(ref _mayBeSleeping, 0);
            DataPlaneCounters.RecordLoopIteration();
            LoopIteration.Begin();
            ProcessEvents(events, count);
            // A send wakes the receiver, which costs more than anything else here. So first handle the requests that
            // arrived in the meantime, and reply to them in the same send.
            for (
                int polls = 0;
                polls < MaxPolls && !_continuations.HasPending && (count = Epoll.Wait(_epoll, events, 0)) > 0;
                polls++
            )
            {
                _device?.Submit();
                ProcessEvents(events, count);
            }

            LoopIteration.End();
            _device?.Submit(); // After the sends: a write waits longer for its replicas than for this disk.
        } while (_continuations.Run());
    }

    private int WaitForEvents(Span<byte> events)
    {
        if (_continuations.HasDeferredSends)
        {
            // For the same reason: a reply that has arrived runs another continuation, which may have more to send.
            int count = _polls++ < MaxPolls ? Epoll.Wait(_epoll, events, 0) : 0;
            if (count > 0)
            {
                return count;
            }

            _polls = 0;
            _continuations.FlushDeferredSends();
        }

        Interlocked.Exchange(ref _mayBeSleeping, 1);
        int timeoutMs =
            !_work.IsEmpty ? 0
            : _continuations.HasDeferredSends ? InlineContinuationRunner.MaxDeferMs
            : Timeout.Infinite;
        return Epoll.Wait(_epoll, events, timeoutMs);
    }

    /// <summary>Handles events and queued work. The resulting sends go out at the end of the iteration.</summary>
    private void ProcessEvents(ReadOnlySpan<byte> events, int count)
    {
        for (int i = 0; i < count; i++)
        {
            (uint readyEvents, ulong data) = Epoll.GetEvent(events, i);
            // The waker's counter is never read. It is edge-triggered, so each increment raises a separate event.
            if (data != WakerSlot)
            {
                FindChannel(data)?.OnReady(readyEvents);
            }
        }

        _device?.ProcessCompletions();

        // Work queued from now on waits for the next iteration, so that sockets are not starved.
        for (
            int left = Math.Min(_work.Count, WorkPerIteration);
            left > 0 && _work.TryDequeue(out ILoopWorkItem? work);
            left--
        )
        {
            work.RunOnLoop();
        }

        LoopIteration.RunDeferredWork();
    }

    // The event may belong to a channel that has since been closed. If the slot has been reused, its generation
    // differs.
    private LoopChannel? FindChannel(ulong data)
    {
        int slot = (int)(uint)data;
        LoopChannel? channel = Volatile.Read(ref Volatile.Read(ref _channels)[slot]);
        return Volatile.Read(ref _generations[slot]) == (uint)(data >> 32) ? channel : null;
    }
}
