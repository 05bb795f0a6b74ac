using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>The checks that need only the request itself. They run once, before the request waits for anything.</summary>
public static class OpValidation
{
    /// <summary>A page takes about a millisecond, and nothing interrupts an operation: all other PGs of its shard wait for it.</summary>
    private const int OmapPagesMax = 16;

    /// <returns>Null if the request is well formed.</returns>
    public static OpFault? Check(OsdOp op, OpLimits limits)
    {
        if (op.Steps.Count == 0)
        {
            return Invalid("the operation has no steps");
        }

        if (op.Steps.Count > limits.StepsMax)
        {
            return Invalid($"the operation has {op.Steps.Count} steps, over the limit of {limits.StepsMax}");
        }

        if (op.Id.Client == 0)
        {
            return Invalid("the request has no client's number"); // In the log, client 0 has a special meaning.
        }

        return op.Object is null ? CheckPgSteps(op) : CheckObject(op, op.Object, limits) ?? CheckSteps(op, limits);
    }

    /// <remarks>
    /// Only one step is allowed. Permissions are checked against that step, and a thousand pages would hold up the other PGs and not fit in
    /// a reply.
    /// </remarks>
    private static OpFault? CheckPgSteps(OsdOp op)
    {
        if (!op.Steps[0].Traits.HasFlag(StepTraits.OfPg))
        {
            return Invalid("names no object").At(op.Steps, 0);
        }

        if (op.Steps.Count > 1)
        {
            return Invalid($"an operation on a PG is one step, not {op.Steps.Count}");
        }

        ObjectId? after = (op.Steps[0] as ListObjectsOp)?.After ?? (op.Steps[0] as ListChangedOp)?.After;
        string? fault = after is not null && after.Pool != op.Pg.Pool
            ? $"the cursor is of pool {after.Pool}, the PG of pool {op.Pg.Pool}"
            : op.Steps[0].Fault;
        return fault is null ? null : Invalid(fault).At(op.Steps, 0);
    }

    private static OpFault? CheckObject(OsdOp op, ObjectId id, OpLimits limits)
    {
        if (id.Pool != op.Pg.Pool)
        {
            return Invalid($"object {id} is not of the pool of pg {op.Pg}");
        }

        if (id.Name.Length == 0)
        {
            return Invalid("the object's name is empty");
        }

        if (!ObjectNames.HasUtf8Form(id.Name) || !ObjectNames.HasUtf8Form(id.Namespace))
        {
            return Invalid("the object's name or namespace has half a surrogate pair, so no UTF-8 form");
        }

        // An object that got a longer name before the limit was lowered can still be read and removed.
        int nameMax = op.Steps.Any(static s => s.IsWrite && !s.Traits.HasFlag(StepTraits.FreesSpace))
            ? limits.NameBytesMax
            : ObjectLimits.NameBytesMax;
        if (ObjectNames.Utf8Length(id.Name) is var bytes && bytes > nameMax)
        {
            return new(OpStatus.NameTooLong, $"the object's name has {bytes} bytes, over the limit of {nameMax} (osd_max_object_name_len)");
        }

        if (ObjectNames.Utf8Length(id.Namespace) > ObjectLimits.NamespaceBytesMax)
        {
            return new(
                OpStatus.NameTooLong,
                $"the namespace has {ObjectNames.Utf8Length(id.Namespace)} bytes, over the limit of {ObjectLimits.NamespaceBytesMax}");
        }

        return id.Snapshot != ObjectId.Head && op.IsWrite ? Invalid("a snapshot can't be written") : null;
    }

    private static OpFault? CheckSteps(OsdOp op, OpLimits limits)
    {
        if (op.Steps.Count > 1 && op.Steps.Any(static s => s is RestoreOp))
        {
            return Invalid("an object is restored by an operation of its own");
        }

        if (op.Steps.Count > OmapPagesMax && op.Steps.Count(static s => s is OmapGetRangeOp) is > OmapPagesMax and int pages)
        {
            return new(OpStatus.TooLarge, $"the operation reads {pages} pages of the omap, over the limit of {OmapPagesMax}");
        }

        long payload = 0;
        long attributes = 0;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            if (StepValidation.Check(op.Steps[i], limits) is { } fault)
            {
                return fault.At(op.Steps, i);
            }

            payload += op.Steps[i].PayloadBytes;
            attributes += StepValidation.AttributeBytes(op.Steps[i]);
        }

        if (attributes > limits.AttributeBytesMax)
        {
            return new(
                OpStatus.TooLarge,
                $"the operation changes {attributes} bytes of xattrs and omap, over the limit of {limits.AttributeBytesMax}");
        }

        return payload > limits.OperationBytesMax
            ? new(
                OpStatus.TooLarge,
                $"the operation carries {payload} bytes, over the limit of {limits.OperationBytesMax} (osd_max_write_size)")
            : null;
    }

    private static OpFault Invalid(string message) => new(OpStatus.InvalidArgument, message);
}
