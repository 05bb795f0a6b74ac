using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>
/// Rejects operations that treat the first stripe unit of a striped object as the entire object. They would return
/// partial data, append in the middle of the object, or orphan the other stripe units.
/// </summary>
/// <remarks>
/// An operation is considered striping-aware if a step accesses the layout xattr. For a read-only operation, getting
/// all xattrs is enough.
/// </remarks>
internal static class StripedObjectGuard
{
    public static OpError StripedError { get; } =
        new(
            OpStatus.Striped,
            "the object is striped, and this operation would access only its first stripe unit; "
                + "use 'cairn get', 'cairn put' or 'cairn rm', or see objects.proto for the striping format"
        );

    /// <returns>Null if the step is allowed.</returns>
    public static OpError? Check(ObjectOp step, IReadOnlyList<ObjectOp> steps, WorkingObject target)
    {
        // Check the size first: it costs nothing, and saves the xattr lookup for small objects.
        bool fillsStripeUnit = target.Before is { Size: >= StripedObjectFormat.StripeUnitBytes };
        if (!fillsStripeUnit || !step.Traits.HasFlag(StepTraits.UsesData))
        {
            return null;
        }

        bool isStriped = target.GetXattr(StripedObjectFormat.LayoutXattr) is not null;
        return isStriped && !IsStripingAware(steps) ? StripedError : null;
    }

    private static bool IsStripingAware(IReadOnlyList<ObjectOp> steps)
    {
        if (steps.Any(static step => step.Xattr == StripedObjectFormat.LayoutXattr))
        {
            return true;
        }

        return steps.Any(static step => step is GetXattrsOp) && !steps.Any(static step => step.IsWrite);
    }
}
