using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>Checks of one step on an object: names, sizes and ranges.</summary>
internal static class StepValidation
{
    public static OpFault? Check(ObjectOp step, OpLimits limits) =>
        step.Traits.HasFlag(StepTraits.OfPg) ? Invalid("is about a PG: the operation must name no object")
        : step.Fault is { } fault ? Invalid(fault)
        : step.Xattr is { } name ? XattrName(name) ?? XattrValue(step, name, limits)
        : step.OmapKeys is { Count: > 0 } keys ? OmapKeys(keys, limits)
        : Extent(step.Extent.Offset, step.Extent.Length, limits);

    /// <summary>An upper bound on what the step adds to the transaction, apart from bulk data.</summary>
    public static long AttributeBytes(ObjectOp step)
    {
        // Only xattrs and omap entries have names. For them the payload is their values.
        IReadOnlyList<string> names = step.IsWrite ? step.Names : [];
        return names.Count == 0 ? ObjectLimits.AttributeOverhead : names.Sum(static n => AttributeBytes(n, 0)) + step.PayloadBytes;
    }

    public static long AttributeBytes(string name, int valueBytes) =>
        ObjectLimits.AttributeOverhead + ObjectNames.Utf8Length(name) + valueBytes;

    private static OpFault? Extent(ulong offset, ulong length, OpLimits limits) =>
        length > limits.ObjectBytesMax || offset > limits.ObjectBytesMax - length
            ? new(
                OpStatus.TooLarge,
                $"{length} bytes at {offset} reach past the largest object of {limits.ObjectBytesMax} bytes (osd_max_object_size)")
            : null;

    private static OpFault? XattrName(string name)
    {
        if (name.Length == 0)
        {
            return Invalid("the xattr's name is empty");
        }

        if (!ObjectNames.HasUtf8Form(name))
        {
            return Invalid("the xattr's name has half a surrogate pair, so no UTF-8 form");
        }

        int bytes = ObjectNames.Utf8Length(name);
        return bytes > ObjectLimits.XattrNameBytesMax
            ? new(OpStatus.NameTooLong, $"the xattr's name has {bytes} bytes, over the limit of {ObjectLimits.XattrNameBytesMax}")
            : null;
    }

    private static OpFault? XattrValue(ObjectOp step, string name, OpLimits limits) =>
        step.IsWrite && step.PayloadBytes > limits.XattrValueBytesMax
            ? new(
                OpStatus.TooLarge,
                $"the value of xattr '{name}' has {step.PayloadBytes} bytes, "
                + $"over the limit of {limits.XattrValueBytesMax} (osd_max_attr_size)")
            : null;

    private static OpFault? OmapKeys(IReadOnlyList<string> keys, OpLimits limits) =>
        keys.Count > limits.OmapEntriesMax
            ? new(OpStatus.TooLarge, $"{keys.Count} omap keys in one step, over the limit of {limits.OmapEntriesMax}")
            : keys.Select(key => OmapKey(key, limits)).FirstOrDefault(static fault => fault is not null);

    private static OpFault? OmapKey(string key, OpLimits limits)
    {
        if (!ObjectNames.HasUtf8Form(key))
        {
            return Invalid("an omap key has half a surrogate pair, so no UTF-8 form");
        }

        int bytes = ObjectNames.Utf8Length(key);
        return bytes > limits.OmapKeyBytesMax
            ? new(OpStatus.NameTooLong, $"an omap key has {bytes} bytes, over the limit of {limits.OmapKeyBytesMax}")
            : null;
    }

    private static OpFault Invalid(string message) => new(OpStatus.InvalidArgument, message);
}
