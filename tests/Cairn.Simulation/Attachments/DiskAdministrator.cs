using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;
using static Cairn.Simulation.Attachments.AttachmentWorld;

namespace Cairn.Simulation.Attachments;

/// <summary>The commands of an attachment workload. None of them may change what the guests have written.</summary>
public enum DiskCommand
{
    Move,
    Synchronize,
    FailOver,
    Publish,
    Unpublish,
    BreakLock,
    Flatten,
    Snapshot,
    Grow,
}

/// <summary>A process that runs one command on the disk. It may be killed or frozen at any step.</summary>
internal sealed class DiskAdministrator(AttachmentWorld world, SeededRandom random, ClientProcess process)
{
    public async Task RunAsync(DiskCommand command)
    {
        world.Operations++;
        world.Record(process, $"{command} started");
        using SimRunner runner = world.LongOperations.AddRunner(process);
        try
        {
            await DispatchAsync(command, runner);
            world.Record(process, $"{command} completed");
        }
        catch (CairnException e)
        {
            world.RecordFailure(process, $"{command}", e);
        }
        catch (OperationCanceledException) when (runner.Token.IsCancellationRequested)
        {
            world.Record(process, $"{command} stopped by Ctrl-C");
        }
    }

    /// <summary>Begins to move the local copy to the other local pool.</summary>
    public async Task<BegunOperation> BeginMoveAsync(IProgress<string>? notices, CancellationToken cancellationToken)
    {
        VolumePool from = await OpenPoolAsync(world.LocalPool);
        VolumePool into = await OpenPoolAsync(from.Name == FirstPool ? SecondPool : FirstPool);
        VolumeMoveOptions options = new() { Notices = notices };
        return await VolumeMover.BeginAsync(from, Disk, into, options, cancellationToken);
    }

    /// <summary>Returns an auditor that unpublishes the disk if an operation says that it is in its way.</summary>
    public OperationAuditor CreateOperationAuditor() =>
        new(world.LongOperations, process) { RemoveObstacleAsync = UnpublishIfAskedAsync };

    /// <summary>Synchronizes the mirror, and checks the snapshot that the other copy has received.</summary>
    public async Task SynchronizeAsync()
    {
        VolumePool local = await OpenPoolAsync(world.LocalPool);
        VolumePool remote = await OpenPoolAsync(RemotePool);

        CallInterval call = new(world.NowUs);
        MirrorResult result = await local.Mirrors.SynchronizeAsync(Disk, remote, Mirror);
        call.EndBy(world.NowUs);

        VolumePool destination = await OpenPoolAsync(result.Destination.Pool);
        await world.CheckSnapshotAsync(destination, result.Snapshot, call);
    }

    public Task<VolumePool> OpenPoolAsync(string name) => VolumePool.OpenAsync(process.Client, name);

    private async Task DispatchAsync(DiskCommand command, SimRunner runner)
    {
        VolumePool pool = await OpenPoolAsync(world.ActivePool);
        Task running = command switch
        {
            DiskCommand.Move => MoveUnlessBlockedAsync(runner),
            DiskCommand.Synchronize => SynchronizeAsync(),
            DiskCommand.FailOver => FailOverAsync(pool),
            DiskCommand.Publish => EvictAsync(() => PublishAsync(pool)),
            DiskCommand.Unpublish => EvictAsync(() => pool.Provisioning.UnpublishAsync(Disk)),
            DiskCommand.BreakLock => EvictAsync(() => pool.BreakLockAsync(Disk)),
            DiskCommand.Flatten => FlattenAsync(pool, runner),
            DiskCommand.Snapshot => CreateSnapshotAsync(pool),
            DiskCommand.Grow => GrowAsync(pool),
            _ => throw new ArgumentOutOfRangeException(nameof(command)),
        };
        await running;
    }

    private static async Task FlattenAsync(VolumePool pool, SimRunner runner)
    {
        BegunOperation flatten = await pool.Operations.BeginFlattenAsync(Disk, runner.Token);
        await runner.RunOrLeaveAsync(flatten);
    }

    /// <summary>
    /// A move may wait indefinitely, for example until the disk is unpublished. At the end of the workload, it is left
    /// to the cluster if it has given a reason. One that waits silently remains unfinished, which fails the run.
    /// </summary>
    private async Task MoveUnlessBlockedAsync(SimRunner runner)
    {
        NoticeReceiver notices = new(world, process);
        BegunOperation begun = await BeginMoveAsync(notices, runner.Token);
        Task move = runner.RunOrLeaveAsync(begun);
        while (!move.IsCompleted)
        {
            await Task.WhenAny(move, process.DelayAsync(1_000_000));
            if (world.IsOver && notices.HasNotice)
            {
                runner.PressCtrlC();
            }
        }

        await move;
    }

    private async Task UnpublishIfAskedAsync(OperationStatus status)
    {
        if (!status.Message.Contains("published", StringComparison.Ordinal))
        {
            return;
        }

        OperationVolume published = status.Record.Request.Source ?? status.Record.Request.Volume;
        VolumePool pool = VolumePool.Open(process.Client, published.Pool);
        await EvictAsync(() => pool.Provisioning.UnpublishAsync(Disk));
        world.LongOperations.Record($"disk unpublished for {status.Record.Kind}", status.Message);
    }

    /// <summary>Makes the other copy the primary. It is never promoted by force, which could lose writes.</summary>
    private async Task FailOverAsync(VolumePool active)
    {
        if (world.FindCopy(RemotePool) is null)
        {
            await SynchronizeAsync();
        }

        world.MayHaveBeenDemoted = true;
        await EvictAsync(() => active.Mirrors.DemoteAsync(Disk, force: random.NextBool(0.8)));

        // Without the synchronization, the demoted copy is promoted again, which races with other failovers.
        if (random.NextBool(0.8))
        {
            await SynchronizeAsync();
        }

        VolumePool next = await OpenPoolAsync(world.ActivePool);
        await next.Mirrors.PromoteAsync(Disk);
    }

    /// <summary>Gives the disk to a node, as an orchestrator does when it has moved a pod.</summary>
    private async Task PublishAsync(VolumePool pool)
    {
        world.MayHaveBeenPublished = true;
        if (random.NextBool(0.7))
        {
            await pool.Provisioning.UnpublishAsync(Disk);
        }

        string node = random.Pick(Nodes);
        await pool.Provisioning.PublishAsync(Disk, new VolumePublication(node, IsReadOnly: node == ReadOnlyNode));
    }

    private async Task CreateSnapshotAsync(VolumePool pool)
    {
        string name = $"s{process.Number}";
        CallInterval call = new(world.NowUs);
        await pool.Snapshots.CreateAsync(Disk, name);
        call.EndBy(world.NowUs);

        // During a failover, the snapshot may have been taken of a standby, whose content is older.
        if (!world.MayHaveBeenDemoted)
        {
            world.Snapshots.Add(name, call);
        }
    }

    private async Task GrowAsync(VolumePool pool)
    {
        CallInterval call = new(world.NowUs);
        world.Increments.Add(call);
        await pool.GrowAsync(Disk, Blocks.Bytes);
        call.EndBy(world.NowUs);
    }

    /// <summary>Runs a command after which the guests that have the disk open may get errors.</summary>
    private Task EvictAsync(Func<Task> command)
    {
        CallInterval call = new(world.NowUs);
        world.Evictions.Add(call);
        return world.TimeAsync(call, command);
    }

    private sealed class NoticeReceiver(AttachmentWorld world, ClientProcess process) : IProgress<string>
    {
        public bool HasNotice { get; private set; }

        public void Report(string value)
        {
            HasNotice = true;
            world.Cluster.Trace($"client.{process.Number}: {value}");
        }
    }
}
