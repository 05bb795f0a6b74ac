using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;
using static Cairn.Simulation.Attachments.AttachmentWorld;

namespace Cairn.Simulation.Attachments;

/// <summary>The commands of an attachment workload. Only a restore may change what the guests have written.</summary>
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
    Restore,
    Shrink,
    Remove,
    Rename,
    Fence,
    Clone,
    Copy,
    Export,
    RemoveSnapshot,
    Schedule,
}

/// <summary>A process that runs one command on the disk. It may be killed or frozen at any step.</summary>
internal sealed class DiskAdministrator(AttachmentWorld world, SeededRandom random, ClientProcess process)
{
    private const string ClonePrefix = "clone";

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

    /// <summary>Returns an auditor that removes what an operation says is in its way.</summary>
    public OperationAuditor CreateOperationAuditor() =>
        new(world.LongOperations, process) { RemoveObstacleAsync = RemoveObstacleAsync };

    /// <summary>Brings the local copy back from the trash, and gives it its name again, if that is necessary.</summary>
    public async Task PutDiskBackAsync()
    {
        CatalogVolume? removed = world.FindRemovedDisk();
        if (removed is not null)
        {
            VolumePool pool = VolumePool.Open(process.Client, removed.Pool);
            await pool.Trash.RestoreAsync(VolumeReference.FromId(removed.Key.Id));
        }

        if (world.FindCopy(world.LocalPool)?.Record.Name == OtherName)
        {
            await CancelHaltedMovesAsync();
            VolumePool pool = await OpenPoolAsync(world.LocalPool);
            await pool.RenameAsync(OtherName, Disk);
        }
    }

    /// <summary>
    /// Follows the advice of a refused rename. Recovered monitors may accept a rename before they have found the move.
    /// </summary>
    private async Task CancelHaltedMovesAsync()
    {
        OperationChannel channel = CatalogClient.For(process.Client).Operations;
        IEnumerable<OperationRecord> active = world.LongOperations.Table.Active;
        foreach (OperationRecord move in active.Where(static o => o.Kind == OperationKind.Move && o.IsHalted))
        {
            await channel.SendAsync(new OperationCommand { Cancel = move.Id }, CancellationToken.None);
        }
    }

    /// <summary>Purges the clones of the disk, which would keep it from being moved.</summary>
    public async Task PurgeClonesAsync()
    {
        CatalogVolume[] clones =
        [
            .. world.AllVolumes.Where(static v => v.Record.Name.StartsWith(ClonePrefix, StringComparison.Ordinal)),
        ];
        foreach (CatalogVolume clone in clones)
        {
            VolumePool pool = VolumePool.Open(process.Client, clone.Pool);
            VolumeReference id = VolumeReference.FromId(clone.Key.Id);
            if (clone.Record.Trash is null)
            {
                await pool.RemoveAsync(id);
            }

            await pool.Trash.PurgeAsync(id);
        }
    }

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
        // A command that was killed may have left the disk renamed or removed.
        bool isDiskMissing = world.FindCopy(world.LocalPool)?.Record.Name != Disk;
        if (isDiskMissing && random.NextBool(0.5))
        {
            await PutDiskBackAsync();
        }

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
            DiskCommand.Restore => RestoreAsync(pool, runner),
            DiskCommand.Shrink => ShrinkAsync(pool, runner),
            DiskCommand.Remove => RemoveForAWhileAsync(),
            DiskCommand.Rename => RenameForAWhileAsync(),
            DiskCommand.Fence => FenceAsync(pool),
            DiskCommand.Clone => CloneForAWhileAsync(pool),
            DiskCommand.Copy => CopyAsync(pool, runner),
            DiskCommand.Export => ExportAsync(pool),
            DiskCommand.RemoveSnapshot => RemoveSnapshotAsync(pool),
            DiskCommand.Schedule => pool.Snapshots.SetRulesAsync(Disk, [SnapshotRule.Parse("10s=1")]),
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

    private async Task RemoveObstacleAsync(OperationStatus status)
    {
        await PutDiskBackAsync();
        if (status.Message.Contains(ClonePrefix, StringComparison.Ordinal))
        {
            await PurgeClonesAsync();
        }

        if (status.Message.Contains("published", StringComparison.Ordinal))
        {
            await UnpublishForAsync(status);
        }
    }

    private async Task UnpublishForAsync(OperationStatus status)
    {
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

    /// <summary>Gives the disk to a node, as an orchestrator does when it has moved or added a pod.</summary>
    private async Task PublishAsync(VolumePool pool)
    {
        world.MayHaveBeenPublished = true;
        if (random.NextBool(0.7))
        {
            await pool.Provisioning.UnpublishAsync(Disk);
        }

        string node = random.Pick(Nodes);
        bool isReadOnly = node == ReadOnlyNode;
        bool isShared = random.NextBool(0.5);
        bool mountsFileSystem = isReadOnly && random.NextBool(0.5);
        VolumePublication publication = new(node, isReadOnly, isShared)
        {
            ExcludesWriters = isShared && mountsFileSystem,
        };
        await pool.Provisioning.PublishAsync(Disk, publication);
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

    /// <summary>Takes a snapshot, lets the guests write, and then restores it.</summary>
    private async Task RestoreAsync(VolumePool pool, SimRunner runner)
    {
        CallInterval call = new(world.NowUs);
        VolumeSnapshot snapshot = await pool.Snapshots.CreateAsync(Disk, $"r{process.Number}");
        call.EndBy(world.NowUs);

        long[] tags = await ReadAndCloseAsync(pool.Snapshots.OpenAsync(Disk, snapshot.Name));
        CheckUnlessOfStandby($"snapshot {snapshot.Name}", tags, call);
        await PauseAsync();

        world.Restores.Plan(process.Number, snapshot.Name, tags);
        bool force = random.NextBool(0.7);
        await EvictAsync(async () =>
        {
            BegunOperation restore = await pool.Operations.BeginRestoreAsync(Disk, snapshot.Name, force, runner.Token);
            await runner.RunOrLeaveAsync(restore);
        });
    }

    /// <summary>Cuts off the increments, which no guest writes.</summary>
    private async Task ShrinkAsync(VolumePool pool, SimRunner runner)
    {
        await GrowAsync(pool);
        world.MayHaveShrunk = true;
        bool force = random.NextBool(0.7);
        await EvictAsync(() => pool.ResizeAsync(Disk, InitialSize, allowShrink: true, force, runner.Token));
    }

    private async Task RemoveForAWhileAsync()
    {
        VolumePool pool = await OpenPoolAsync(world.LocalPool);
        await EvictAsync(() => pool.RemoveAsync(Disk, retention: null, force: random.NextBool(0.7)));
        await PauseAsync();
        await PutDiskBackAsync();
    }

    private async Task RenameForAWhileAsync()
    {
        VolumePool pool = await OpenPoolAsync(world.LocalPool);
        await pool.RenameAsync(Disk, OtherName);
        await PauseAsync();
        await PutDiskBackAsync();
    }

    /// <summary>Fences one of the hosts that have the disk attached.</summary>
    private Task FenceAsync(VolumePool pool)
    {
        IEnumerable<Attachment> attachments = world.FindCopy(pool.Name)?.Attachments ?? [];
        List<string> hosts =
        [
            .. attachments.Where(static a => a.Publication is null).Select(static a => a.Client.Host),
        ];
        string host = hosts.Count > 0 ? random.Pick(hosts) : process.HostName;
        return EvictAsync(() => pool.FenceAsync(Disk, host));
    }

    private async Task CloneForAWhileAsync(VolumePool pool)
    {
        CallInterval call = new(world.NowUs);
        VolumeSnapshot snapshot = await pool.Snapshots.CreateAsync(Disk, $"c{process.Number}");
        call.EndBy(world.NowUs);

        VolumeInfo clone = await pool.Clones.CreateAsync(Disk, snapshot.Name, $"{ClonePrefix}{process.Number}");
        await PauseAsync();
        long[] tags = await ReadAndCloseAsync(pool.OpenAsync(clone, readOnly: true));
        CheckUnlessOfStandby($"clone {clone}", tags, call);
        await PurgeClonesAsync();
    }

    private async Task CopyAsync(VolumePool pool, SimRunner runner)
    {
        VolumePool into = await OpenPoolAsync(random.Pick([FirstPool, SecondPool]));
        string name = $"copy{process.Number}";

        CallInterval call = new(world.NowUs);
        await using Volume source = await pool.Snapshots.OpenTemporaryAsync(Disk);
        call.EndBy(world.NowUs);

        BegunOperation copy = await into.Operations.BeginCopyAsync(name, source, runner.Token);
        bool isCopied = await runner.RunOrLeaveAsync(copy);
        if (isCopied)
        {
            long[] tags = await ReadAndCloseAsync(into.OpenAsync(name, readOnly: true));
            CheckUnlessOfStandby(name, tags, call);
        }
    }

    private async Task ExportAsync(VolumePool pool)
    {
        using MemoryStream output = new();
        CallInterval call = new(world.NowUs);
        await pool.Transfer.ExportAsync(Disk, output);
        call.EndBy(world.NowUs);
        CheckUnlessOfStandby($"the export of client.{process.Number}", Blocks.Decode(output.ToArray()), call);
    }

    /// <summary>Removes the snapshot with the lowest name, after creating another one.</summary>
    private async Task RemoveSnapshotAsync(VolumePool pool)
    {
        await CreateSnapshotAsync(pool);
        await PauseAsync();

        string name = world.Snapshots.Keys.FirstOrDefault($"s{process.Number}");
        world.Snapshots.Remove(name);
        await pool.Snapshots.RemoveAsync(Disk, [name], force: random.NextBool(0.5));
    }

    /// <summary>During a failover, an image may have been taken of a standby, whose content is older.</summary>
    private void CheckUnlessOfStandby(string image, long[] tags, CallInterval taken)
    {
        if (!world.MayHaveBeenDemoted)
        {
            world.History.CheckImage(image, tags, taken);
        }
    }

    private static async Task<long[]> ReadAndCloseAsync(Task<Volume> opening)
    {
        await using Volume volume = await opening;
        return await ReadAsync(volume, firstBlock: 0, Blocks.Max);
    }

    private Task PauseAsync() => process.DelayAsync(random.NextInRange(0, 4_000_000));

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
