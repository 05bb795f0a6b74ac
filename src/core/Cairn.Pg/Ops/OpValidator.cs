using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>Performs the checks that need only the request itself. They run once, before the request waits for anything.</summary>
public static class OpValidator
{
    /// <summary>Reading a page takes about a millisecond, and operations are not preempted, so all other PGs of the shard wait.</summary>
    private const int MaxOmapPages = 16;

    /// <returns>Null if the request is well formed.</returns>
    public static OpError? Validate(OsdOp op, OpLimits limits)
    {
        if (op.Steps.Count == 0)
        {
            return CreateInvalidArgument("the operation has no steps");
        }

        if (op.Steps.Count > limits.MaxSteps)
        {
            return CreateInvalidArgument($"the operation has {op.Steps.Count} steps, which exceeds the limit of {limits.MaxSteps}");
        }

        if (op.Id.Client == 0)
        {
            return CreateInvalidArgument("the request has no client ID"); // In the log, client 0 has a special meaning.
        }

        return op.Object is null ? ValidatePgSteps(op) : ValidateObject(op, op.Object, limits) ?? ValidateSteps(op, limits);
    }

    /// <remarks>
    /// Only one step is allowed. Permissions are checked against that step, and a thousand pages would delay the other PGs and not fit in a
    /// reply.
    /// </remarks>
    private static OpError? ValidatePgSteps(OsdOp op)
    {
        if (!op.Steps[0].Traits.HasFlag(StepTraits.TargetsPg))
        {
            return CreateInvalidArgument("the step applies to an object, but the operation does not specify one").WithStep(op.Steps, 0);
        }

        if (op.Steps.Count > 1)
        {
            return CreateInvalidArgument($"a PG operation must have exactly one step, but has {op.Steps.Count}");
        }

        ObjectId? after = (op.Steps[0] as ListObjectsOp)?.After ?? (op.Steps[0] as ListChangedObjectsOp)?.After;
        string? fault = after is not null && after.Pool != op.Pg.Pool
            ? $"the listing cursor belongs to pool {after.Pool}, but the PG belongs to pool {op.Pg.Pool}"
            : op.Steps[0].ValidationError;
        return fault is null ? null : CreateInvalidArgument(fault).WithStep(op.Steps, 0);
    }

    private static OpError? ValidateObject(OsdOp op, ObjectId id, OpLimits limits)
    {
        if (id.Pool != op.Pg.Pool)
        {
            return CreateInvalidArgument($"object {id} is not in the same pool as pg {op.Pg}");
        }

        if (id.Name.Length == 0)
        {
            return CreateInvalidArgument("the object name is empty");
        }

        if (!NameValidator.IsValidUnicode(id.Name) || !NameValidator.IsValidUnicode(id.Namespace))
        {
            return CreateInvalidArgument("the object name or namespace contains an unpaired surrogate and cannot be encoded as UTF-8");
        }

        // An object that was created with a longer name before the limit was lowered can still be read and removed.
        int nameMax = op.Steps.Any(static s => s.IsWrite && !s.Traits.HasFlag(StepTraits.FreesSpace))
            ? limits.MaxNameBytes
            : ObjectLimits.MaxNameBytes;
        if (NameValidator.GetUtf8Length(id.Name) is var bytes && bytes > nameMax)
        {
            return new(OpStatus.NameTooLong,
                $"the object name is {bytes} bytes long, which exceeds the limit of {nameMax} (osd_max_object_name_len)");
        }

        if (NameValidator.GetUtf8Length(id.Namespace) > ObjectLimits.MaxNamespaceBytes)
        {
            return new(
                OpStatus.NameTooLong,
                $"the namespace name is {NameValidator.GetUtf8Length(id.Namespace)} bytes long, "
                + $"which exceeds the limit of {ObjectLimits.MaxNamespaceBytes}");
        }

        return id.Snapshot != ObjectId.Head && op.IsWrite ? CreateInvalidArgument("cannot write to a snapshot") : null;
    }

    private static OpError? ValidateSteps(OsdOp op, OpLimits limits)
    {
        if (op.Steps.Count > 1 && op.Steps.Any(static s => s is RollbackOp))
        {
            return CreateInvalidArgument("a restore cannot be combined with other steps");
        }

        if (op.Steps.Count > MaxOmapPages && op.Steps.Count(static s => s is OmapGetRangeOp) is > MaxOmapPages and int pages)
        {
            return new(OpStatus.TooLarge, $"the operation reads {pages} omap pages, which exceeds the limit of {MaxOmapPages}");
        }

        // The cost of each listing follows the object's extents, however small the range.
        if (op.Steps.Count > 1 && op.Steps.Count(static s => s is ListExtentsOp or ListChangedExtentsOp) > 1)
        {
            return new(OpStatus.TooLarge, "an operation can list extents only once");
        }

        long payload = 0;
        long attributes = 0;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            if (StepValidator.Validate(op.Steps[i], limits) is { } fault)
            {
                return fault.WithStep(op.Steps, i);
            }

            payload += op.Steps[i].PayloadBytes;
            attributes += StepValidator.GetAttributeBytes(op.Steps[i]);
        }

        if (attributes > limits.MaxAttributeBytes)
        {
            return new(
                OpStatus.TooLarge,
                $"the operation changes {attributes} bytes of xattrs and omap entries, "
                + $"which exceeds the limit of {limits.MaxAttributeBytes}");
        }

        return payload > limits.MaxOperationBytes
            ? new(
                OpStatus.TooLarge,
                $"the operation has a payload of {payload} bytes, which exceeds the limit of {limits.MaxOperationBytes} "
                + "(osd_max_write_size)")
            : null;
    }

    private static OpError CreateInvalidArgument(string message) => new(OpStatus.InvalidArgument, message);
}
