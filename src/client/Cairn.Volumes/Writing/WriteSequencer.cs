using System.Threading.Tasks.Sources;
using Cairn.Common;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Orders the in-flight writes of a volume. A write that overlaps an earlier one starts only after that one has
/// completed, including its retries, so the last write wins, as on a disk that executes requests serially. Thread-safe.
/// </summary>
internal sealed class WriteSequencer
{
    private readonly Lock _lock = new();
    private readonly LinkedList<Ticket> _tickets = new();
    private TaskCompletionSource? _idle;

    /// <summary>The number of tickets that are blocked by earlier ones.</summary>
    private int _blockedWriteCount;

    /// <summary>Queues a write after all earlier writes.</summary>
    /// <returns>
    /// A ticket. Await its <see cref="Ticket.Ready"/>, perform the write, and then pass it to <see cref="Exit"/>.
    /// </returns>
    public Ticket Enter(long offset, long length) => Enter(new Ticket(offset, offset + length));

    /// <summary>
    /// Completes when the writes that are in flight now have completed. It does not delay later writes.
    /// </summary>
    public async Task WhenEarlierCompleteAsync()
    {
        Ticket ticket = Enter(new Ticket(0, long.MaxValue) { IsPassive = true });
        await ticket.Ready.NoContext();
        Exit(ticket);
    }

    /// <summary>Removes a completed write, and starts the writes that were waiting only for it.</summary>
    public void Exit(Ticket ticket)
    {
        List<Ticket>? unblocked = null;
        TaskCompletionSource? idle = null;
        lock (_lock)
        {
            Invariant.Require(ticket.Node.List == _tickets, "a write has completed twice");
            Invariant.Require(
                ticket.Blockers == 0,
                $"a write has completed before {ticket.Blockers} earlier writes that overlap it"
            );

            if (_blockedWriteCount > 0)
            {
                unblocked = UnblockLaterTickets(ticket);
            }

            _tickets.Remove(ticket.Node);
            if (_tickets.Count == 0)
            {
                Invariant.Require(
                    _blockedWriteCount == 0,
                    $"{_blockedWriteCount} writes count as blocked, but none is queued"
                );
                idle = _idle;
                _idle = null;
            }
        }

        // The waiters that were collected above are signaled outside the lock.
        if (unblocked is not null)
        {
            foreach (Ticket next in unblocked)
            {
                next.Start();
            }
        }

        idle?.SetResult();
    }

    /// <summary>Completes when no write is in flight.</summary>
    public Task WhenIdleAsync()
    {
        lock (_lock)
        {
            if (_tickets.Count == 0)
            {
                return Task.CompletedTask;
            }

            _idle ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _idle.Task;
        }
    }

    /// <summary>Appends a ticket to the queue, and counts the earlier writes that it has to wait for.</summary>
    private Ticket Enter(Ticket ticket)
    {
        lock (_lock)
        {
            for (LinkedListNode<Ticket>? earlier = _tickets.First; earlier is not null; earlier = earlier.Next)
            {
                if (earlier.Value.Blocks(ticket))
                {
                    ticket.AddBlocker();
                }
            }

            if (ticket.Blockers > 0)
            {
                _blockedWriteCount++;
            }

            _tickets.AddLast(ticket.Node);
        }

        return ticket;
    }

    /// <summary>Stops a completed write from blocking later ones. The caller holds the lock.</summary>
    /// <returns>The tickets that may start now, or null if there are none.</returns>
    private List<Ticket>? UnblockLaterTickets(Ticket completed)
    {
        List<Ticket>? unblocked = null;
        for (LinkedListNode<Ticket>? node = completed.Node.Next; node is not null; node = node.Next)
        {
            Ticket later = node.Value;
            if (!completed.Blocks(later))
            {
                continue;
            }

            later.RemoveBlocker();
            if (later.Blockers == 0)
            {
                _blockedWriteCount--;
                unblocked ??= [];
                unblocked.Add(later);
            }
        }

        return unblocked;
    }

    /// <summary>A write's position in the order.</summary>
    internal sealed class Ticket : IValueTaskSource
    {
        private readonly long _start;
        private readonly long _end;
        private ManualResetValueTaskSourceCore<bool> _source;
        private bool _mustWait;

        public Ticket(long start, long end)
        {
            _start = start;
            _end = end;
            _source.RunContinuationsAsynchronously = true;
            Node = new LinkedListNode<Ticket>(this);
        }

        public LinkedListNode<Ticket> Node { get; }

        /// <summary>
        /// The number of earlier writes that this one is waiting for. Guarded by the sequencer's lock.
        /// </summary>
        public int Blockers { get; private set; }

        /// <summary>Completes when the write may start.</summary>
        public ValueTask Ready => _mustWait ? new ValueTask(this, _source.Version) : ValueTask.CompletedTask;

        /// <summary>Whether the ticket only waits for earlier writes, and writes nothing itself.</summary>
        public bool IsPassive { get; init; }

        public bool Blocks(Ticket later) => !IsPassive && _start < later._end && later._start < _end;

        public void AddBlocker()
        {
            Blockers++;
            _mustWait = true;
        }

        public void RemoveBlocker()
        {
            Invariant.Require(Blockers > 0, $"the write at offset {_start} did not wait for an earlier write");
            Blockers--;
        }

        public void Start() => _source.SetResult(true);

        void IValueTaskSource.GetResult(short token) => _source.GetResult(token);

        ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => _source.GetStatus(token);

        void IValueTaskSource.OnCompleted(
            Action<object?> continuation,
            object? state,
            short token,
            ValueTaskSourceOnCompletedFlags flags
        ) => _source.OnCompleted(continuation, state, token, flags);
    }
}
