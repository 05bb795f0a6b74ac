using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Volumes.Operations;

/// <summary>Reports the progress of a copy to its operation, and also to the caller if there is one.</summary>
internal sealed class OperationProgress(OperationRun run, IProgress<CopyProgress>? caller) : IProgress<CopyProgress>
{
    /// <summary>Whether the next attempt can continue at the completed offset.</summary>
    public bool SetsCheckpoints { get; init; }

    public void Report(CopyProgress value)
    {
        run.Report(value.CompletedOffset, value.Size, value.DataBytes);
        if (SetsCheckpoints)
        {
            run.SetCheckpoint(new OperationCheckpoint(run.Checkpoint) { Offset = (ulong)value.CompletedOffset });
        }

        caller?.Report(value);
    }
}
