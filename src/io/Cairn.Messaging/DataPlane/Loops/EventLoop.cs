using System.Collections.Concurrent;
using System.Globalization;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// One thread that waits for many sockets with epoll, and handles what they receive. Each iteration is a <see cref="LoopTurn"/> with three
/// steps. First the loop receives and handles everything that is readable. Then it does the work that this caused, such as that of an OSD's
/// shards. Last it sends, once to each peer. Other threads give it work with <see cref="Queue"/>, and wake it only if it sleeps. A loop
/// lives as long as the process.
/// </summary>
/// <remarks>
/// Code that blocks this thread blocks all of its sockets. With .NET's own sockets, two threads and some ten futex calls are needed to
/// deliver one packet: the epoll thread wakes a pool thread by a semaphore. Here it is the return of one epoll_wait.
/// </remarks>
public sealed class EventLoop
{
    private const int EventsPerRound = 256;
    private const int WorkPerRound = 1024;

    /// <summary>
    /// Before it sends, the loop polls the sockets again, since what has arrived meanwhile can be answered in the same send. After this
    /// many polls it sends in any case: answers must not wait for ever.
    /// </summary>
    private const int PollsMax = 4;
    private const ulong WakerSlot = ulong.MaxValue;

    private const int ConnectingMax = 4;

    private static readonly Lazy<EventLoop>[] s_connecting =
    [
        .. Enumerable.Range(0, Math.Clamp(Environment.ProcessorCount / 2, 1, ConnectingMax))
            .Select(static i => new Lazy<EventLoop>(() => new EventLoop(string.Create(CultureInfo.InvariantCulture, $"data-out-{i}")))),
    ];

    private static readonly Lazy<EventLoop> s_accepting = new(static () => new EventLoop("data-in"));

    private static uint s_clients;

    [ThreadStatic]
    private static EventLoop? t_current;

    private readonly string _name;
    private readonly ILoopDevice? _device;
    private readonly InlineContinuations _continuations;
    private readonly int _epoll = Epoll.Create();
    private readonly int _waker = Epoll.CreateWaker();
    private readonly ConcurrentQueue<ITurnWork> _work = new();
    private readonly Lock _lock = new();
    private readonly Stack<int> _freeSlots = new();
    private LoopChannel?[] _channels = new LoopChannel?[16];
    private uint[] _generations = new uint[16];
    private int _slotsUsed;
    private int _mayBeAsleep;
    private int _polls;

    /// <param name="name">The name of its thread.</param>
    /// <param name="device">A device that the loop serves in addition to its sockets.</param>
    public EventLoop(string name, ILoopDevice? device = null)
        : this(name, device, testClock: null)
    {
    }

    internal EventLoop(string name, ILoopDevice? device, TimeProvider? testClock)
    {
        _name = name;
        _device = device;
        _continuations = new InlineContinuations(this, testClock);
        Epoll.Register(_epoll, _waker, Epoll.Readable | Epoll.EdgeTriggered, WakerSlot);
        if (device is not null)
        {
            Epoll.Register(_epoll, device.Descriptor, Epoll.Readable, WakerSlot);
        }

        Start();
    }

    /// <summary>The loop for the connections of a new client in this process. Clients are spread over a few loops.</summary>
    public static EventLoop NextConnecting() => s_connecting[Interlocked.Increment(ref s_clients) % (uint)s_connecting.Length].Value;

    /// <summary>The loop that has each accepted connection until its owner moves it to another loop.</summary>
    public static EventLoop Accepting => s_accepting.Value;

    /// <summary>Whether the calling thread is the loop's.</summary>
    public bool IsCurrent => t_current == this;

    /// <summary>Has the loop's thread do the work, in its next iteration. Any thread may call this.</summary>
    public void Queue(ITurnWork work)
    {
        _work.Enqueue(work);
        if (Interlocked.Exchange(ref _mayBeAsleep, 0) != 0)
        {
            DataPlaneCounters.CountWake();
            Epoll.Wake(_waker);
        }
    }

    /// <summary>
    /// Runs the continuation of an <c>await</c> in the loop's thread, at the end of the iteration that received the answer. It may send,
    /// block and compute as it likes. When the calling thread is not a loop's, the thread pool runs it.
    /// </summary>
    public static void RunInline(IThreadPoolWorkItem continuation)
    {
        if (IsRunningContinuation || t_current?._continuations.TryAdd(continuation) != true)
        {
            ThreadPool.UnsafeQueueUserWorkItem(continuation, preferLocal: false);
        }
    }

    /// <summary>Whether this thread is a loop's, and runs a continuation.</summary>
    public static bool IsRunningContinuation => InlineContinuations.IsRunning;

    /// <summary>
    /// Holds sends back until the loop has run all continuations. After that, the loop offers to send after each iteration.
    /// </summary>
    /// <returns>False: the loop runs no continuation now, so the caller has to send by itself.</returns>
    internal bool TryHold(IHeldSends sends) => _continuations.TryHold(sends);

    /// <summary>For tests that take the place of <see cref="ContinuationWatch"/>.</summary>
    internal void CheckContinuations() => _continuations.Check();

    /// <summary>Starts a thread for the loop: the first one, or another when a continuation does not return.</summary>
    internal void Start() => new Thread(Run) { IsBackground = true, Name = _name }.Start();

    /// <returns>The slot, to be removed from.</returns>
    internal ulong Add(LoopChannel channel, int descriptor, uint events)
    {
        ulong data;
        lock (_lock)
        {
            if (!_freeSlots.TryPop(out int slot))
            {
                slot = _slotsUsed++;
                if (slot == _channels.Length)
                {
                    // Generations grow first. Whoever finds a channel in the new array must find its generation, too.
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

    internal void Change(ulong data, int descriptor, uint events) => Epoll.Change(_epoll, descriptor, events, data);

    internal void Remove(ulong data, int descriptor)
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
        t_current = this;
        _device?.Attach();
        byte[] events = new byte[EventsPerRound * Epoll.EventBytes];
        do
        {
            int count = Wait(events);
            Volatile.Write(ref _mayBeAsleep, 0);
            DataPlaneCounters.CountRound();
            LoopTurn.Begin();
            Do(events, count);
            // A send wakes the receiver, which costs more than everything else here. So requests that have arrived meanwhile are handled
            // first, and answered with the same send.
            for (int polls = 0; polls < PollsMax && !_continuations.AreWaiting && (count = Epoll.Wait(_epoll, events, 0)) > 0; polls++)
            {
                _device?.Submit();
                Do(events, count);
            }

            LoopTurn.End();
            _device?.Submit(); // After the sends: a write waits longer for its replicas than for this disk.
        }
        while (_continuations.Run());
    }

    private int Wait(Span<byte> events)
    {
        if (_continuations.HaveHeldSends)
        {
            // For the same reason: an answer that has arrived runs another continuation, which may have more to send.
            int count = _polls++ < PollsMax ? Epoll.Wait(_epoll, events, 0) : 0;
            if (count > 0)
            {
                return count;
            }

            _polls = 0;
            _continuations.SendHeld();
        }

        Interlocked.Exchange(ref _mayBeAsleep, 1);
        int timeoutMs = !_work.IsEmpty ? 0 : _continuations.HaveHeldSends ? InlineContinuations.HoldMaxMs : Timeout.Infinite;
        return Epoll.Wait(_epoll, events, timeoutMs);
    }

    /// <summary>Handles events and queued work. What this has to send leaves at the end of the iteration.</summary>
    private void Do(ReadOnlySpan<byte> events, int count)
    {
        for (int i = 0; i < count; i++)
        {
            (uint happened, ulong data) = Epoll.EventAt(events, i);
            // Nobody reads the waker's counter: it is registered as edge-triggered, so each increment is an event of its own.
            if (data != WakerSlot)
            {
                Find(data)?.OnReady(happened);
            }
        }

        _device?.Complete();

        // Work that is queued from now on waits for the next iteration, so that sockets are not kept waiting.
        for (int left = Math.Min(_work.Count, WorkPerRound); left > 0 && _work.TryDequeue(out ITurnWork? work); left--)
        {
            work.RunInTurn();
        }

        LoopTurn.DoWork();
    }

    // The event may be older than the end of its channel. Another channel may have the slot by now: its generation differs.
    private LoopChannel? Find(ulong data)
    {
        int slot = (int)(uint)data;
        LoopChannel? channel = Volatile.Read(ref Volatile.Read(ref _channels)[slot]);
        return Volatile.Read(ref _generations[slot]) == (uint)(data >> 32) ? channel : null;
    }
}
