using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Backups.Operations;

/// <summary>Starts the backup or the verification of one command, after those that are in its way.</summary>
/// <remarks>The wait comes before the start, because health would report a waiting operation as stalled.</remarks>
/// <param name="notify">Reports what the command is waiting for.</param>
internal sealed class BackupStarter(BackupCatalog catalog, OperationRequest request, Action<string> notify)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private string _lastNotice = "";

    /// <returns>The run, and the locks of the chains, which the caller releases after the run.</returns>
    public async Task<(OperationRun Run, ChainLocks Locks)> StartBackupAsync(BackupOrder order, CancellationToken token)
    {
        while (true)
        {
            ChainLocks held = await catalog.LockAsync(order, Announce, token);
            OperationRun? run = null;
            try
            {
                run = await TryStartAsync(token);
                if (run is not null)
                {
                    return (run, held);
                }
            }
            finally
            {
                // The operation that is in the way may need the lock in order to end.
                if (run is null)
                {
                    await held.DisposeAsync();
                }
            }

            await Task.Delay(PollInterval, catalog.Operations.Time, token);
        }
    }

    public async Task<OperationRun> StartVerificationAsync(CancellationToken token)
    {
        while (true)
        {
            OperationRun? run = await TryStartAsync(token);
            if (run is not null)
            {
                return run;
            }

            await Task.Delay(PollInterval, catalog.Operations.Time, token);
        }
    }

    private async Task<OperationRun?> TryStartAsync(CancellationToken token)
    {
        List<OperationRecord> unfinished = await catalog.ListOperationsAsync(token);
        OperationRecord? earlier = unfinished.Find(IsInTheWay);
        if (earlier is null)
        {
            return await catalog.TryStartAsync(request, token);
        }

        Announce($"waiting for operation {earlier.Id} ({earlier.KindName} {earlier.DescribeTarget()})");
        return null;
    }

    /// <summary>Any other operation with the same key is replaced, because the new one does its work.</summary>
    private bool IsInTheWay(OperationRecord other)
    {
        if (other.Kind != request.Kind || other.Request.Key != request.Key || other.IsHalted)
        {
            return false;
        }

        bool doesMore = BackupRequests.IsFull(other.Request) && !BackupRequests.IsFull(request);
        return other.Phase == OperationPhase.Running || doesMore;
    }

    private void Announce(string notice)
    {
        if (notice != _lastNotice)
        {
            _lastNotice = notice;
            notify(notice);
        }
    }
}
