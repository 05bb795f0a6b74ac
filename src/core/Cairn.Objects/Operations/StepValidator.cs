namespace Cairn.Objects.Operations;

/// <summary>Validates the names, sizes and ranges of one step on an object.</summary>
public static class StepValidator
{
    public static OpError? Validate(ObjectOp step, OpLimits limits) =>
        step.Traits.HasFlag(StepTraits.TargetsPg)
            ? CreateInvalidArgument("the step applies to a PG, so the operation must not specify an object")
        : step.ValidationError is { } fault ? CreateInvalidArgument(fault)
        : step.Xattr is { } name ? ValidateXattrName(name) ?? ValidateXattrValue(step, name, limits)
        : step.OmapKeys is { Count: > 0 } keys ? ValidateOmapKeys(keys, limits)
        : ValidateExtent(step.Extent.Offset, step.Extent.Length, limits);

    /// <summary>Returns an upper bound on what the step adds to the transaction, apart from bulk data.</summary>
    public static long GetAttributeBytes(ObjectOp step)
    {
        // Only xattrs and omap entries have names. For them the payload is their values.
        IReadOnlyList<string> names = step.IsWrite ? step.Names : [];
        return names.Count == 0
            ? ObjectLimits.AttributeOverhead
            : names.Sum(static n => GetAttributeBytes(n, 0)) + step.PayloadBytes;
    }

    public static long GetAttributeBytes(string name, int valueBytes) =>
        ObjectLimits.AttributeOverhead + OmapKeyEncoding.GetByteCount(name) + valueBytes;

    private static OpError? ValidateExtent(ulong offset, ulong length, OpLimits limits) =>
        length > limits.MaxObjectBytes || offset > limits.MaxObjectBytes - length
            ? new(
                OpStatus.TooLarge,
                $"{length} bytes at offset {offset} extend beyond the maximum object size of {limits.MaxObjectBytes} bytes "
                    + (
                        limits.MaxObjectBytes < 1UL << 32
                            ? "(osd_max_object_size)"
                            : "(the highest possible osd_max_object_size)"
                    )
            )
            : null;

    private static OpError? ValidateXattrName(string name)
    {
        if (name.Length == 0)
        {
            return CreateInvalidArgument("the xattr name is empty");
        }

        if (name == ObjectLimits.LeaseXattr)
        {
            return CreateInvalidArgument("the xattr name is reserved");
        }

        if (OmapKeyEncoding.IsBinary(name))
        {
            return CreateInvalidArgument(
                "the xattr name contains an unpaired surrogate and cannot be encoded as UTF-8"
            );
        }

        int bytes = OmapKeyEncoding.GetByteCount(name);
        return bytes > ObjectLimits.MaxXattrNameBytes
            ? new(
                OpStatus.NameTooLong,
                $"the xattr name is {bytes} bytes long, which exceeds the limit of {ObjectLimits.MaxXattrNameBytes}"
            )
            : null;
    }

    private static OpError? ValidateXattrValue(ObjectOp step, string name, OpLimits limits) =>
        step.IsWrite && step.PayloadBytes > limits.MaxXattrValueBytes
            ? new(
                OpStatus.TooLarge,
                $"the value of xattr '{name}' is {step.PayloadBytes} bytes long, which exceeds the limit of {limits.MaxXattrValueBytes} "
                    + "(osd_max_attr_size)"
            )
            : null;

    private static OpError? ValidateOmapKeys(IReadOnlyList<string> keys, OpLimits limits) =>
        keys.Count > limits.MaxOmapEntries
            ? new(
                OpStatus.TooLarge,
                $"the step has {keys.Count} omap keys, which exceeds the limit of {limits.MaxOmapEntries}"
            )
            : keys.Select(key => ValidateOmapKey(key, limits)).FirstOrDefault(static fault => fault is not null);

    private static OpError? ValidateOmapKey(string key, OpLimits limits)
    {
        if (!OmapKeyEncoding.IsValid(key))
        {
            return CreateInvalidArgument(
                "an omap key contains an unpaired surrogate that does not come from a binary key"
            );
        }

        int bytes = OmapKeyEncoding.GetByteCount(key);
        return bytes > limits.MaxOmapKeyBytes
            ? new(
                OpStatus.NameTooLong,
                $"an omap key is {bytes} bytes long, which exceeds the limit of {limits.MaxOmapKeyBytes}"
            )
            : null;
    }

    private static OpError CreateInvalidArgument(string message) => new(OpStatus.InvalidArgument, message);
}
