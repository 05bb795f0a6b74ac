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
    private int _awaited = 1; // Counts the answer, and each frame that is sent from the caller's buffers.
    private bool _isSentAgain;

    /// <param name="describe">Describes the operation's target, for the message of an exception.</param>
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

    /// <summary>Whether the operation concerns a volume's data, or asks which of a volume's objects exist.</summary>
    public bool IsOfDisk =>
        VolumeNamespace.IsOne(Object?.Namespace ?? (Steps is [FindObjectsOp { Namespace: { } ns }, ..] ? ns : ""));

    /// <summary>
    /// Whether this is a write that OSDs commit more cheaply in a batch. From 16 KiB on, batched writes were slower than separate ones.
    /// </summary>
    public bool IsSmallWrite => IsWrite && PayloadBytes + AnswerBytes < 16 << 10;

    public long PayloadBytes { get; }

    /// <summary>The most that it can return: see <see cref="ObjectOp.AnswerBytes"/>.</summary>
    public long AnswerBytes { get; }

    /// <summary>Its share of the budget of bytes in flight, for what it sends and what it asks to read.</summary>
    public long BookedBytes { get; set; }

    public ulong Sequence { get; set; }

    /// <summary>When a write was submitted, in ticks of <see cref="TimeProvider.GetTimestamp"/>.</summary>
    public long SubmittedAt { get; set; }

    /// <summary>When it was submitted, by <see cref="Messaging.TimeProviderExtensions.GetMonotonicMs"/>.</summary>
    public long SubmittedMs { get; set; }

    public OpState State { get; set; }

    /// <summary>
    /// Its node in the list of operations that wait for room. Removal must be cheap, because very many may be cancelled at once.
    /// </summary>
    public LinkedListNode<PendingOp>? Place { get; set; }

    public PgTarget? Target { get; set; }

    /// <summary>Where it was sent, or will be when that session is connected; null: nowhere yet.</summary>
    public OsdSession? Session { get; set; }

    /// <summary>
    /// The epoch of the map that the caller's decision was based on. If there was no map yet, it is None, and the first attempt's epoch
    /// counts.
    /// </summary>
    public Epoch BegunIn { get; set; }

    /// <summary>The map epoch of the last attempt.</summary>
    public Epoch SentEpoch { get; set; }

    /// <summary>The map epoch of the OSD that dropped it. This is only valid in the state Dropped.</summary>
    public Epoch DroppedBy { get; set; }

    public CancellationTokenRegistration Cancellation { get; set; }

    public ValueTask<OpAnswer> Answer => new(this, _source.Version);

    /// <summary>What OSDs are told, so that their spans join this operation's. Null: nobody records it.</summary>
    public TraceParent? Trace => _span?.AsParent();

    /// <summary>Whether it was sent at least once.</summary>
    public bool IsSent { get; private set; }

    /// <summary>It changes something, and was sent: an OSD may carry it out at any time.</summary>
    public bool MayBeApplied => IsWrite && IsSent;

    /// <summary>When a write was first sent.</summary>
    public FirstSending FirstSent { get; private set; }

    /// <summary>Whether a frame that has not been sent yet still refers to its data.</summary>
    public bool IsLent => Volatile.Read(ref _awaited) > 1;

    /// <summary>Lends the caller's buffers to one more frame, until the returned object is disposed.</summary>
    public IDisposable Lend(TimeProvider time)
    {
        _isSentAgain = IsSent;
        if (IsWrite && !IsSent)
        {
            FirstSent = FirstSending.Now(time);
        }

        IsSent = true;
        Interlocked.Increment(ref _awaited);
        return this;
    }

    /// <summary>
    /// Hands the answer to the caller. If the operation was sent more than once, this waits until the last frame has left. The answer to
    /// one frame says nothing about the others, and the caller is going to reuse its buffers.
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
            ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false); // The sender may hold locks.
        }
    }

    /// <summary>Runs on a thread on which the caller's continuation may run inline.</summary>
    void IThreadPoolWorkItem.Execute()
    {
        _source.RunContinuationsAsynchronously = false;
        Give(_answer.Reply, _answer.Payload);
    }

    /// <summary>Turns an error reply into its exception here, so that the methods in between need not await the answer.</summary>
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
