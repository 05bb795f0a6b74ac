using System.Diagnostics;
using System.Threading.Tasks.Sources;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>An operation from its submission to its answer. Fields other than the first are guarded by the objecter's lock.</summary>
internal sealed class PendingOp : IValueTaskSource<OpAnswer>, IDisposable, IThreadPoolWorkItem
{
    private readonly Func<PendingOp, string> _describe;
    private readonly Activity? _span;
    private ManualResetValueTaskSourceCore<OpAnswer> _source;
    private (OsdOpReply Reply, PooledBuffer Payload) _answer;
    private int _awaited = 1; // The answer, and each frame that is sent from the caller's buffers.
    private bool _isSentAgain;

    /// <param name="describe">What it is done to, for the message of an exception.</param>
    public PendingOp(long pool, ObjectId? target, PgId? pg, IReadOnlyList<ObjectOp> steps, Func<PendingOp, string> describe)
    {
        _describe = describe;
        Pool = pool;
        Object = target;
        FixedPg = pg;
        Steps = steps;
        _source.RunContinuationsAsynchronously = true;
        for (int i = 0; i < steps.Count; i++)
        {
            PayloadBytes += steps[i].PayloadBytes;
            AnswerBytes += steps[i].AnswerBytes;
            IsWrite |= steps[i].IsWrite;
        }

        _span = ClientSpans.Begin(this);
    }

    public long Pool { get; }

    /// <summary>Null for an operation on <see cref="FixedPg"/>.</summary>
    public ObjectId? Object { get; }

    public PgId? FixedPg { get; }

    public IReadOnlyList<ObjectOp> Steps { get; }

    public bool IsWrite { get; }

    /// <summary>It is asked for a volume's data, or where that is.</summary>
    public bool IsOfDisk =>
        VolumeNamespace.IsOne(Object?.Namespace ?? (Steps is [FindObjectsOp { Namespace: { } ns }, ..] ? ns : ""));

    /// <summary>A write that OSDs commit at less cost together with others. From 16 KiB on they took longer together than apart.</summary>
    public bool IsSmallWrite => IsWrite && PayloadBytes + AnswerBytes < 16 << 10;

    public long PayloadBytes { get; }

    /// <summary>What it may return, at most: see <see cref="ObjectOp.AnswerBytes"/>.</summary>
    public long AnswerBytes { get; }

    /// <summary>What it has of the budget of bytes in flight: for what it sends, and what it asks to read.</summary>
    public long BookedBytes { get; set; }

    public ulong Sequence { get; set; }

    /// <summary>Of a write, in ticks of <see cref="Stopwatch"/>.</summary>
    public long SubmittedAt { get; set; }

    /// <summary>By <see cref="Environment.TickCount64"/>.</summary>
    public long SubmittedMs { get; set; }

    public OpState State { get; set; }

    /// <summary>Among those that wait for room: a great many may, and be given up at once.</summary>
    public LinkedListNode<PendingOp>? Place { get; set; }

    public PgTarget? Target { get; set; }

    /// <summary>Where it was sent, or will be when that session is connected; null: nowhere yet.</summary>
    public OsdSession? Session { get; set; }

    /// <summary>Of the map by which the caller decided on it. None: there was no map yet, and the first attempt's counts.</summary>
    public Epoch BegunIn { get; set; }

    /// <summary>The map epoch of the last attempt.</summary>
    public Epoch SentEpoch { get; set; }

    /// <summary>The map of the OSD that dropped it, if its state is that.</summary>
    public Epoch DroppedBy { get; set; }

    public CancellationTokenRegistration Cancellation { get; set; }

    public ValueTask<OpAnswer> Answer => new(this, _source.Version);

    /// <summary>What OSDs are told, so that their spans join this operation's. Null: nobody records it.</summary>
    public TraceParent? Trace => _span?.AsParent();

    /// <summary>At least once.</summary>
    public bool IsSent { get; private set; }

    /// <summary>It changes something, and was sent: an OSD may carry it out at any time.</summary>
    public bool MayBeApplied => IsWrite && IsSent;

    /// <summary>Of a write.</summary>
    public FirstSending FirstSent { get; private set; }

    /// <summary>A frame has its data that has not left yet.</summary>
    public bool IsLent => Volatile.Read(ref _awaited) > 1;

    /// <summary>The caller's buffers are lent to one more frame, until what is returned is disposed.</summary>
    public IDisposable Lend()
    {
        _isSentAgain = IsSent;
        if (IsWrite && !IsSent)
        {
            FirstSent = FirstSending.Now;
        }

        IsSent = true;
        Interlocked.Increment(ref _awaited);
        return this;
    }

    /// <summary>
    /// Gives the answer to whoever waits. If it was sent more than once, not before the last frame has left: the answer to one says nothing
    /// of the others, and the caller will use its buffers again.
    /// </summary>
    public void Complete(OsdOpReply reply, PooledBuffer payload)
    {
        _answer = (reply, payload);
        if (_isSentAgain)
        {
            ((IDisposable)this).Dispose();
        }
        else
        {
            EventLoop.RunInline(this);
        }
    }

    void IDisposable.Dispose()
    {
        if (Interlocked.Decrement(ref _awaited) == 0)
        {
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false); // Who sends may hold locks.
        }
    }

    /// <summary>By a thread that whoever awaits the answer may go on in.</summary>
    void IThreadPoolWorkItem.Execute()
    {
        _source.RunContinuationsAsynchronously = false;
        Give(_answer.Reply, _answer.Payload);
    }

    /// <summary>An answer that tells of a failure becomes its exception here, so that no method between has to await it.</summary>
    private void Give(OsdOpReply reply, PooledBuffer payload)
    {
        if (reply.Status == OpStatus.Ok)
        {
            _span?.End();
            _source.SetResult(new OpAnswer(reply, payload));
            return;
        }

        payload.Dispose();
        Fail(StatusErrors.Create(reply.Status, _describe(this), reply.Message));
    }

    public void Fail(Exception error)
    {
        _span?.End(error.Message);
        _source.SetException(error);
    }

    OpAnswer IValueTaskSource<OpAnswer>.GetResult(short token) => _source.GetResult(token);

    ValueTaskSourceStatus IValueTaskSource<OpAnswer>.GetStatus(short token) => _source.GetStatus(token);

    void IValueTaskSource<OpAnswer>.OnCompleted(
        Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        _source.OnCompleted(continuation, state, token, flags);
}
