using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>
/// Refuses operations that take the first piece of a striped file for the whole. They would return a part as if it were all, put new bytes
/// before old ones, or leave pieces that nobody finds any more.
/// </summary>
/// <remarks>An operation knows better if a step names the layout's xattr. If it only reads, it is enough to get all xattrs.</remarks>
internal static class StripedGuard
{
    private static readonly OpFault s_fault = new(
        OpStatus.Striped,
        "this is the first piece of a striped file: 'cairn get', 'put' and 'rm' take the whole, and objects.proto says how");

    /// <returns>Null if the step may be done.</returns>
    public static OpFault? Check(ObjectOp step, IReadOnlyList<ObjectOp> steps, WorkingObject target) =>
        // Check the size first: it costs nothing, and saves the xattr lookup for small objects.
        target.Before is { Size: >= StripedFiles.PieceBytes } && step.Traits.HasFlag(StepTraits.TakesData)
        && target.Xattr(StripedFiles.LayoutXattr) is not null && !Knows(steps)
            ? s_fault
            : null;

    private static bool Knows(IReadOnlyList<ObjectOp> steps) =>
        steps.Any(static s => s.Xattr == StripedFiles.LayoutXattr)
        || (steps.Any(static s => s is GetXattrsOp) && !steps.Any(static s => s.IsWrite));
}
