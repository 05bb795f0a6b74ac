using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// After the faults have ended, completes every job, reads everything, and purges the trash. None of that may fail.
/// </summary>
internal sealed class VolumeAuditor(VolumeWorld world, SeededRandom random, ClientProcess process)
{
    private const long TimeoutUs = 60_000_000;
    private const long PollIntervalUs = 250_000;

    private IEnumerable<VolumeHistory> Live => world.Model.Volumes.FindAll(static v => !v.IsRemoved);

    public async Task RunAsync()
    {
        try
        {
            await RemoveSchedulesAsync();
            await FinishOperationsAsync();
            await Task.WhenAll(Live.Select(VerifyAsync));
            await RemoveSomeVolumeAsync();
            await PurgeTrashAsync();
            await WaitForDeletionAsync();
        }
        catch (CairnException e)
        {
            world.Model.Report("every volume can be completed, read and removed", e.ToString());
        }
    }

    /// <summary>
    /// Waits until the condition holds, and reports a violation of the property if that takes too long.
    /// </summary>
    private async Task WaitAsync(string property, Func<bool> condition)
    {
        long untilUs = world.Cluster.Events.NowUs + TimeoutUs;
        while (!condition())
        {
            if (world.Cluster.Events.NowUs > untilUs)
            {
                world.Model.Report(property, "it has not happened within a minute");
                return;
            }

            await process.DelayAsync(PollIntervalUs);
        }
    }

    /// <summary>A halted operation can be resumed or canceled, or its command can be repeated.</summary>
    private async Task FinishOperationsAsync()
    {
        OperationAuditor operations = new(world.LongOperations, process);
        await operations.WaitForRunnersAsync();
        await WaitAsync("the handles of dead processes expire", () =>
            world.Cluster.Monitor.State.Volumes.Sessions.IsEmpty
        );

        if (random.NextBool(0.5))
        {
            foreach (VolumeHistory volume in Live)
            {
                bool undoes = volume.Import is not null;
                await VolumeAdministrator.ResumeAsync(world, process, volume, undoes, force: false);
            }
        }

        await operations.EndAllAsync();
        await operations.CheckLeftoversAsync();
    }

    private async Task RemoveSchedulesAsync()
    {
        foreach (VolumeHistory volume in Live)
        {
            VolumePool pool = await world.OpenPoolAsync(process, volume.Pool);
            IReadOnlyList<SnapshotRule> rules = await pool.Snapshots.GetRulesAsync(volume.Name);
            if (rules.Count > 0)
            {
                await pool.Snapshots.SetRulesAsync(volume.Name, []);
            }
        }
    }

    /// <summary>Compares a volume's catalog entry, its content and that of all its snapshots with the model.</summary>
    private async Task VerifyAsync(VolumeHistory volume)
    {
        VolumePool pool = await world.OpenPoolAsync(process, volume.Pool);
        VolumeInfo info = await pool.GetAsync(volume.Name);
        if (info.Id != volume.Id || Blocks.Count(info.Size) != volume.Size || info.Operation != VolumeOperation.None)
        {
            world.Model.Report("the catalog equals the model", $"{volume} has {volume.Size} blocks and no job");
        }

        IReadOnlyList<VolumeSnapshot> snapshots = await pool.Snapshots.ListAsync(info);
        ulong[] listed = [.. snapshots.Select(static s => (ulong)s.Id)];
        CheckSnapshotList(volume, listed);

        Task volumeRead = ReadAsync(pool.OpenAsync(info, readOnly: true));
        List<Task> snapshotReads = [];
        foreach (ulong id in listed)
        {
            Task<Volume> opening = pool.Snapshots.OpenAsync(info, id.ToString(CultureInfo.InvariantCulture));
            snapshotReads.Add(ReadAsync(opening));
        }

        await Task.WhenAll([.. snapshotReads, volumeRead]);
        await new UsageAuditor(world, process).VerifyAsync(pool, info);

        // Growing a volume exposes whatever a shrink, a restore or an import has left beyond its end.
        await pool.ResizeAsync(info, Blocks.Max * Blocks.Bytes);
        await ReadAsync(pool.OpenAsync(info, readOnly: true));
    }

    /// <summary>
    /// Checks the snapshots that the product lists against those in the OSD map and those in the model.
    /// </summary>
    private void CheckSnapshotList(VolumeHistory volume, ulong[] listed)
    {
        var inMap = world.Cluster.Monitor.Map.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Id));
        ulong[] stored = [.. inMap.All.Select(static s => s.Id)];
        bool listsRemoved = volume.Snapshots.Exists(s => s.IsRemoved && listed.Contains(s.Id));
        bool lacksPermanent = volume.Snapshots.Exists(s => s.IsPermanent && !s.IsRemoved && !listed.Contains(s.Id));
        if (!listed.SequenceEqual(stored) || listsRemoved || lacksPermanent)
        {
            world.Model.Report(
                "snapshots exist until they are removed",
                $"{volume} lists [{string.Join(' ', listed)}] of [{string.Join(' ', stored)}]"
            );
        }
    }

    private Task ReadAsync(Task<Volume> opening) => world.ReadAndCloseAsync(process, opening);

    /// <summary>In half of the runs, removes the newest volume that has never been cloned.</summary>
    private async Task RemoveSomeVolumeAsync()
    {
        VolumeHistory? newest = Live.LastOrDefault(volume => !HasBeenCloned(volume));
        if (newest is not null && random.NextBool(0.5))
        {
            VolumePool pool = await world.OpenPoolAsync(process, newest.Pool);
            await pool.RemoveAsync(newest.Name);
        }
    }

    private bool HasBeenCloned(VolumeHistory volume) =>
        world.Model.Volumes.Exists(clone => clone.Parent?.Volume == volume);

    private async Task PurgeTrashAsync()
    {
        foreach (long poolId in world.Cluster.Monitor.Map.Pools.Keys)
        {
            VolumePool pool = await world.OpenPoolAsync(process, poolId);
            VolumeTrash trash = pool.Trash;
            IReadOnlyList<TrashedVolume> trashed = await trash.ListAsync();
            IEnumerable<TrashedVolume> retained = trashed.Where(static t => !t.IsBeingDeleted);
            await Task.WhenAll(retained.Select(t => PurgeAsync(trash, t.Volume)));
        }
    }

    /// <summary>
    /// Waits until the trash is empty, and the map has none of the namespaces of the removed volumes.
    /// </summary>
    private Task WaitForDeletionAsync()
    {
        List<VolumeHistory> removed = world.Model.Volumes.FindAll(static v => v.IsRemoved);
        string[] namespaces = [.. removed.Select(static v => VolumeNamespace.GetName(v.Id))];
        world.Cluster.Purges.Removed.AddRange(namespaces);
        return WaitAsync("removed volumes are deleted", () => IsTrashEmpty() && !IsAnyInMap());

        bool IsTrashEmpty() => world.Cluster.Monitor.State.Volumes.Pools.Values.All(static p => p.Trash.IsEmpty);

        bool IsAnyInMap() => world.Cluster.Monitor.Map.Namespaces.Keys.Any(id => namespaces.Contains(id.Name));
    }

    private static async Task PurgeAsync(VolumeTrash trash, VolumeInfo volume)
    {
        try
        {
            await trash.PurgeAsync(volume);
        }
        catch (VolumeNotFoundException)
        {
            // The volume's retention period has ended since the trash was listed.
        }
    }
}
