using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// After the faults have ended, completes every job, reads everything, and purges the trash. None of that may fail.
/// </summary>
internal sealed class VolumeAuditor(VolumeWorld world, SeededRandom random, ClientProcess process)
{
    private const long TimeoutUs = 60_000_000;

    private IEnumerable<VolumeHistory> Live => world.Model.Volumes.FindAll(static v => !v.IsRemoved);

    public async Task RunAsync()
    {
        try
        {
            foreach (VolumeHistory volume in Live)
            {
                VolumePool pool = await world.OpenPoolAsync(process, volume.Pool);
                if ((await pool.Snapshots.GetRulesAsync(volume.Name)).Count > 0)
                {
                    await pool.Snapshots.SetRulesAsync(volume.Name, []);
                }
            }

            await WaitAsync("the handles of dead processes expire", () =>
                world.Cluster.Monitor.State.Volumes.Sessions.IsEmpty
            );
            foreach (VolumeHistory volume in Live)
            {
                await VolumeAdministrator.ResumeAsync(
                    world,
                    process,
                    volume,
                    undoes: volume.Import is not null,
                    force: false
                );
            }

            await Task.WhenAll(Live.Select(VerifyAsync));
            await PurgeAsync();
        }
        catch (CairnException e)
        {
            world.Model.Report("every volume can be completed, read and removed", e.ToString());
        }
    }

    private async Task WaitAsync(string property, Func<bool> condition)
    {
        for (long untilUs = world.Cluster.Events.NowUs + TimeoutUs; !condition(); await process.DelayAsync(250_000))
        {
            if (world.Cluster.Events.NowUs > untilUs)
            {
                world.Model.Report(property, "it has not happened within a minute");
                return;
            }
        }
    }

    private async Task VerifyAsync(VolumeHistory volume)
    {
        VolumePool pool = await world.OpenPoolAsync(process, volume.Pool);
        VolumeInfo info = await pool.GetAsync(volume.Name);
        if ((info.Id, Blocks.Count(info.Size), info.Operation) != (volume.Id, volume.Size, VolumeOperation.None))
        {
            world.Model.Report("the catalog equals the model", $"{volume} has {volume.Size} blocks and no job");
        }

        ulong[] listed = [.. (await pool.Snapshots.ListAsync(info)).Select(static s => (ulong)s.Id)];
        ulong[] stored =
        [
            .. world
                .Cluster.Monitor.Map.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Id))
                .All.Select(static s => s.Id),
        ];
        if (
            !listed.SequenceEqual(stored)
            || volume.Snapshots.Exists(s =>
                listed.Contains(s.Id) ? s.IsRemoved : s is { IsPermanent: true, IsRemoved: false }
            )
        )
        {
            world.Model.Report(
                "snapshots exist until they are removed",
                $"{volume} lists [{string.Join(' ', listed)}] of [{string.Join(' ', stored)}]"
            );
        }

        await Task.WhenAll(
            listed
                .Select(id => ReadAsync(pool.Snapshots.OpenAsync(info, id.ToString(CultureInfo.InvariantCulture))))
                .Append(ReadAsync(pool.OpenAsync(info, readOnly: true)))
        );

        // Growing a volume exposes whatever a shrink, a restore or an import has left beyond its end.
        await pool.ResizeAsync(info, Blocks.Max * Blocks.Bytes);
        await ReadAsync(pool.OpenAsync(info, readOnly: true));
    }

    private async Task ReadAsync(Task<Volume> opening)
    {
        CheckedVolume volume = new(world.Cluster, world.Model, process, await opening);
        await volume.ReadAsync(0, volume.Size);
        await volume.CloseAsync();
    }

    private async Task PurgeAsync()
    {
        if (
            Live.LastOrDefault(v => !world.Model.Volumes.Exists(c => c.Parent?.Volume == v)) is { } newest
            && random.NextBool(0.5)
        )
        {
            await (await world.OpenPoolAsync(process, newest.Pool)).RemoveAsync(newest.Name);
        }

        foreach (long id in world.Cluster.Monitor.Map.Pools.Keys)
        {
            VolumeTrash trash = (await world.OpenPoolAsync(process, id)).Trash;
            await Task.WhenAll(
                (await trash.ListAsync()).Where(static t => !t.IsBeingDeleted).Select(t => PurgeAsync(trash, t.Volume))
            );
        }

        string[] removed =
        [
            .. world.Model.Volumes.Where(static v => v.IsRemoved).Select(static v => VolumeNamespace.GetName(v.Id)),
        ];
        world.Cluster.Takeovers.Removed.AddRange(removed);
        await WaitAsync("removed volumes are deleted", () =>
            world.Cluster.Monitor.State.Volumes.Pools.Values.All(static p => p.Trash.IsEmpty)
            && !world.Cluster.Monitor.Map.Namespaces.Keys.Any(n => removed.Contains(n.Name))
        );
    }

    private static async Task PurgeAsync(VolumeTrash trash, VolumeInfo volume)
    {
        try
        {
            await trash.PurgeAsync(volume);
        }
        catch (VolumeNotFoundException)
        {
            // Its retention period has just ended.
        }
    }
}
