namespace Cairn.Objects.Operations;

/// <summary>Validates the names, sizes and ranges of one step on an object.</summary>
public static class StepValidator
{
    /// <summary>Validates one step of an operation on an object.</summary>
    /// <returns>Null if the step is valid.</returns>
    public static OpError? Validate(ObjectOp step, OpLimits limits)
    {
        if (step.Traits.HasFlag(StepTraits.TargetsPg))
        {
            return CreateInvalidArgument("the step applies to a PG, so the operation must not specify an object");
        }

        string? error = step.ValidationError;
        if (error is not null)
        {
            return CreateInvalidArgument(error);
        }

        // A step accesses an xattr, omap keys or a range of data, and each has its own limits.
        string? xattr = step.Xattr;
        if (xattr is not null)
        {
            return ValidateXattrName(xattr) ?? ValidateXattrValue(step, xattr, limits);
        }

        IReadOnlyList<string> omapKeys = step.OmapKeys;
        if (omapKeys is { Count: > 0 })
        {
            return ValidateOmapKeys(omapKeys, limits);
        }

        return ValidateExtent(step.Extent.Offset, step.Extent.Length, limits);
    }

    /// <summary>Returns an upper bound on what the step adds to the transaction, apart from bulk data.</summary>
    public static long GetAttributeBytes(ObjectOp step)
    {
        // Only xattrs and omap entries have names. For them the payload is their values.
        IReadOnlyList<string> names = step.IsWrite ? step.Names : [];
        if (names.Count == 0)
        {
            return ObjectLimits.AttributeOverhead;
        }

        long nameBytes = names.Sum(static name => GetAttributeBytes(name, valueBytes: 0));
        return nameBytes + step.PayloadBytes;
    }

    public static long GetAttributeBytes(string name, int valueBytes) =>
        ObjectLimits.AttributeOverhead + OmapKeyEncoding.GetByteCount(name) + valueBytes;

    private static OpError? ValidateExtent(ulong offset, ulong length, OpLimits limits)
    {
        ulong maxBytes = limits.MaxObjectBytes;
        if (length <= maxBytes && offset <= maxBytes - length)
        {
            return null;
        }

        string origin = maxBytes <= uint.MaxValue ? "osd_max_object_size" : "the highest possible osd_max_object_size";
        return new OpError(
            OpStatus.TooLarge,
            $"{length} bytes at offset {offset} extend beyond the maximum object size of {maxBytes} bytes ({origin})"
        );
    }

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
        if (bytes > ObjectLimits.MaxXattrNameBytes)
        {
            return new OpError(
                OpStatus.NameTooLong,
                $"the xattr name is {bytes} bytes long, which exceeds the limit of {ObjectLimits.MaxXattrNameBytes}"
            );
        }

        return null;
    }

    private static OpError? ValidateXattrValue(ObjectOp step, string name, OpLimits limits)
    {
        if (step.IsWrite && step.PayloadBytes > limits.MaxXattrValueBytes)
        {
            return new OpError(
                OpStatus.TooLarge,
                $"the value of xattr '{name}' is {step.PayloadBytes} bytes long, "
                    + $"which exceeds the limit of {limits.MaxXattrValueBytes} (osd_max_attr_size)"
            );
        }

        return null;
    }

    private static OpError? ValidateOmapKeys(IReadOnlyList<string> keys, OpLimits limits)
    {
        if (keys.Count > limits.MaxOmapEntries)
        {
            return new OpError(
                OpStatus.TooLarge,
                $"the step has {keys.Count} omap keys, which exceeds the limit of {limits.MaxOmapEntries}"
            );
        }

        foreach (string key in keys)
        {
            OpError? error = ValidateOmapKey(key, limits);
            if (error is not null)
            {
                return error;
            }
        }

        return null;
    }

    private static OpError? ValidateOmapKey(string key, OpLimits limits)
    {
        if (!OmapKeyEncoding.IsValid(key))
        {
            return CreateInvalidArgument(
                "an omap key contains an unpaired surrogate that does not come from a binary key"
            );
        }

        int bytes = OmapKeyEncoding.GetByteCount(key);
        if (bytes > limits.MaxOmapKeyBytes)
        {
            return new OpError(
                OpStatus.NameTooLong,
                $"an omap key is {bytes} bytes long, which exceeds the limit of {limits.MaxOmapKeyBytes}"
            );
        }

        return null;
    }

    private static OpError CreateInvalidArgument(string message) => new(OpStatus.InvalidArgument, message);
}
