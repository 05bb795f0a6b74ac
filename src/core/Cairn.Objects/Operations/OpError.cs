namespace Cairn.Objects.Operations;

/// <summary>
/// The reason why an operation failed. Such failures are part of the protocol, so they are values rather than
/// exceptions.
/// </summary>
public sealed record OpError(OpStatus Status, string Message)
{
    /// <summary>Returns the same error with the step's position and type added to the message.</summary>
    public OpError WithStep(IReadOnlyList<ObjectOp> steps, int index) =>
        this with
        {
            Message = $"step {index + 1} of {steps.Count} ({steps[index].Kind}): {Message}",
        };
}
