using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Buffers;
using Cairn.Pg.Log;

namespace Cairn.Pg.Locking;

/// <summary>A client operation that is waiting or running in the PG.</summary>
[Borrows(Until.RequestEnds)]
internal sealed class WaitingOp(OsdOp op, long connectionToken, ClientPermissions client)
{
    private readonly DataRange _range = OpRange.GetRange(op.Steps);

    public OsdOp Op { get; } = op;

    /// <summary>The request ID as the log records it, with the sender.</summary>
    public RequestId Id { get; } = op.Id with { Sender = client.EntityHash };

    public ClientPermissions Client { get; } = client;

    public OpCaller Caller => new(Client.Entity, Id.Client);

    public long ConnectionToken { get; } = connectionToken;

    public bool IsWrite { get; } = op.IsWrite;

    /// <summary>The part of the object's data that the operation reads or writes.</summary>
    public DataRange Range => NeedsQuiesce ? DataRange.All : _range;

    /// <summary>
    /// Whether a local read failed while writes were in flight. No other replica is known to be up to date until they
    /// commit, so the operation is retried after that, with exclusive access to the object. Operations on shards always
    /// run that way.
    /// </summary>
    public bool NeedsQuiesce { get; set; }

    /// <summary>
    /// Whether this is a read whose last attempt failed only for lack of memory for its reply. A client that does not
    /// receive its earlier replies decides how long that takes, so the writes of other entities may overtake the read.
    /// </summary>
    public bool IsYielding { get; set; }

    /// <summary>What the PG has decided about executing the request.</summary>
    public Admission Admission { get; set; }

    /// <summary>Whether this copy of the write, or one that the client sent earlier, may have been executed.</summary>
    public bool MayBeExecuted { get; set; } = op.IsResend;

    /// <summary>Whether no copy of the request has been applied, as far as the PG has been able to check.</summary>
    public bool IsUnapplied => Admission == Admission.Unchecked ? !MayBeExecuted : Admission == Admission.Accepted;

    /// <summary>The number of the newest pause when the operation was started. Later pauses do not delay it.</summary>
    public ulong NewestPause { get; set; }

    /// <summary>What the pool's backend keeps between executions of the operation.</summary>
    public object? BackendState { get; set; }

    /// <summary>The queued writes that are executed together with this one, as a group.</summary>
    public IReadOnlyList<WaitingOp> Followers { get; set; } = [];

    public bool HasFollowers => Followers.Count > 0;

    /// <summary>Whether this write has failed together with followers, so that it is executed without any.</summary>
    public bool MustRunAlone { get; set; }

    /// <summary>For a listing, the head of the log when it arrived.</summary>
    public Eversion? LogHeadAtArrival { get; set; }

    /// <summary>
    /// The request's dup entry, if it was found to be already applied on arrival or at the start of the interval.
    /// </summary>
    public DupEntry? Duplicate { get; set; }

    /// <summary>Returns the steps of the operation and of its followers, in order.</summary>
    public IReadOnlyList<ObjectOp> GetStepsWithFollowers()
    {
        if (!HasFollowers)
        {
            return Op.Steps;
        }

        return [.. Op.Steps, .. Followers.SelectMany(static follower => follower.Op.Steps)];
    }

    /// <summary>
    /// Records that the log contains the request. A later interval checks it again, because the entry may have been
    /// rolled back or dropped by then.
    /// </summary>
    public void MarkAsDuplicate(in DupEntry original)
    {
        Duplicate = original;
        Admission = Admission.Logged;
    }
}
