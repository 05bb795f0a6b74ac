using Cairn.Maps.Leases;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Google.Protobuf;

namespace Cairn.Pg.Ops;

/// <summary>
/// Executes the steps for locks and watches. A lock is granted by the write that removes the expired holders, and a
/// guarded write checks the same list, so two conflicting holders can never both write, whatever the clocks do.
/// </summary>
/// <remarks>
/// Source of the semantics: Ceph, <c>cls_lock</c>. The steps that change the <see cref="LeaseTable"/> are standalone.
/// </remarks>
internal sealed class LeaseStepExecutor(OpContext context, LeaseTable table)
{
    private static readonly OpError LostError = new(
        OpStatus.LeaseLost,
        "the lease has expired, or was released or broken, or the object was removed"
    );

    private ObjectId Id => context.Object.Id;

    /// <summary>
    /// Executes a step if it concerns the primary's clock or a lease, which is a client's expiring lock or watch
    /// (subscription to notifications) on the object.
    /// </summary>
    /// <param name="step">The step to execute.</param>
    /// <param name="result">Receives the step's result, if it has one.</param>
    /// <param name="error">The reason why the step failed, or null if it succeeded.</param>
    /// <returns>False if the step is of another kind.</returns>
    public bool TryRun(ObjectOp step, ref StepResult result, out OpError? error)
    {
        error = null;
        switch (step)
        {
            case AcquireLeaseOp acquire:
                error = Acquire(acquire.Lease, ref result);
                return true;
            case ReleaseLeaseOp release:
                error = Release(release);
                return true;
            case RenewLockOp renew:
                error = RenewLock(renew.Id);
                return true;
            case PollWatchOp poll:
                error = RenewWatch(poll.Id);
                return true;
            case AssertLockOp assert:
                error = AssertLock(assert.Id);
                return true;
            case ListLeasesOp or NotifyOp:
                // A notify step only lists the leases here. The notification is sent to the listed watches afterward.
                error = ListLeases(ref result);
                return true;
            case ReadClockOp:
                // The clock's time has the same type as an object version, so it is returned in the version field of a
                // stat.
                result = new StepResult(OpStatus.Ok) { Stat = new ObjectStat(Size: 0, table.Now, ModifiedUnixMs: 0) };
                return true;
            case AssertBeforeOp assert:
                error = AssertBefore(assert.Deadline);
                return true;
            default:
                return false;
        }
    }

    /// <summary>
    /// Grants a lease, or renews it if the caller already has it. The result holds the version that granted it.
    /// </summary>
    /// <returns>Null if the caller now has the lease.</returns>
    private OpError? Acquire(Lease request, ref StepResult result)
    {
        Lease[] live = GetLiveLeases();
        Lease? lease = Array.Find(live, other => other.Id == request.Id);
        if (lease is null)
        {
            lease = CreateLease(request);
            OpError? error = AddLease(lease, live);
            if (error is not null)
            {
                return error;
            }
        }
        else if (!IsSameRequest(lease, request))
        {
            return new OpError(OpStatus.Exists, "another lease has this ID");
        }

        // The reply reuses the Lease type, but fills in only the version that granted the lease.
        Lease token = new() { VersionEpoch = lease.VersionEpoch, Version = lease.Version };
        result = new StepResult(OpStatus.Ok) { Data = token.ToByteArray() };

        // Renew sets the time at which the lease expires, so a new lease needs it too.
        table.Renew(Id, lease);
        return null;
    }

    /// <summary>Stores a new lease with the object, next to the live ones.</summary>
    /// <returns>Null if the lease was granted.</returns>
    private OpError? AddLease(Lease lease, Lease[] live)
    {
        // The expired leases are left out of the new list, so this write also removes them.
        LeaseList newList = new() { Leases = { live, lease } };
        OpError? error = CheckNewLease(lease, newList);
        if (error is not null)
        {
            return error;
        }

        // The table may still track an expired lease with the same ID.
        table.End(Id, lease.Id);
        context.Object.SetLeases(newList.ToByteArray());
        return null;
    }

    private Lease CreateLease(Lease request) =>
        new()
        {
            Id = request.Id,
            Kind = request.Kind,
            DurationMs = request.DurationMs,
            Name = request.Name,
            Tag = request.Tag,
            Description = request.Description,
            Entity = context.Caller.Entity,
            Client = context.Caller.Client,
            VersionEpoch = context.Version.Epoch.Value,
            Version = context.Version.Version,
        };

    private bool IsSameRequest(Lease existing, Lease request) =>
        existing.Entity == context.Caller.Entity && existing.Kind == request.Kind && existing.Name == request.Name;

    /// <summary>
    /// Checks a new lease against the locks that are held, and against the limits of the object and the OSD.
    /// </summary>
    /// <param name="lease">The new lease.</param>
    /// <param name="newList">The object's live leases, including the new one.</param>
    /// <returns>Null if the lease can be granted.</returns>
    private OpError? CheckNewLease(Lease lease, LeaseList newList)
    {
        if (lease.Kind == LeaseKind.Watch && !context.Object.Exists)
        {
            return ReadStepExecutor.NotFoundError;
        }

        Lease? holder = newList.Leases.FirstOrDefault(other => other.Id != lease.Id && Conflicts(lease, other));
        if (holder is not null)
        {
            return new OpError(OpStatus.Locked, $"lock '{lease.Name}' is held by {holder.Entity} ({holder.Id:x16})");
        }

        if (newList.Leases.Count > ObjectLimits.MaxLeases || newList.CalculateSize() > ObjectLimits.MaxLeaseBytes)
        {
            int existingCount = newList.Leases.Count - 1;
            string message = $"the object has {existingCount} locks and watches, and no room for more";
            return new OpError(OpStatus.TooLarge, message);
        }

        if (!table.HasRoomFor(lease))
        {
            return new OpError(OpStatus.TooLarge, $"{lease.Entity} has too many locks and watches on this OSD");
        }

        return null;
    }

    /// <summary>Two locks with the same name conflict unless both are shared and have the same tag.</summary>
    private static bool Conflicts(Lease first, Lease second)
    {
        if (first.Kind == LeaseKind.Watch || second.Kind == LeaseKind.Watch || first.Name != second.Name)
        {
            return false;
        }

        bool isEitherExclusive = first.Kind == LeaseKind.Exclusive || second.Kind == LeaseKind.Exclusive;
        return isEitherExclusive || first.Tag != second.Tag;
    }

    /// <summary>Removes one of the caller's leases, or, if the step breaks the lease, that of any holder.</summary>
    private OpError? Release(ReleaseLeaseOp step)
    {
        Lease? released = step.IsBreak ? FindLease(step.Id) : FindOwnLease(step.Id);
        if (released is null)
        {
            return LostError;
        }

        IEnumerable<Lease> others = GetStoredLeases().Where(lease => lease.Id != released.Id);
        LeaseList newList = new() { Leases = { others } };
        context.Object.SetLeases(newList.ToByteArray());
        table.End(Id, released.Id);
        return null;
    }

    /// <summary>Renews a lock. An expired lock can still be renewed as long as it is stored with the object.</summary>
    private OpError? RenewLock(ulong leaseId)
    {
        Lease? lease = FindOwnLease(leaseId);
        if (lease is null || lease.Kind == LeaseKind.Watch)
        {
            return LostError;
        }

        table.Renew(Id, lease);
        return null;
    }

    private OpError? RenewWatch(ulong leaseId)
    {
        Lease? lease = FindOwnLease(leaseId);
        if (lease is null || lease.Kind != LeaseKind.Watch || !table.IsLive(Id, lease))
        {
            return LostError;
        }

        table.Renew(Id, lease);
        return null;
    }

    private OpError? AssertLock(ulong leaseId)
    {
        Lease? lease = FindOwnLease(leaseId);
        bool isHeld = lease is not null && lease.Kind != LeaseKind.Watch && table.IsLive(Id, lease);
        return isHeld ? null : LostError;
    }

    private OpError? ListLeases(ref StepResult result)
    {
        LeaseList list = new() { Leases = { GetLiveLeases() } };
        result = new StepResult(OpStatus.Ok) { Data = list.ToByteArray() };
        return context.Object.Exists ? null : ReadStepExecutor.NotFoundError;
    }

    private OpError? AssertBefore(Eversion deadline)
    {
        Eversion now = table.Now;
        if (now.Epoch == deadline.Epoch && now.Version < deadline.Version)
        {
            return null;
        }

        return new OpError(OpStatus.CompareFailed, "the deadline has passed, or the PG's interval has changed");
    }

    /// <summary>Returns the leases that are stored with the object, including those that have expired.</summary>
    private Lease[] GetStoredLeases()
    {
        if (!context.Object.Exists)
        {
            return [];
        }

        return table.Decode(context.Object.GetXattr(ObjectLimits.LeaseXattr));
    }

    private Lease[] GetLiveLeases() => Array.FindAll(GetStoredLeases(), lease => table.IsLive(Id, lease));

    private Lease? FindLease(ulong leaseId) => Array.Find(GetStoredLeases(), lease => lease.Id == leaseId);

    private Lease? FindOwnLease(ulong leaseId) =>
        Array.Find(GetStoredLeases(), lease => lease.Id == leaseId && lease.Entity == context.Caller.Entity);
}
