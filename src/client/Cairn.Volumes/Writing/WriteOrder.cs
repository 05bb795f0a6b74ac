using System.Threading.Tasks.Sources;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Orders the writes in flight on a volume. A write that overlaps an earlier one begins only when that one has ended, including its
/// retries. So the last write wins, as on a disk that does one thing at a time. Thread-safe.
/// </summary>
internal sealed class WriteOrder
{
    private readonly Lock _lock = new();
    private readonly LinkedList<Turn> _turns = new();
    private TaskCompletionSource? _idle;
    private int _waiting;

    /// <summary>Takes a place behind all writes that came before.</summary>
    /// <returns>Await its <see cref="Turn.Begin"/>, then write, then give it to <see cref="Leave"/>.</returns>
    public Turn Enter(long offset, long length)
    {
        Turn turn = new(offset, offset + length);
        lock (_lock)
        {
            for (LinkedListNode<Turn>? earlier = _turns.First; earlier is not null; earlier = earlier.Next)
            {
                turn.Blockers += earlier.Value.Touches(turn) ? 1 : 0;
            }

            _waiting += turn.Blockers > 0 ? 1 : 0;
            _turns.AddLast(turn.Place);
        }

        return turn;
    }

    public void Leave(Turn turn)
    {
        List<Turn>? next = null;
        TaskCompletionSource? idle = null;
        lock (_lock)
        {
            LinkedListNode<Turn>? later = _waiting > 0 ? turn.Place.Next : null;
            _turns.Remove(turn.Place);
            for (; later is not null; later = later.Next)
            {
                if (later.Value.Touches(turn) && --later.Value.Blockers == 0)
                {
                    _waiting--;
                    (next ??= []).Add(later.Value);
                }
            }

            if (_turns.Count == 0)
            {
                (idle, _idle) = (_idle, null);
            }
        }

        next?.ForEach(static t => t.Start());
        idle?.SetResult();
    }

    /// <summary>Completes when no write is in flight.</summary>
    public Task WhenIdleAsync()
    {
        lock (_lock)
        {
            return _turns.Count == 0
                ? Task.CompletedTask
                : (_idle ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).Task;
        }
    }

    /// <summary>One write's place in the order.</summary>
    internal sealed class Turn : IValueTaskSource
    {
        private readonly long _start;
        private readonly long _end;
        private ManualResetValueTaskSourceCore<bool> _source;
        private bool _hasToWait;

        public Turn(long start, long end)
        {
            _start = start;
            _end = end;
            _source.RunContinuationsAsynchronously = true;
            Place = new LinkedListNode<Turn>(this);
        }

        public LinkedListNode<Turn> Place { get; }

        /// <summary>How many earlier writes it waits for. The order's lock guards this.</summary>
        public int Blockers
        {
            get;
            set
            {
                field = value;
                _hasToWait |= value > 0;
            }
        }

        /// <summary>Completes when the write may begin.</summary>
        public ValueTask Begin => _hasToWait ? new ValueTask(this, _source.Version) : ValueTask.CompletedTask;

        public bool Touches(Turn other) => _start < other._end && other._start < _end;

        public void Start() => _source.SetResult(true);

        void IValueTaskSource.GetResult(short token) => _source.GetResult(token);

        ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => _source.GetStatus(token);

        void IValueTaskSource.OnCompleted(
            Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
            _source.OnCompleted(continuation, state, token, flags);
    }
}
