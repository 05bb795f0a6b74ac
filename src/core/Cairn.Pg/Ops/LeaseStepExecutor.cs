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

    private Lease[] Stored =>
        table.Decode(context.Object.Exists ? context.Object.GetXattr(ObjectLimits.LeaseXattr) : null);

    private Lease[] Live => Array.FindAll(Stored, lease => table.IsLive(Id, lease));

    /// <returns>False if the step is of another kind.</returns>
    public bool TryRun(ObjectOp step, ref StepResult result, out OpError? fault)
    {
        fault = null;
        switch (step)
        {
            case AcquireLeaseOp s:
                fault = Acquire(s.Lease, ref result);
                return true;
            case ReleaseLeaseOp s:
                fault = Release(s);
                return true;
            case RenewLockOp s:
                fault = Renew(FindOwn(s.Id) is { Kind: not LeaseKind.Watch } held ? held : null);
                return true;
            case PollWatchOp s:
                fault = Renew(
                    FindOwn(s.Id) is { Kind: LeaseKind.Watch } watch && table.IsLive(Id, watch) ? watch : null
                );
                return true;
            case AssertLockOp s:
                fault =
                    FindOwn(s.Id) is { Kind: not LeaseKind.Watch } guard && table.IsLive(Id, guard) ? null : LostError;
                return true;
            case ListLeasesOp or NotifyOp:
                result = new StepResult(OpStatus.Ok) { Data = new LeaseList { Leases = { Live } }.ToByteArray() };
                fault = context.Object.Exists ? null : ReadStepExecutor.NotFoundError;
                return true;
            case ReadClockOp:
                result = new StepResult(OpStatus.Ok) { Stat = new ObjectStat(0, table.Now, 0) };
                return true;
            case AssertBeforeOp { Deadline: var deadline }:
                fault =
                    table.Now.Epoch == deadline.Epoch && table.Now.Version < deadline.Version
                        ? null
                        : new(OpStatus.CompareFailed, "the deadline has passed, or the PG's interval has changed");
                return true;
            default:
                return false;
        }
    }

    private Lease? FindOwn(ulong id) =>
        Array.Find(Stored, lease => lease.Id == id && lease.Entity == context.Caller.Entity);

    private OpError? Renew(Lease? lease)
    {
        if (lease is null)
        {
            return LostError;
        }

        table.Renew(Id, lease);
        return null;
    }

    private OpError? Acquire(Lease request, ref StepResult result)
    {
        Lease[] live = Live;
        Lease? lease = Array.Find(live, other => other.Id == request.Id);
        if (lease is null)
        {
            lease = new Lease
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
            LeaseList next = new() { Leases = { live, lease } };
            if (CheckNewLease(lease, next) is { } fault)
            {
                return fault;
            }

            table.End(Id, lease.Id);
            context.Object.SetLeases(next.ToByteArray());
        }
        else if ((lease.Entity, lease.Kind, lease.Name) != (context.Caller.Entity, request.Kind, request.Name))
        {
            return new(OpStatus.Exists, "another lease has this ID");
        }

        Lease token = new() { VersionEpoch = lease.VersionEpoch, Version = lease.Version };
        result = new StepResult(OpStatus.Ok) { Data = token.ToByteArray() };
        return Renew(lease);
    }

    private OpError? CheckNewLease(Lease lease, LeaseList next) =>
        lease.Kind == LeaseKind.Watch && !context.Object.Exists ? ReadStepExecutor.NotFoundError
        : next.Leases.FirstOrDefault(other => other.Id != lease.Id && Conflicts(lease, other)) is { } holder
            ? new(OpStatus.Locked, $"lock '{lease.Name}' is held by {holder.Entity} ({holder.Id:x16})")
        : next.Leases.Count > ObjectLimits.MaxLeases || next.CalculateSize() > ObjectLimits.MaxLeaseBytes
            ? new(OpStatus.TooLarge, $"the object has {next.Leases.Count - 1} locks and watches, and no room for more")
        : !table.HasRoomFor(lease)
            ? new(OpStatus.TooLarge, $"{lease.Entity} has too many locks and watches on this OSD")
        : null;

    private static bool Conflicts(Lease a, Lease b) =>
        a.Kind != LeaseKind.Watch
        && b.Kind != LeaseKind.Watch
        && a.Name == b.Name
        && (a.Kind == LeaseKind.Exclusive || b.Kind == LeaseKind.Exclusive || a.Tag != b.Tag);

    private OpError? Release(ReleaseLeaseOp step)
    {
        if ((step.IsBreak ? Array.Find(Stored, lease => lease.Id == step.Id) : FindOwn(step.Id)) is not { } released)
        {
            return LostError;
        }

        context.Object.SetLeases(
            new LeaseList { Leases = { Stored.Where(lease => lease.Id != released.Id) } }.ToByteArray()
        );
        table.End(Id, released.Id);
        return null;
    }
}
