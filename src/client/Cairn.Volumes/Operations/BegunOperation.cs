using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Operations;

/// <summary>The work of an operation. It returns the reply to its last command.</summary>
internal delegate Task<VolumeReply> OperationWork(IProgress<CopyProgress>? progress, CancellationToken token);

/// <summary>
/// An operation that the monitors have accepted. The caller must either run it or leave it to the cluster.
/// </summary>
/// <param name="id">The operation's ID, or 0 if there was nothing to do.</param>
/// <param name="job">The job that this process has been given, or null if another process runs it.</param>
internal sealed class BegunOperation(ulong id, RunningJob? job, OperationWork work)
{
    public ulong Id => id;

    /// <param name="token">Stops the work in this process. The cluster continues it.</param>
    public Task<VolumeReply> RunAsync(IProgress<CopyProgress>? progress, CancellationToken token) =>
        work(progress, token);

    public Task LeaveToClusterAsync() => job?.CloseAsync() ?? Task.CompletedTask;
}
