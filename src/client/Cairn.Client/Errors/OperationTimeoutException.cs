namespace Cairn.Client;

/// <summary>There was no answer in time (<see cref="CairnClientOptions.OperationTimeout"/>).</summary>
/// <param name="message">One sentence for people.</param>
/// <param name="mayBeApplied">The operation is a change, and was sent. In that case its buffers must never be modified again.</param>
public sealed class OperationTimeoutException(string message, bool mayBeApplied = true) : CairnException(CairnStatus.TimedOut, message)
{
    /// <inheritdoc/>
    public override bool MayBeApplied => mayBeApplied;
}
