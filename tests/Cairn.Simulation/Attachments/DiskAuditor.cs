using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Runners;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;
using Cairn.Volumes.Operations;
using static Cairn.Simulation.Attachments.AttachmentWorld;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Finishes what the killed commands have begun, and checks the disk and its snapshots. It passes no force flag, so
/// every state that the workload can reach must have a way out that loses nothing.
/// </summary>
internal sealed class DiskAuditor(AttachmentWorld world, ClientProcess process, DiskAdministrator administrator)
{
    /// <summary>Whether halted operations are resumed or canceled. Otherwise their commands are repeated.</summary>
    public bool FollowsAdvice { get; init; }

    private VolumeCatalog Catalog => world.Cluster.Monitor.State.Volumes;

    /// <summary>Waits for the commands and then for the workers, which may need help in order to end.</summary>
    public async Task WaitForRunnersAsync()
    {
        // A command that is waiting for a lease has nothing open, but would still race with the audit.
        IEnumerable<ClientProcess> earlier = world.Administrators.TakeWhile(other => other != process);
        await WaitUntilAsync(() => !earlier.Any(static other => other.IsRunning));
        await administrator.CreateOperationAuditor().WaitForRunnersAsync();
    }

    public async Task RunAsync()
    {
        await WaitForRunnersAsync();

        // The handles of killed processes block commands until they expire.
        await WaitUntilAsync(() => Catalog.Sessions.IsEmpty);
        try
        {
            OperationAuditor operations = administrator.CreateOperationAuditor();
            await administrator.PutDiskBackAsync();
            await administrator.PurgeClonesAsync();

            // Only their operations know the snapshots that a restore and a copy read, so those are not repeated.
            bool needsAdvice = world.LongOperations.Table.Active.Any(static operation =>
                operation.Kind is OperationKind.Restore or OperationKind.Shrink or OperationKind.Copy
            );
            if (FollowsAdvice || needsAdvice)
            {
                await operations.EndAllAsync();
                await operations.CheckLeftoversAsync();
            }

            await FinishCommandsAsync();
            await operations.EndAllAsync();
            await operations.CheckLeftoversAsync();
            await StopSchedulesAsync();

            // The disk must not depend on what a move has left in the old pool.
            await WaitUntilAsync(() => !Catalog.Pools.Values.Any(IsAboutToPurge));
            await CheckDiskAsync();
            await CheckSnapshotsAsync();
        }
        catch (CairnException e)
        {
            world.Report("interrupted commands can be completed", $"{e.Code}: {e}");
        }
    }

    /// <summary>A snapshot that expires at the end of the run would not have been trimmed when that is checked.</summary>
    private async Task StopSchedulesAsync()
    {
        foreach (string poolName in (string[])[world.LocalPool, RemotePool])
        {
            CatalogVolume? copy = world.FindCopy(poolName);
            if (copy is not null && world.Cluster.Monitor.Map.SnapshotSchedules.ContainsKey(copy.Key.Namespace))
            {
                VolumePool pool = await administrator.OpenPoolAsync(poolName);
                await pool.Snapshots.SetRulesAsync(Disk, []);
            }
        }
    }

    /// <summary>The old data of a move is kept for a minute, but a monitor recovery extends that to days.</summary>
    private bool IsAboutToPurge(PoolCatalog pool) =>
        !pool.Trash.IsEmpty && pool.Trash.Min.PurgeAtMs < world.Cluster.Monitor.ClockMs + TimeSpan.MillisecondsPerHour;

    /// <summary>If the condition never holds, this process remains unfinished, which fails the run.</summary>
    private async Task WaitUntilAsync(Func<bool> condition)
    {
        while (!condition())
        {
            await process.DelayAsync(1_000_000);
        }
    }

    private async Task FinishCommandsAsync()
    {
        VolumePool local = await administrator.OpenPoolAsync(world.LocalPool);
        await local.Provisioning.UnpublishAsync(Disk);

        VolumeInfo disk = await local.GetAsync(Disk);
        if (disk.Operation == VolumeOperation.Flatten)
        {
            await local.Clones.FlattenAsync(Disk);
        }

        if (disk.MirrorRole != MirrorRole.None)
        {
            await FinishFailoverAsync();
        }

        BegunOperation move = await administrator.BeginMoveAsync(notices: null, CancellationToken.None);
        await move.RunAsync(progress: null, CancellationToken.None);
    }

    private async Task FinishFailoverAsync()
    {
        if (world.FindCopy(RemotePool) is not null)
        {
            VolumePool remote = await administrator.OpenPoolAsync(RemotePool);
            await remote.Provisioning.UnpublishAsync(Disk);
        }

        // Of two overlapping synchronizations, one may hand over to a copy in which the other leaves an unfinished
        // import. That copy cannot send anything until its promotion has rolled the import back.
        VolumeRecord sender = world.FindCopy(world.ActivePool)!.Record;
        if (sender.IsInconsistent)
        {
            await PromoteActiveCopyAsync();
        }

        await administrator.SynchronizeAsync();
        await PromoteActiveCopyAsync();
    }

    private async Task PromoteActiveCopyAsync()
    {
        VolumePool active = await administrator.OpenPoolAsync(world.ActivePool);
        await active.Mirrors.PromoteAsync(Disk);
    }

    private async Task CheckDiskAsync()
    {
        // A mirror has just been synchronized, so both of its copies must have every write.
        await CheckContentAsync(world.LocalPool);
        if (world.FindCopy(RemotePool) is not null)
        {
            await CheckContentAsync(RemotePool);
        }

        // Nothing that is left behind may keep the next guest from writing.
        VolumePool pool = await administrator.OpenPoolAsync(world.ActivePool);
        await using Volume disk = await pool.OpenAsync(Disk);
        await disk.WriteAsync(0, new byte[Blocks.Bytes]);

        int applied = Blocks.Count(disk.Size - InitialSize);
        int acknowledged = world.Increments.Count(static increment => increment.HasEnded);
        bool isIncrementLost = applied < acknowledged && !world.MayHaveShrunk;
        if (isIncrementLost || applied > world.Increments.Count)
        {
            world.Report(
                "an acknowledged command is applied exactly once",
                $"of {world.Increments.Count} increments, {acknowledged} were acknowledged and {applied} applied"
            );
        }
    }

    private async Task CheckContentAsync(string poolName)
    {
        VolumePool pool = await administrator.OpenPoolAsync(poolName);
        await using Volume copy = await pool.OpenAsync(Disk, readOnly: true);

        CallInterval read = new(world.NowUs);
        long[] tags = await ReadAsync(copy, firstBlock: 0, Blocks.Max);
        world.History.CheckImage($"the final read of {copy.Info}", tags, read);
    }

    private async Task CheckSnapshotsAsync()
    {
        VolumePool pool = await administrator.OpenPoolAsync(world.LocalPool);
        foreach ((string name, CallInterval taken) in world.Snapshots)
        {
            await world.CheckSnapshotAsync(pool, name, taken);
        }
    }
}
