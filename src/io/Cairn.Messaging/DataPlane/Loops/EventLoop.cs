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

    /// <summary>The epoll data of the waker and of the device, neither of which has a slot.</summary>
    private const ulong WakerHandle = ulong.MaxValue;

    private const int InitialSlots = 16;
    private const int MaxClientLoops = 64;

    private static readonly Lazy<EventLoop>[] ClientLoops = CreateClientLoops();

    private static readonly Lazy<EventLoop> LazyAcceptLoop = new(static () => new EventLoop("data-in"));

    private static uint ClientCount;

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

    /// <summary>The registered channels by slot. Changes require the lock, but the loop reads without it.</summary>
    private LoopChannel?[] _channels = new LoopChannel?[InitialSlots];

    /// <summary>A counter for each slot, which is incremented whenever the slot is taken or freed.</summary>
    private uint[] _generations = new uint[InitialSlots];
    private int _slotsUsed;

    /// <summary>1 if <see cref="Queue"/> must wake the loop, otherwise 0.</summary>
    private int _mayBeSleeping;
    private int _pollsSinceFlush;

    /// <param name="name">The name of the loop's thread.</param>
    /// <param name="device">A device that the loop serves in addition to its sockets.</param>
    public EventLoop(string name, ILoopEventSource? device = null)
        : this(name, device, testClock: null) { }

    internal EventLoop(string name, ILoopEventSource? device, TimeProvider? testClock)
    {
        _name = name;
        _device = device;
        _continuations = new InlineContinuationRunner(this, testClock);
        Epoll.Register(_epoll, _waker, Epoll.Readable | Epoll.EdgeTriggered, WakerHandle);
        if (device is not null)
        {
            Epoll.Register(_epoll, device.Descriptor, Epoll.Readable, WakerHandle);
        }

        StartThread();
    }

    /// <summary>
    /// Returns each of the process's client loops in turn. There is one for each core, and its thread starts on first
    /// use.
    /// </summary>
    public static EventLoop GetNextClientLoop()
    {
        uint client = Interlocked.Increment(ref ClientCount);
        return ClientLoops[client % (uint)ClientLoops.Length].Value;
    }

    /// <summary>The loop that serves each accepted connection until its owner moves it to another loop.</summary>
    public static EventLoop AcceptLoop => LazyAcceptLoop.Value;

    /// <summary>Whether the calling thread is the loop's thread.</summary>
    public bool IsCurrent => CurrentLoop == this;

    /// <summary>Queues work for the loop's next iteration. Thread-safe.</summary>
    public void Queue(ILoopWorkItem work)
    {
        _work.Enqueue(work);

        bool mustWake = Interlocked.Exchange(ref _mayBeSleeping, 0) != 0;
        if (mustWake)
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
        EventLoop? loop = CurrentLoop;
        if (loop is null || IsRunningContinuation)
        {
            continuation.QueueNoContext();
            return;
        }

        if (!loop._continuations.TryAdd(continuation))
        {
            continuation.QueueNoContext();
        }
    }

    /// <summary>Whether this is a loop's thread and it is running a continuation.</summary>
    public static bool IsRunningContinuation => InlineContinuationRunner.IsRunning;

    /// <summary>The loop whose continuation the calling thread is running, or null.</summary>
    internal static EventLoop? RunningContinuation => IsRunningContinuation ? CurrentLoop : null;

    /// <summary>
    /// Defers sends until the loop has run all continuations. After that, the loop offers to send after each iteration.
    /// </summary>
    /// <returns>
    /// False if the loop is not running a continuation, in which case the caller must send immediately.
    /// </returns>
    internal bool TryDeferSends(IDeferredSender sends) => _continuations.TryDeferSends(sends);

    /// <summary>
    /// Checks for a blocked continuation. Tests call this in place of <see cref="ContinuationWatchdog"/>.
    /// </summary>
    internal void CheckForStalledContinuation() => _continuations.CheckForStall();

    /// <summary>
    /// Starts a thread for the loop, either initially or to replace one that is blocked in a continuation.
    /// </summary>
    internal void StartThread()
    {
        Thread thread = new(Run) { IsBackground = true, Name = _name };
        thread.Start();
    }

    /// <summary>Assigns a slot to a channel, and adds the channel's socket to epoll.</summary>
    /// <returns>
    /// The slot handle, which is needed to remove the channel. epoll reports it with each of the socket's events.
    /// </returns>
    internal ulong RegisterChannel(LoopChannel channel, int descriptor, uint events)
    {
        ulong handle;
        lock (_lock)
        {
            int slot = AllocateSlot();
            _generations[slot]++;
            handle = CreateHandle(slot, _generations[slot]);
            Volatile.Write(ref _channels[slot], channel);
        }

        Epoll.Register(_epoll, descriptor, events, handle);
        return handle;
    }

    internal void ModifyChannelEvents(ulong handle, int descriptor, uint events) =>
        Epoll.Update(_epoll, descriptor, events, handle);

    internal void UnregisterChannel(ulong handle, int descriptor)
    {
        Epoll.Unregister(_epoll, descriptor);
        lock (_lock)
        {
            int slot = GetSlot(handle);
            Volatile.Write(ref _channels[slot], null);
            _generations[slot]++;
            _freeSlots.Push(slot);
        }
    }

    private static Lazy<EventLoop>[] CreateClientLoops()
    {
        // On two cores, a second loop only adds wakeups, because the kernel and the process's other threads need a core.
        int cores = Environment.ProcessorCount;
        int count = cores <= 2 ? 1 : Math.Min(cores, MaxClientLoops);
        Lazy<EventLoop>[] loops = new Lazy<EventLoop>[count];
        for (int i = 0; i < count; i++)
        {
            string name = string.Create(CultureInfo.InvariantCulture, $"data-out-{i}");
            loops[i] = new Lazy<EventLoop>(() => new EventLoop(name));
        }

        return loops;
    }

    private static ulong CreateHandle(int slot, uint generation) => ((ulong)generation << 32) | (uint)slot;

    private static int GetSlot(ulong handle) => (int)(uint)handle;

    private static uint GetGeneration(ulong handle) => (uint)(handle >> 32);

    /// <summary>Takes a free slot, or adds one. The lock must be held.</summary>
    private int AllocateSlot()
    {
        if (_freeSlots.TryPop(out int freeSlot))
        {
            return freeSlot;
        }

        int slot = _slotsUsed;
        _slotsUsed++;
        if (slot == _channels.Length)
        {
            // Grow the generations first. A thread that finds a channel in the new array must also find its generation.
            Array.Resize(ref _generations, slot * 2);
            LoopChannel?[] larger = new LoopChannel?[slot * 2];
            _channels.CopyTo(larger, 0);
            Volatile.Write(ref _channels, larger);
        }

        return slot;
    }

    /// <summary>Runs the loop until another thread takes it over because a continuation has blocked this one.</summary>
    private void Run()
    {
        CurrentLoop = this;
        _device?.AttachToCurrentThread();

        byte[] events = new byte[EventsPerIteration * Epoll.EventBytes];
        bool ownsLoop = true;
        while (ownsLoop)
        {
            RunIteration(events);
            ownsLoop = _continuations.Run();
        }
    }

    /// <summary>
    /// Waits for events, handles them, and then sends the resulting frames and submits the resulting disk I/O.
    /// </summary>
    private void RunIteration(Span<byte> events)
    {
        int count = WaitForEvents(events);

        // The loop is awake now, so other threads can queue work without signaling it.
        Volatile.Write(ref _mayBeSleeping, 0);
        DataPlaneCounters.RecordLoopIteration();

        // Sends are deferred from here until the iteration ends.
        LoopIteration.Begin();
        ProcessEvents(events, count);

        // A send wakes the receiver, which costs more than anything else here. So first handle the requests that
        // arrived in the meantime, and reply to them in the same send.
        ProcessNewlyArrivedEvents(events);
        LoopIteration.End();

        // Disk I/O is submitted after the sends, because a write waits longer for its replicas than for this disk.
        _device?.Submit();
    }

    /// <summary>
    /// Polls a few times without waiting, until nothing is ready or continuations are waiting to run.
    /// </summary>
    private void ProcessNewlyArrivedEvents(Span<byte> events)
    {
        for (int polls = 0; polls < MaxPolls && !_continuations.HasPending; polls++)
        {
            int count = Epoll.Wait(_epoll, events, timeoutMs: 0);
            if (count <= 0)
            {
                return;
            }

            _device?.Submit();
            ProcessEvents(events, count);
        }
    }

    /// <summary>
    /// Waits for socket events or queued work. Sends that were deferred for batching get a chance to go out first. If
    /// any remain, the wait is limited to <see cref="MaxDeferMs"/>.
    /// </summary>
    /// <returns>The number of events, which may be 0.</returns>
    private int WaitForEvents(Span<byte> events)
    {
        if (_continuations.HasDeferredSends)
        {
            int eventCount = PollOrFlushDeferredSends(events);
            if (eventCount > 0)
            {
                return eventCount;
            }
        }

        // The flag is set before the queue is checked, and Queue does the reverse. Either the loop finds the new work,
        // or Queue finds the flag and wakes the loop.
        Interlocked.Exchange(ref _mayBeSleeping, 1);
        int timeoutMs = GetWaitTimeoutMs();
        return Epoll.Wait(_epoll, events, timeoutMs);
    }

    /// <summary>
    /// Polls for events, and flushes the deferred sends if there are none. Sends are expensive, and a reply that has
    /// already arrived may add to their batch. Returns the number of events, which is 0 after a flush.
    /// </summary>
    private int PollOrFlushDeferredSends(Span<byte> events)
    {
        // The polls are limited so that the flush is not starved.
        if (_pollsSinceFlush < MaxPolls)
        {
            _pollsSinceFlush++;
            int count = Epoll.Wait(_epoll, events, timeoutMs: 0);
            if (count > 0)
            {
                return count;
            }
        }

        _pollsSinceFlush = 0;
        _continuations.FlushDeferredSends();
        return 0;
    }

    private int GetWaitTimeoutMs()
    {
        if (!_work.IsEmpty)
        {
            return 0;
        }

        return _continuations.HasDeferredSends ? InlineContinuationRunner.MaxDeferMs : Timeout.Infinite;
    }

    /// <summary>Handles events and queued work. The resulting sends go out at the end of the iteration.</summary>
    private void ProcessEvents(ReadOnlySpan<byte> events, int count)
    {
        for (int i = 0; i < count; i++)
        {
            (uint readyEvents, ulong handle) = Epoll.GetEvent(events, i);

            // The waker's counter is never read. It is edge-triggered, so each increment raises a separate event.
            if (handle != WakerHandle)
            {
                FindChannel(handle)?.OnReady(readyEvents);
            }
        }

        _device?.ProcessCompletions();
        RunQueuedWork();
        LoopIteration.RunDeferredWork();
    }

    private void RunQueuedWork()
    {
        // Work queued from now on waits for the next iteration, so that sockets are not starved.
        int count = Math.Min(_work.Count, WorkPerIteration);
        for (int i = 0; i < count; i++)
        {
            if (!_work.TryDequeue(out ILoopWorkItem? work))
            {
                return;
            }

            work.RunOnLoop();
        }
    }

    /// <summary>
    /// Returns the channel that an event belongs to, or null if that channel has since been removed. If its slot has
    /// been reused, the generation differs.
    /// </summary>
    private LoopChannel? FindChannel(ulong handle)
    {
        int slot = GetSlot(handle);
        LoopChannel?[] channels = Volatile.Read(ref _channels);
        LoopChannel? channel = Volatile.Read(ref channels[slot]);
        uint generation = Volatile.Read(ref _generations[slot]);
        return generation == GetGeneration(handle) ? channel : null;
    }
}
