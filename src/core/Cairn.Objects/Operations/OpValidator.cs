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
            // In the PG log, client 0 has a special meaning.
            return CreateInvalidArgument("the request has no client ID");
        }

        if (op.Object is null)
        {
            return ValidatePgSteps(op);
        }

        return ValidateObject(op, op.Object, limits) ?? ValidateSteps(op.Steps, limits);
    }

    /// <summary>Validates an operation on a PG rather than on an object. Returns null if it is valid.</summary>
    /// <remarks>
    /// Only one step is allowed, and permissions are checked against it. A step can list a whole page of objects, so
    /// many steps would delay the other PGs and not fit in a reply.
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

        ObjectOp step = op.Steps[0];
        ObjectId? cursor = GetListingCursor(step);
        if (cursor is not null && cursor.Pool != op.Pg.Pool)
        {
            string message =
                $"the listing cursor belongs to pool {cursor.Pool}, but the PG belongs to pool {op.Pg.Pool}";
            return CreateInvalidArgument(message).WithStep(op.Steps, 0);
        }

        string? error = step.ValidationError;
        return error is null ? null : CreateInvalidArgument(error).WithStep(op.Steps, 0);
    }

    private static ObjectId? GetListingCursor(ObjectOp step) =>
        step switch
        {
            ListObjectsOp list => list.After,
            ListChangedObjectsOp list => list.After,
            ListIntentsOp list => list.After,
            _ => null,
        };

    private static OpError? ValidateObject(OsdOp op, ObjectId id, OpLimits limits)
    {
        if (id.Pool != op.Pg.Pool)
        {
            return CreateInvalidArgument($"object {id} is not in the same pool as pg {op.Pg}");
        }

        return ValidateNames(op, id, limits) ?? ValidateSnapshotAccess(op, id);
    }

    /// <summary>Validates the object's name and namespace. Returns null if both are valid.</summary>
    private static OpError? ValidateNames(OsdOp op, ObjectId id, OpLimits limits)
    {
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
        bool addsData = op.Steps.Any(static s => s.IsWrite && !s.Traits.HasFlag(StepTraits.FreesSpace));
        int maxNameBytes = addsData ? limits.MaxNameBytes : ObjectLimits.MaxNameBytes;
        int nameBytes = OmapKeyEncoding.GetByteCount(id.Name);
        if (nameBytes > maxNameBytes)
        {
            return new OpError(
                OpStatus.NameTooLong,
                $"the object name is {nameBytes} bytes long, "
                    + $"which exceeds the limit of {maxNameBytes} (osd_max_object_name_len)"
            );
        }

        int namespaceBytes = OmapKeyEncoding.GetByteCount(id.Namespace);
        if (namespaceBytes > ObjectLimits.MaxNamespaceBytes)
        {
            return new OpError(
                OpStatus.NameTooLong,
                $"the namespace name is {namespaceBytes} bytes long, "
                    + $"which exceeds the limit of {ObjectLimits.MaxNamespaceBytes}"
            );
        }

        return null;
    }

    private static OpError? ValidateSnapshotAccess(OsdOp op, ObjectId id)
    {
        if (id.Snapshot == ObjectId.Head)
        {
            return null;
        }

        if (op.IsWrite)
        {
            return CreateInvalidArgument("cannot write to a snapshot");
        }

        if (op.Steps.Any(static s => s.Traits.HasFlag(StepTraits.Standalone) || s is AssertLockOp))
        {
            return CreateInvalidArgument("a snapshot has no locks or watches");
        }

        return null;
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

        return ValidateCombination(steps) ?? ValidateEachStepAndTotals(steps, limits);
    }

    /// <summary>Checks that the steps can be part of the same operation. Returns null if they can.</summary>
    private static OpError? ValidateCombination(IReadOnlyList<ObjectOp> steps)
    {
        if (steps.Count == 1)
        {
            return null;
        }

        if (steps.Any(static s => s is RollbackOp))
        {
            return CreateInvalidArgument("a restore cannot be combined with other steps");
        }

        ObjectOp? standalone = steps.FirstOrDefault(static s => s.Traits.HasFlag(StepTraits.Standalone));
        if (standalone is not null)
        {
            return CreateInvalidArgument($"a {standalone.Kind} step cannot be combined with other steps");
        }

        return ValidateListingCounts(steps);
    }

    /// <summary>Limits the steps that list omap keys or extents. Returns null if there are few enough.</summary>
    private static OpError? ValidateListingCounts(IReadOnlyList<ObjectOp> steps)
    {
        // Each step on a range of omap keys reads one page, and other PGs wait meanwhile.
        if (steps.Count > MaxOmapPages)
        {
            int pages = steps.Count(static s => s is OmapGetRangeOp or OmapRemoveRangeOp);
            if (pages > MaxOmapPages)
            {
                return CreateTooLarge(
                    $"the operation reads {pages} omap pages, which exceeds the limit of {MaxOmapPages}"
                );
            }
        }

        // The cost of each listing depends on the number of the object's extents, however small the range.
        int extentListings = steps.Count(static s => s is ListExtentsOp or ListChangedExtentsOp);
        if (extentListings > 1)
        {
            return CreateTooLarge("an operation can list extents only once");
        }

        return null;
    }

    /// <summary>Validates each step, and then the limits on the sizes of all steps together.</summary>
    private static OpError? ValidateEachStepAndTotals(IReadOnlyList<ObjectOp> steps, OpLimits limits)
    {
        long payloadBytes = 0;
        long attributeBytes = 0;
        ulong writeSameBytes = 0;
        for (int i = 0; i < steps.Count; i++)
        {
            ObjectOp step = steps[i];
            OpError? error = StepValidator.Validate(step, limits);
            if (error is not null)
            {
                return error.WithStep(steps, i);
            }

            payloadBytes += step.PayloadBytes;
            attributeBytes += StepValidator.GetAttributeBytes(step);
            if (step is WriteSameOp writeSame)
            {
                writeSameBytes += writeSame.Length;
            }
        }

        return ValidateTotals(writeSameBytes, attributeBytes, payloadBytes, limits);
    }

    /// <summary>Checks the sizes of all steps together. Returns null if they are within the limits.</summary>
    private static OpError? ValidateTotals(
        ulong writeSameBytes,
        long attributeBytes,
        long payloadBytes,
        OpLimits limits
    )
    {
        if (writeSameBytes > ObjectLimits.MaxWriteSameBytes)
        {
            return CreateTooLarge(
                $"the write-same steps fill {writeSameBytes} bytes; the limit is {ObjectLimits.MaxWriteSameBytes}"
            );
        }

        if (attributeBytes > limits.MaxAttributeBytes)
        {
            return CreateTooLarge(
                $"the operation changes {attributeBytes} bytes of xattrs and omap entries, "
                    + $"which exceeds the limit of {limits.MaxAttributeBytes}"
            );
        }

        if (payloadBytes > limits.MaxOperationBytes)
        {
            return CreateTooLarge(
                $"the operation has a payload of {payloadBytes} bytes, "
                    + $"which exceeds the limit of {limits.MaxOperationBytes} (osd_max_write_size)"
            );
        }

        return null;
    }

    private static OpError CreateInvalidArgument(string message) => new(OpStatus.InvalidArgument, message);

    private static OpError CreateTooLarge(string message) => new(OpStatus.TooLarge, message);
}
