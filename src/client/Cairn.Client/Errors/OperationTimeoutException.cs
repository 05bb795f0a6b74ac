namespace Cairn.Client;

/// <summary>No reply arrived within <see cref="CairnClientOptions.OperationTimeout"/>.</summary>
/// <param name="message">The error message.</param>
/// <param name="mayBeApplied">
/// Whether the operation is a write that has been sent. If so, its buffers must never be modified again.
/// </param>
public sealed class OperationTimeoutException(string message, bool mayBeApplied = true)
    : CairnException(CairnStatus.TimedOut, message)
{
    /// <inheritdoc/>
    public override bool MayBeApplied => mayBeApplied;
}
