using System.Text;
using Cairn.Maps.Auth;
using Cairn.Maps.Leases;

namespace Cairn.Objects.Operations;

/// <summary>
/// Acquires a lock, which creates the object if necessary, or registers a watch. Returns a <see cref="Lease"/> with
/// only the version. The holder can repeat the step.
/// </summary>
public sealed record AcquireLeaseOp(Lease Lease) : ObjectOp
{
    public override string Kind => Lease.Kind == LeaseKind.Watch ? "watch" : "lock";

    public override StepTraits Traits =>
        StepTraits.Writes | StepTraits.ReturnsResult | StepTraits.UsesLeases | StepTraits.Standalone;

    public override Access RequiredAccess => Lease.Kind == LeaseKind.Watch ? Access.Read | Access.Write : Access.Write;

    public override long PayloadBytes => Lease.CalculateSize();

    public override string? ValidationError
    {
        get
        {
            if (Lease.Id == 0 || Lease.Kind is < LeaseKind.Exclusive or > LeaseKind.Watch)
            {
                return "a lease requires an ID and a kind";
            }

            // A lock with a duration of 0 never expires. A watch must always have a duration.
            bool needsDuration = Lease.DurationMs > 0 || Lease.Kind == LeaseKind.Watch;
            if (needsDuration && Lease.DurationMs is < ObjectLimits.MinLeaseMs or > ObjectLimits.MaxLeaseMs)
            {
                return $"a lease must last from a second to a day, not {Lease.DurationMs} ms";
            }

            if (!IsValidText(Lease.Name) || !IsValidText(Lease.Tag) || !IsValidText(Lease.Description))
            {
                return "the name, tag and description of a lock must each be "
                    + $"at most {ObjectLimits.MaxLeaseTextBytes} bytes of UTF-8";
            }

            return null;
        }
    }

    private static bool IsValidText(string text) =>
        Encoding.UTF8.GetByteCount(text) <= ObjectLimits.MaxLeaseTextBytes && !OmapKeyEncoding.IsBinary(text);
}

/// <summary>Ends a lock or a watch.</summary>
/// <param name="IsBreak">Whether the lease may belong to another entity.</param>
public sealed record ReleaseLeaseOp(ulong Id, bool IsBreak = false) : ObjectOp
{
    public override string Kind => "release";

    public override StepTraits Traits =>
        StepTraits.Writes | StepTraits.EnablesReclaim | StepTraits.UsesLeases | StepTraits.Standalone;
}

/// <summary>
/// Restarts a lock's lease, without writing to a disk. That succeeds even after expiry, until the lease has been
/// removed.
/// </summary>
public sealed record RenewLockOp(ulong Id) : ObjectOp
{
    public override string Kind => "renew";

    public override StepTraits Traits => StepTraits.UsesLeases | StepTraits.Standalone | StepTraits.KeepsAlive;

    public override Access RequiredAccess => Access.Write;
}

/// <summary>
/// Fails the operation with <see cref="OpStatus.LeaseLost"/> unless the sender holds this lock on the object.
/// </summary>
public sealed record AssertLockOp(ulong Id) : ObjectOp
{
    public override string Kind => "assert-lock";

    public override StepTraits Traits => StepTraits.UsesLeases;

    public override Access RequiredAccess => Access.Write;
}

/// <summary>Returns a <see cref="LeaseList"/> of the locks and watches that have not expired.</summary>
public sealed record ListLeasesOp : ObjectOp
{
    public override string Kind => "list-leases";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesLeases | StepTraits.Standalone;

    public override long ReplyBytes => ObjectLimits.MaxLeaseBytes;
}

/// <summary>Renews a watch, acknowledges notifications and waits for more. See POLL_WATCH in osd.proto.</summary>
/// <param name="Received">The version of the newest reply.</param>
/// <param name="Acknowledgements">The IDs of notifications, each with the watcher's reply.</param>
public sealed record PollWatchOp(
    ulong Id,
    Eversion Received,
    int Max,
    IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Acknowledgements
) : ObjectOp
{
    public const int MaxAcknowledgements = 1024;

    public override string Kind => "poll-watch";

    public override StepTraits Traits =>
        StepTraits.ReturnsResult
        | StepTraits.UsesLeases
        | StepTraits.Standalone
        | StepTraits.KeepsAlive
        | StepTraits.WaitsForClients;

    public override Access RequiredAccess => Access.Read | Access.Write;

    public override long PayloadBytes => Acknowledgements.Sum(static a => (long)a.Value.Length);

    public override IReadOnlyList<string> Names => [.. Acknowledgements.Select(static a => a.Key)];

    public override string? ValidationError
    {
        get
        {
            bool isWithinLimits =
                Acknowledgements.Count <= MaxAcknowledgements
                && Acknowledgements.All(static a => a.Value.Length <= ObjectLimits.MaxNotifyReplyBytes);
            if (isWithinLimits)
            {
                return null;
            }

            return $"a poll can have {MaxAcknowledgements} acknowledgements "
                + $"of up to {ObjectLimits.MaxNotifyReplyBytes} bytes each";
        }
    }
}

/// <summary>
/// Sends a notification to the object's watchers. Returns a <see cref="NotifyResult"/> when all have replied, or at the
/// timeout.
/// </summary>
public sealed record NotifyOp(ReadOnlyMemory<byte> Payload, ulong TimeoutMs) : ObjectOp
{
    public override string Kind => "notify";

    public override StepTraits Traits =>
        StepTraits.ReturnsResult | StepTraits.UsesLeases | StepTraits.Standalone | StepTraits.WaitsForClients;

    /// <summary>Watchers act on notifications, so a client that can only read must not send any.</summary>
    public override Access RequiredAccess => Access.Read | Access.Write;

    public override long PayloadBytes => Payload.Length;

    public override string? ValidationError
    {
        get
        {
            if (Payload.Length > ObjectLimits.MaxNotifyBytes)
            {
                return $"a notification has {Payload.Length} bytes; the maximum is {ObjectLimits.MaxNotifyBytes}";
            }

            if (TimeoutMs is 0 or > ObjectLimits.MaxLeaseMs)
            {
                return $"the timeout must be from a millisecond to a day, not {TimeoutMs} ms";
            }

            return null;
        }
    }
}

/// <summary>
/// Returns, as the version of a stat, the first epoch of the PG's interval and the primary's monotonic clock in
/// milliseconds. The object need not exist.
/// </summary>
public sealed record ReadClockOp : ObjectOp
{
    public override string Kind => "read-clock";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.UsesLeases;
}

/// <summary>
/// Fails the operation unless <see cref="ReadClockOp"/> would return the same epoch and an earlier time. A client that
/// reads the clock and then renews a lock on another object can thus make sure that a write is applied only while it
/// holds that lock.
/// </summary>
public sealed record AssertBeforeOp(Eversion Deadline) : ObjectOp
{
    public override string Kind => "assert-before";

    public override StepTraits Traits => StepTraits.UsesLeases;
}

/// <summary>
/// Lists the PG's objects in the namespaces of <see cref="Maps.StripeNamespace.GetIntentNamespace"/>, and skips all
/// others.
/// </summary>
public sealed record ListIntentsOp(ObjectId? After) : ObjectOp
{
    public override string Kind => "list-intents";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.TargetsPg;

    public override long ReplyBytes => ReplySizeEstimator.Names;
}
