namespace Cairn.Objects.Operations;

/// <summary>
/// Performs the checks that need only the request itself. They run once, before the request waits for anything.
/// </summary>
public static class OpValidator
{
    /// <summary>
    /// Reading a page takes about a millisecond, and operations are not preempted, so all other PGs of the shard wait.
    /// </summary>
    private const int MaxOmapPages = 16;

    /// <returns>Null if the request is well formed.</returns>
    public static OpError? Validate(OsdOp op, OpLimits limits)
    {
        if (op.Id.Client == 0)
        {
            return CreateInvalidArgument("the request has no client ID"); // In the log, client 0 has a special meaning.
        }

        return op.Object is null
            ? ValidatePgSteps(op)
            : ValidateObject(op, op.Object, limits) ?? ValidateSteps(op.Steps, limits);
    }

    /// <remarks>
    /// Only one step is allowed. Permissions are checked against that step, and a thousand pages would delay the other
    /// PGs and not fit in a reply.
    /// </remarks>
    private static OpError? ValidatePgSteps(OsdOp op)
    {
        if (op.Steps.Count > 0 && !op.Steps[0].Traits.HasFlag(StepTraits.TargetsPg))
        {
            return CreateInvalidArgument("the step applies to an object, but the operation does not specify one")
                .WithStep(op.Steps, 0);
        }

        if (op.Steps.Count != 1)
        {
            return CreateInvalidArgument($"a PG operation must have exactly one step, but has {op.Steps.Count}");
        }

        ObjectId? after = (op.Steps[0] as ListObjectsOp)?.After
            ?? (op.Steps[0] as ListChangedObjectsOp)?.After
            ?? (op.Steps[0] as ListIntentsOp)?.After;
        string? fault =
            after is not null && after.Pool != op.Pg.Pool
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

        if (OmapKeyEncoding.IsBinary(id.Name) || OmapKeyEncoding.IsBinary(id.Namespace))
        {
            return CreateInvalidArgument(
                "the object name or namespace contains an unpaired surrogate and cannot be encoded as UTF-8"
            );
        }

        // An object that was created with a longer name before the limit was lowered can still be read and removed.
        int nameMax = op.Steps.Any(static s => s.IsWrite && !s.Traits.HasFlag(StepTraits.FreesSpace))
            ? limits.MaxNameBytes
            : ObjectLimits.MaxNameBytes;
        if (OmapKeyEncoding.GetByteCount(id.Name) is var bytes && bytes > nameMax)
        {
            return new(
                OpStatus.NameTooLong,
                $"the object name is {bytes} bytes long, which exceeds the limit of {nameMax} (osd_max_object_name_len)"
            );
        }

        if (OmapKeyEncoding.GetByteCount(id.Namespace) > ObjectLimits.MaxNamespaceBytes)
        {
            return new(
                OpStatus.NameTooLong,
                $"the namespace name is {OmapKeyEncoding.GetByteCount(id.Namespace)} bytes long, "
                    + $"which exceeds the limit of {ObjectLimits.MaxNamespaceBytes}"
            );
        }

        return id.Snapshot == ObjectId.Head ? null
            : op.IsWrite ? CreateInvalidArgument("cannot write to a snapshot")
            : op.Steps.Any(static s => s.Traits.HasFlag(StepTraits.Standalone) || s is AssertLockOp)
                ? CreateInvalidArgument("a snapshot has no locks or watches")
            : null;
    }

    /// <summary>Validates the steps of an operation on an object. Clients do this too, before they send it.</summary>
    public static OpError? ValidateSteps(IReadOnlyList<ObjectOp> steps, OpLimits limits)
    {
        if (steps.Count == 0)
        {
            return CreateInvalidArgument("the operation has no steps");
        }

        if (steps.Count > limits.MaxSteps)
        {
            return CreateInvalidArgument(
                $"the operation has {steps.Count} steps, which exceeds the limit of {limits.MaxSteps}"
            );
        }

        if (steps.Count > 1 && steps.Any(static s => s is RollbackOp))
        {
            return CreateInvalidArgument("a restore cannot be combined with other steps");
        }

        if (
            steps.Count > 1
            && steps.FirstOrDefault(static s => s.Traits.HasFlag(StepTraits.Standalone)) is { } standalone
        )
        {
            return CreateInvalidArgument($"a {standalone.Kind} step cannot be combined with other steps");
        }

        if (
            steps.Count > MaxOmapPages
            && steps.Count(static s => s is OmapGetRangeOp or OmapRemoveRangeOp) is > MaxOmapPages and int pages
        )
        {
            return new(
                OpStatus.TooLarge,
                $"the operation reads {pages} omap pages, which exceeds the limit of {MaxOmapPages}"
            );
        }

        // The cost of each listing follows the object's extents, however small the range.
        if (steps.Count > 1 && steps.Count(static s => s is ListExtentsOp or ListChangedExtentsOp) > 1)
        {
            return new(OpStatus.TooLarge, "an operation can list extents only once");
        }

        long payload = 0;
        long attributes = 0;
        ulong repeated = 0;
        for (int i = 0; i < steps.Count; i++)
        {
            if (StepValidator.Validate(steps[i], limits) is { } fault)
            {
                return fault.WithStep(steps, i);
            }

            payload += steps[i].PayloadBytes;
            attributes += StepValidator.GetAttributeBytes(steps[i]);
            repeated += (steps[i] as WriteSameOp)?.Length ?? 0;
        }

        if (repeated > ObjectLimits.MaxWriteSameBytes)
        {
            return new(
                OpStatus.TooLarge,
                $"the write-same steps fill {repeated} bytes; the limit is {ObjectLimits.MaxWriteSameBytes}"
            );
        }

        if (attributes > limits.MaxAttributeBytes)
        {
            return new(
                OpStatus.TooLarge,
                $"the operation changes {attributes} bytes of xattrs and omap entries, "
                    + $"which exceeds the limit of {limits.MaxAttributeBytes}"
            );
        }

        return payload > limits.MaxOperationBytes
            ? new(
                OpStatus.TooLarge,
                $"the operation has a payload of {payload} bytes, which exceeds the limit of {limits.MaxOperationBytes} "
                    + "(osd_max_write_size)"
            )
            : null;
    }

    private static OpError CreateInvalidArgument(string message) => new(OpStatus.InvalidArgument, message);
}
