using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// A host whose process serves two guests. Each opens a volume or snapshot, is idle, reads or writes for a while, and
/// closes it. The process is frozen and killed at random, and is restarted after a kill.
/// </summary>
internal sealed class GuestHost(VolumeWorld world, SeededRandom random, int number)
{
    private const int Guests = 2;

    private readonly List<CheckedVolume> _open = [];
    private readonly HashSet<string> _writable = [];
    private readonly Dictionary<VolumeHistory, CheckedVolume> _formerOwners = [];

    /// <summary>The handles of the guests whose server was killed, and that have not resumed yet.</summary>
    private readonly List<HandleModel> _interrupted = [];

    private readonly string _name = VolumeWorld.GetHostName(number);
    private ClientProcess _process = null!;

    private long MaxFaultGapUs => world.HasServers ? 12_000_000 : 30_000_000;

    public void Start()
    {
        _interrupted.AddRange(_open.Select(static v => v.Handle).Where(static h => h.Endpoint.Length > 0));
        _open.Clear();
        _writable.Clear();
        _writable.UnionWith(_interrupted.Select(static h => h.Volume.Id));
        _formerOwners.Clear();
        ClientProcess process = _process = world.Cluster.AddClient(host: _name);
        HandleModel[] interrupted = [.. _interrupted];
        process.Start(async () =>
        {
            await Task.WhenAll(
                Enumerable.Range(0, Guests).Select(i => RunGuestAsync(interrupted.ElementAtOrDefault(i)))
            );
            process.Kill();
        });
        ScheduleFault();
    }

    /// <summary>
    /// Makes some guests of a volume busy now, or as soon as they are thawed, because that is when races happen.
    /// </summary>
    public void Provoke(VolumeHistory changed)
    {
        if (_open.Exists(v => v.Handle.Volume == changed) && !world.IsOver && random.NextBool(0.4))
        {
            // Writes that alternate between volumes test group snapshots.
            CheckedVolume[] volumes = [.. _open.Where(v => v.Handle.Volume == changed || random.NextBool(0.3))];
            _process.Start(async () =>
            {
                for (
                    int i = random.NextBelow(4);
                    i >= 0 && random.Pick(volumes) is { HasFailed: false, Handle.IsInUse: true } volume;
                    i--
                )
                {
                    await RunOperationAsync(volume);
                }
            });
        }
    }

    private void ScheduleFault() => world.Cluster.Events.Schedule(random.NextInRange(2_000_000, MaxFaultGapUs), () =>
        {
            if (world.IsOver)
            {
                return;
            }

            if (random.NextBool(world.HasServers ? 0.7 : 0.25))
            {
                world.Kill(_process);
                Start();
            }
            else
            {
                world.Freeze(_process, random, ScheduleFault);
            }
        });

    private async Task RunGuestAsync(HandleModel? interrupted)
    {
        await (interrupted is null ? Task.CompletedTask : ResumeAsync(interrupted));
        while (!world.IsOver)
        {
            await _process.DelayAsync(random.NextInRange(50_000, 3_000_000));
            if (world.PickVolume(random) is not { } target)
            {
                continue;
            }

            string? snapshot = random.NextBool(0.2) ? world.PickSnapshot(random, target) : null;
            bool isWriter = snapshot is null && random.NextBool(0.65) && _writable.Add(target.Id);
            if (await OpenAsync(target, snapshot, isWriter) is { } volume)
            {
                await UseAndCloseAsync(volume);
            }

            _writable.RemoveWhere(id => isWriter && id == target.Id);
        }
    }

    private async Task ResumeAsync(HandleModel previous)
    {
        await _process.DelayAsync(random.NextInRange(1_000, random.NextBool(0.5) ? 100_000 : 5_000_000));
        CheckedVolume? volume = await OpenAsync(previous.Volume, null, isWriter: true, previous);
        bool hasResumed = volume is not null && await volume.ResumeAsync(previous);
        _interrupted.Remove(previous);
        await (hasResumed ? UseAndCloseAsync(volume!) : volume?.CloseAsync() ?? Task.CompletedTask);
        _writable.Remove(previous.Volume.Id);
    }

    private async Task UseAndCloseAsync(CheckedVolume volume)
    {
        _open.Add(volume);
        await UseAsync(volume);
        if (volume.Handle.HasWritten)
        {
            await (_formerOwners.GetValueOrDefault(volume.Handle.Volume)?.ResendOldWriteAsync() ?? Task.CompletedTask);
            _formerOwners[volume.Handle.Volume] = volume;
        }

        _open.Remove(volume);
        await volume.CloseAsync();
    }

    /// <param name="previous">The handle that the guest had before its server was restarted, if any.</param>
    private async Task<CheckedVolume?> OpenAsync(
        VolumeHistory target,
        string? snapshot,
        bool isWriter,
        HandleModel? previous = null
    )
    {
        try
        {
            // A process cannot have two writers of a volume, so a writer must know which volume it gets.
            VolumeReference reference = isWriter ? VolumeReference.FromId(target.Id) : target.Name;
            VolumePool pool = await world.OpenPoolAsync(_process, target.Pool);
            bool isServed = isWriter && world.HasServers;
            VolumeMode mode = isServed && (previous?.IsShared ?? random.NextBool(0.6)) ? VolumeMode.Shared : default;
            VolumeOpen open = new() { Endpoint = _name, Resuming = previous is not null };
            Volume volume = await (
                isServed ? pool.OpenAsync(reference, "", mode | VolumeMode.Write, open, default)
                : snapshot is null ? pool.OpenAsync(reference, !isWriter)
                : pool.Snapshots.OpenAsync(reference, snapshot)
            );
            return new CheckedVolume(world.Cluster, world.Model, _process, volume);
        }
        catch (CairnException e)
        {
            world.Cluster.Coverage.Count("volume", $"{(previous is null ? "open" : "resumed open")} failed: {e.Code}");
            if (previous is { Invalidated: null } && (e as VolumeException)?.Reason == ErrorCode.VolumeInvalidated)
            {
                world.Model.Report(
                    "a guest resumes after its server has been restarted",
                    $"{previous} was not resumed: {e.Message}"
                );
            }

            return null;
        }
    }

    private async Task UseAsync(CheckedVolume volume)
    {
        long untilUs =
            world.Cluster.Events.NowUs + random.NextInRange(200_000, random.NextBool(0.15) ? 50_000_000 : 6_000_000);
        long thinkMaxUs = random.NextBool(0.25) ? 20_000_000 : 1_200_000;
        for (bool isIdle = random.NextBool(0.2); world.Cluster.Events.NowUs < untilUs && !world.IsOver; isIdle = false)
        {
            await Task.WhenAll(
                Enumerable.Range(0, isIdle ? 0 : 1 + random.NextBelow(2)).Select(_ => RunOperationAsync(volume))
            );
            if (volume.HasFailed && random.NextBool(0.7))
            {
                return;
            }

            long leftUs = Math.Max(0, Math.Min(untilUs, world.UntilUs) - world.Cluster.Events.NowUs);
            await _process.DelayAsync(1_000 + Math.Min(leftUs, random.NextInRange(0, thinkMaxUs)));
        }
    }

    private Task RunOperationAsync(CheckedVolume volume)
    {
        // Most writes go to the start of an object, so that they conflict and objects stay small.
        int size = volume.Size;
        int start = random.NextBelow((size + Blocks.PerObject - 1) / Blocks.PerObject) * Blocks.PerObject;
        int first = Math.Min(size - 1, start + (random.NextBool(0.02) ? Blocks.PerObject - 1 : random.NextBelow(3)));
        int count = Math.Min(size - first, 1 + random.NextBelow(2));
        (int wideFirst, int wideCount) = random.NextBelow(4) switch
        {
            0 => (first, count),
            1 => (first, size - first),
            _ => (start, Math.Min(size - start, Blocks.PerObject)),
        };
        if (volume.IsShared)
        {
            // The model does not order the concurrent writes of different hosts, so each host has its own block in
            // every object.
            (first, count, wideFirst, wideCount) = (start + number, 1, start + number, 1);
        }

        return random.NextBelow(volume.Handle.IsWritable && first < size ? 20 : 7) switch
        {
            < 4 => volume.ReadAsync(start, Math.Min(size - start, 4)),
            < 6 => volume.ReadAsync(0, size),
            < 7 => volume.MapAsync(),
            < 17 => volume.WriteAsync(first, count),
            < 19 => volume.WriteZeroesAsync(wideFirst, wideCount),
            _ => volume.DiscardAsync(wideFirst, wideCount, isCertain: !world.HasFullDisks),
        };
    }
}
