using System.Diagnostics;
using System.Threading.Tasks.Sources;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// An operation from its submission to its reply. All mutable state except the completion source is guarded by the
/// objecter's lock.
/// </summary>
internal sealed class PendingOp : IValueTaskSource<OpResponse>, IDisposable, IThreadPoolWorkItem, IPayloadOwner
{
    /// <summary>At this size and above, batched writes measured slower than separate ones.</summary>
    private const int SmallWriteLimitBytes = 16 << 10;

    private readonly Func<PendingOp, string> _describe;
    private readonly Activity? _span;
    private ManualResetValueTaskSourceCore<OpResponse> _source;
    private OpResponse _response;
    private int _pendingCount = 1; // Counts the reply and each frame that is being sent from the caller's buffers.
    private bool _wasSentRepeatedly;
    private bool _mayLastCopyBeExecuted;
    private volatile bool _hasFailed;

    /// <summary>
    /// Creates an operation on either an object or a PG, and sums up the sizes and traits of its steps.
    /// </summary>
    /// <param name="target">The object, or null for an operation on a PG.</param>
    /// <param name="pg">The PG, or null for an operation on an object.</param>
    /// <param name="describe">Describes the operation's target, for exception messages.</param>
    public PendingOp(
        long pool,
        ObjectId? target,
        PgId? pg,
        IReadOnlyList<ObjectOp> steps,
        Func<PendingOp, string> describe
    )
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
            ReplyBytes += steps[i].ReplyBytes;
            Traits |= steps[i].Traits;
        }

        // Lease renewals are not traced.
        _span = KeepsAlive ? null : ClientTracer.StartSpan(this);
    }

    public long Pool { get; }

    /// <inheritdoc cref="PoolHandle.Identity"/>
    public ulong PoolIdentity { get; init; }

    /// <summary>The target object, or null for an operation on <see cref="FixedPg"/>.</summary>
    public ObjectId? Object { get; }

    public PgId? FixedPg { get; }

    public IReadOnlyList<ObjectOp> Steps { get; }

    /// <summary>The traits that any of its steps has.</summary>
    public StepTraits Traits { get; }

    public bool IsWrite => (Traits & StepTraits.Writes) != 0;

    /// <summary>Whether it renews a lease. It then does not count against the budget, and has no timeout.</summary>
    public bool KeepsAlive => (Traits & StepTraits.KeepsAlive) != 0;

    /// <summary>Whether it is a notification, which waits for other clients.</summary>
    public bool WaitsForClients => (Traits & StepTraits.WaitsForClients) != 0;

    /// <summary>Whether the operation accesses a volume's data, or queries which of a volume's objects exist.</summary>
    public bool IsVolumeOp => VolumeNamespace.IsVolume(GetNamespace());

    /// <summary>Whether this is a write that OSDs commit more cheaply in a batch.</summary>
    public bool IsSmallWrite => IsWrite && PayloadBytes + ReplyBytes < SmallWriteLimitBytes;

    public long PayloadBytes { get; }

    /// <summary>The maximum size of the reply. See <see cref="ObjectOp.ReplyBytes"/>.</summary>
    public long ReplyBytes { get; }

    /// <summary>The bytes reserved in the in-flight budget for the data that it sends and reads.</summary>
    public long ReservedBytes { get; set; }

    /// <summary>Its place in the order of submission.</summary>
    public ulong Order { get; set; }

    /// <summary>The sequence number in its request ID. A write that has expired gets a new one.</summary>
    public ulong Sequence { get; set; }

    /// <summary>The unfinished operation on the same object that was submitted before it, if any.</summary>
    public PendingOp? Previous { get; set; }

    /// <summary>The unfinished operation on the same object that was submitted after it, if any.</summary>
    public PendingOp? Next { get; set; }

    /// <summary>The <see cref="OsdOp.Predecessor"/> of the last attempt.</summary>
    public ulong Predecessor { get; set; }

    /// <summary>When a write was submitted, in ticks of <see cref="TimeProvider.GetTimestamp"/>.</summary>
    public long SubmittedAt { get; set; }

    /// <summary>When it was submitted, by <see cref="Messaging.TimeProviderExtensions.GetMonotonicMs"/>.</summary>
    public long SubmittedMs { get; set; }

    public OpState State { get; set; }

    /// <summary>
    /// Its node in the list of operations waiting for capacity. Removal must be cheap, because many operations may be
    /// canceled together.
    /// </summary>
    public LinkedListNode<PendingOp>? QueueNode { get; set; }

    public PgTarget? Target { get; set; }

    /// <summary>The session that it was sent on, or will be once connected. Null if it has none yet.</summary>
    public OsdSession? Session { get; set; }

    /// <summary>
    /// The epoch of the map that the caller's decision was based on. Before the first map it is None, and the epoch of
    /// the first attempt is used.
    /// </summary>
    public Epoch StartEpoch { get; set; }

    /// <summary>The map epoch of the last attempt.</summary>
    public Epoch SentEpoch { get; set; }

    /// <summary>The map epoch of the OSD that dropped it. Valid only in the Dropped state.</summary>
    public Epoch DroppedEpoch { get; set; }

    public CancellationTokenRegistration Cancellation { get; set; }

    public ValueTask<OpResponse> Response => new(this, _source.Version);

    /// <summary>
    /// The trace context sent to OSDs, so that their spans join this operation's. Null if it is not being traced.
    /// </summary>
    public TraceParent? Trace => _span?.ToTraceParent();

    /// <summary>Whether it was sent at least once.</summary>
    public bool IsSent { get; private set; }

    /// <summary>Whether it is a write that has been sent, so that an OSD may apply it at any time.</summary>
    public bool MayBeApplied => IsWrite && IsSent;

    /// <summary>Whether a copy of the write other than the last one that was sent may have been executed.</summary>
    public bool IsResend { get; private set; }

    /// <inheritdoc cref="OsdOp.Position"/>
    public Eversion Position { get; private set; }

    /// <summary>Whether a frame that has not been sent yet still refers to its data.</summary>
    public bool HasUnsentFrames => Volatile.Read(ref _pendingCount) > 1;

    /// <summary>
    /// Whether the caller may be reusing the buffers that hold the data. That is so after a failure, which is reported
    /// without waiting for unsent frames.
    /// </summary>
    public bool HasWithdrawnPayload => _hasFailed && PayloadBytes > 0;

    /// <summary>Records that another copy of a write is about to be sent, and chooses its position.</summary>
    /// <param name="current">The position of its PG, as far as it is known.</param>
    public void BeginCopy(Eversion current)
    {
        IsResend |= _mayLastCopyBeExecuted;
        _mayLastCopyBeExecuted = true;

        // A resend must not claim a later position than the copies before it. An earlier one is always safe, and is
        // needed if the monitors have replaced the history of maps.
        if (!IsResend || current < Position)
        {
            Position = current;
        }
    }

    /// <summary>Records that an OSD has reported that it did not execute the last copy, and never will.</summary>
    public void OnLastCopyNotExecuted() => _mayLastCopyBeExecuted = false;

    /// <summary>Lets one more frame reference the caller's buffers until the returned object is disposed.</summary>
    public IDisposable BorrowBuffers()
    {
        _wasSentRepeatedly = IsSent;
        IsSent = true;
        Interlocked.Increment(ref _pendingCount);
        return this;
    }

    /// <summary>
    /// Delivers the reply to the caller. If the operation was sent more than once, delivery waits until the last frame
    /// has been sent: a reply to one frame says nothing about the others, and the caller will reuse its buffers.
    /// </summary>
    public void Complete(OsdOpReply reply, PooledBuffer payload)
    {
        Invariant.Require(State == OpState.Finished, $"operation {Sequence} is completed while it can still be resent");

        _response = new OpResponse(reply, payload);
        if (_wasSentRepeatedly)
        {
            ReleaseReference();
        }
        else
        {
            EventLoop.RunInline(this);
        }
    }

    /// <summary>
    /// Reports that a frame no longer needs the buffers that it got from <see cref="BorrowBuffers"/>.
    /// </summary>
    void IDisposable.Dispose() => ReleaseReference();

    /// <summary>Counts off the reply or one frame. The last of them schedules the delivery of the reply.</summary>
    private void ReleaseReference()
    {
        if (Interlocked.Decrement(ref _pendingCount) == 0)
        {
            // The caller's continuation must not run inline, because the thread that sent the frame may hold locks.
            this.QueueNoContext();
        }
    }

    /// <summary>Runs on a thread on which the caller's continuation may run inline.</summary>
    void IThreadPoolWorkItem.Execute()
    {
        _source.RunContinuationsAsynchronously = false;
        SetResult(_response.Reply, _response.Payload);
    }

    /// <summary>
    /// Completes the operation. An error reply is converted to an exception here, so that intermediate methods need not
    /// await the reply.
    /// </summary>
    private void SetResult(OsdOpReply reply, PooledBuffer payload)
    {
        if (reply.Status == OpStatus.Ok)
        {
            _span?.EndSpan();
            _source.SetResult(new OpResponse(reply, payload));
            return;
        }

        payload.Dispose();
        Fail(StatusExceptionFactory.Create(reply.Status, _describe(this), reply.Message));
    }

    public void Fail(Exception error)
    {
        _hasFailed = true;
        _span?.EndSpan(error.Message);
        _source.SetException(error);
    }

    /// <summary>Returns the namespace of the target object or of a query for objects, and otherwise "".</summary>
    private string GetNamespace()
    {
        if (Object is not null)
        {
            return Object.Namespace;
        }

        if (Steps is [FindObjectsOp query, ..])
        {
            return query.Namespace ?? "";
        }

        return "";
    }

    OpResponse IValueTaskSource<OpResponse>.GetResult(short token) => _source.GetResult(token);

    ValueTaskSourceStatus IValueTaskSource<OpResponse>.GetStatus(short token) => _source.GetStatus(token);

    void IValueTaskSource<OpResponse>.OnCompleted(
        Action<object?> continuation,
        object? state,
        short token,
        ValueTaskSourceOnCompletedFlags flags
    ) => _source.OnCompleted(continuation, state, token, flags);
}
