using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>The reason why an operation fails. The protocol foresees it, so it is a value and not an exception.</summary>
public sealed record OpFault(OpStatus Status, string Message)
{
    /// <summary>Returns the same fault, with the step's position and kind in the message.</summary>
    internal OpFault At(IReadOnlyList<ObjectOp> steps, int index) =>
        this with { Message = $"step {index + 1} of {steps.Count} ({steps[index].Kind}): {Message}" };
}
