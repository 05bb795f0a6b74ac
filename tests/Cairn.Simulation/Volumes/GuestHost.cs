using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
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

    /// <summary>The IDs of the volumes that a guest writes to. A process cannot have two writers of a volume.</summary>
    private readonly HashSet<string> _writable = [];

    /// <summary>For each volume, the last handle with which this process has written to it.</summary>
    private readonly Dictionary<VolumeHistory, CheckedVolume> _formerOwners = [];

    /// <summary>The handles of the guests whose server was killed, and that have not resumed yet.</summary>
    private readonly List<HandleModel> _interrupted = [];

    private readonly string _name = VolumeWorld.GetHostName(number);
    private ClientProcess _process = null!;
    private int _lastProcessId;

    private long MaxFaultGapUs => world.HasServers ? 12_000_000 : 30_000_000;

    /// <summary>Starts a new process. Guests that were using the endpoint of the previous one resume in it.</summary>
    public void Start()
    {
        _interrupted.AddRange(_open.Select(static v => v.Handle).Where(static h => h.Guest is not null));
        _open.Clear();
        _writable.Clear();
        _writable.UnionWith(_interrupted.Select(static h => h.Volume.Id));
        _formerOwners.Clear();

        ClientProcess process = world.Cluster.AddClient(host: _name);
        _process = process;
        HandleModel[] interrupted = [.. _interrupted];
        process.Start(async () =>
        {
            Task[] guests = new Task[Guests];
            for (int i = 0; i < Guests; i++)
            {
                guests[i] = RunGuestAsync(interrupted.ElementAtOrDefault(i));
            }

            await Task.WhenAll(guests);
            process.Kill();
        });
        ScheduleFault();
    }

    /// <summary>
    /// Makes some guests of a volume busy now, or as soon as they are thawed, because that is when races happen.
    /// </summary>
    public void Provoke(VolumeHistory changed)
    {
        bool hasGuests = _open.Exists(v => v.Handle.Volume == changed);
        if (!hasGuests || world.IsOver || !random.NextBool(0.4))
        {
            return;
        }

        // Writes that alternate between volumes test group snapshots.
        List<CheckedVolume> volumes = [];
        foreach (CheckedVolume volume in _open)
        {
            if (volume.Handle.Volume == changed || random.NextBool(0.3))
            {
                volumes.Add(volume);
            }
        }

        _process.Start(() => RunBurstAsync(volumes));
    }

    /// <summary>Runs a few operations on random volumes, and stops at one that has failed or has been closed.</summary>
    private async Task RunBurstAsync(List<CheckedVolume> volumes)
    {
        int operations = 1 + random.NextBelow(4);
        for (int i = 0; i < operations; i++)
        {
            CheckedVolume volume = random.Pick(volumes);
            if (volume.HasFailed || !volume.Handle.IsInUse)
            {
                return;
            }

            await RunOperationAsync(volume);
        }
    }

    private void ScheduleFault()
    {
        long delayUs = random.NextInRange(2_000_000, MaxFaultGapUs);
        world.Cluster.Events.Schedule(delayUs, InjectFault);
    }

    private void InjectFault()
    {
        if (world.IsOver)
        {
            return;
        }

        double killProbability = world.HasServers ? 0.7 : 0.25;
        if (random.NextBool(killProbability))
        {
            world.Kill(_process);
            Start();
        }
        else
        {
            world.Freeze(_process, random, onThawed: ScheduleFault);
        }
    }

    /// <param name="interrupted">The handle that the guest had before its server was restarted, if any.</param>
    private async Task RunGuestAsync(HandleModel? interrupted)
    {
        if (interrupted is not null)
        {
            await ResumeAsync(interrupted);
        }

        while (!world.IsOver)
        {
            await _process.DelayAsync(random.NextInRange(50_000, 3_000_000));
            VolumeHistory? target = world.PickVolume(random);
            if (target is not null)
            {
                await OpenAndUseAsync(target);
            }
        }
    }

    /// <summary>Uses the volume as a writer or as a reader, or reads one of its snapshots.</summary>
    private async Task OpenAndUseAsync(VolumeHistory target)
    {
        string? snapshot = random.NextBool(0.2) ? world.PickSnapshot(random, target) : null;
        bool wantsToWrite = snapshot is null && random.NextBool(0.65);
        bool isWriter = wantsToWrite && !_writable.Contains(target.Id);
        if (isWriter)
        {
            _writable.Add(target.Id);
        }

        CheckedVolume? volume = await OpenAsync(target, snapshot, isWriter);
        if (volume is not null)
        {
            await UseAndCloseAsync(volume);
        }

        if (isWriter)
        {
            _writable.Remove(target.Id);
        }
    }

    private async Task ResumeAsync(HandleModel previous)
    {
        long maxDelayUs = random.NextBool(0.5) ? 100_000 : 5_000_000;
        await _process.DelayAsync(random.NextInRange(1_000, maxDelayUs));

        CheckedVolume? volume = await OpenAsync(previous.Volume, snapshot: null, isWriter: true, previous);
        bool hasResumed = false;
        if (volume is not null)
        {
            hasResumed = await volume.ResumeAsync(previous);
        }

        _interrupted.Remove(previous);
        if (hasResumed)
        {
            await UseAndCloseAsync(volume!);
        }
        else if (volume is not null)
        {
            await volume.CloseAsync();
        }

        _writable.Remove(previous.Volume.Id);
    }

    private async Task UseAndCloseAsync(CheckedVolume volume)
    {
        _open.Add(volume);
        await UseAsync(volume);
        if (volume.Handle.HasWritten)
        {
            if (_formerOwners.TryGetValue(volume.Handle.Volume, out CheckedVolume? formerOwner))
            {
                await formerOwner.ResendOldWriteAsync();
            }

            _formerOwners[volume.Handle.Volume] = volume;
        }

        _open.Remove(volume);
        await volume.CloseAsync();
    }

    /// <param name="previous">The handle that the guest had before its server was restarted, if any.</param>
    /// <returns>The open volume, or null if the open has failed.</returns>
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

            Volume volume;
            if (isWriter && world.HasServers)
            {
                volume = await OpenAsServerAsync(pool, reference, previous);
            }
            else if (snapshot is null)
            {
                volume = await pool.OpenAsync(reference, readOnly: !isWriter);
            }
            else
            {
                volume = await pool.Snapshots.OpenAsync(reference, snapshot);
            }

            return new CheckedVolume(world.Cluster, world.Model, _process, volume);
        }
        catch (CairnException e)
        {
            string kind = previous is null ? "open" : "resumed open";
            world.Cluster.Coverage.Count("volume", $"{kind} failed: {e.Code}");
            if (previous is { Invalidated: null } && e is VolumeException { Reason: ErrorCode.VolumeInvalidated })
            {
                world.Model.Report(
                    "a guest resumes after its server has been restarted",
                    $"{previous} was not resumed: {e.Message}"
                );
            }

            return null;
        }
    }

    /// <summary>Opens a volume for writing with the host's endpoint. A guest that resumes keeps its mode.</summary>
    private Task<Volume> OpenAsServerAsync(VolumePool pool, VolumeReference reference, HandleModel? previous)
    {
        bool isShared = previous?.IsShared ?? random.NextBool(0.6);
        VolumeMode mode = isShared ? VolumeMode.Write | VolumeMode.Shared : VolumeMode.Write;
        VolumeOpen open = new() { Guest = previous?.Guest ?? CreateGuest() };
        return pool.OpenAsync(reference, "", mode, open, default);
    }

    private GuestId CreateGuest()
    {
        _lastProcessId++;
        return new GuestId
        {
            Kind = GuestKind.Process,
            Endpoint = _name,
            Name = $"pid {_lastProcessId}",
        };
    }

    /// <summary>Alternates between operations and pauses for a random time. Some guests start with a pause.</summary>
    private async Task UseAsync(CheckedVolume volume)
    {
        long maxUseUs = random.NextBool(0.15) ? 50_000_000 : 6_000_000;
        long untilUs = world.Cluster.Events.NowUs + random.NextInRange(200_000, maxUseUs);
        long thinkMaxUs = random.NextBool(0.25) ? 20_000_000 : 1_200_000;
        bool isIdle = random.NextBool(0.2);
        while (world.Cluster.Events.NowUs < untilUs && !world.IsOver)
        {
            if (!isIdle)
            {
                await RunConcurrentOperationsAsync(volume);
            }

            if (volume.HasFailed && random.NextBool(0.7))
            {
                return;
            }

            long leftUs = Math.Max(0, Math.Min(untilUs, world.UntilUs) - world.Cluster.Events.NowUs);
            long thinkUs = random.NextInRange(0, thinkMaxUs);
            await _process.DelayAsync(1_000 + Math.Min(leftUs, thinkUs));
            isIdle = false;
        }
    }

    private Task RunConcurrentOperationsAsync(CheckedVolume volume)
    {
        Task[] operations = new Task[1 + random.NextBelow(2)];
        for (int i = 0; i < operations.Length; i++)
        {
            operations[i] = RunOperationAsync(volume);
        }

        return Task.WhenAll(operations);
    }

    private Task RunOperationAsync(CheckedVolume volume)
    {
        int size = volume.Size;
        int objects = (size + Blocks.PerObject - 1) / Blocks.PerObject;
        int objectStart = random.NextBelow(objects) * Blocks.PerObject;
        BlockRange written = PickRangeToWrite(size, objectStart);
        BlockRange zeroed = PickRangeToZero(size, objectStart, written);
        if (volume.IsShared)
        {
            // The model does not order the concurrent writes of different hosts, so each host has its own block in
            // every object.
            written = new BlockRange(objectStart + number, Count: 1);
            zeroed = written;
        }

        const int ReadChoices = 7;
        const int AllChoices = 20;
        bool canWrite = volume.Handle.IsWritable && written.First < size;
        return random.NextBelow(canWrite ? AllChoices : ReadChoices) switch
        {
            < 4 => volume.ReadAsync(objectStart, Math.Min(size - objectStart, 4)),
            < 6 => volume.ReadAsync(0, size),
            < ReadChoices => volume.MapAsync(),
            < 17 => volume.WriteAsync(written.First, written.Count),
            < 19 => volume.WriteZeroesAsync(zeroed.First, zeroed.Count),
            _ => volume.DiscardAsync(zeroed.First, zeroed.Count, isCertain: !world.HasFullDisks),
        };
    }

    /// <summary>
    /// Picks one or two blocks. Most writes go to the start of an object, so that they conflict and objects stay small.
    /// </summary>
    private BlockRange PickRangeToWrite(int size, int objectStart)
    {
        int blockInObject = random.NextBool(0.02) ? Blocks.PerObject - 1 : random.NextBelow(3);
        int first = Math.Min(size - 1, objectStart + blockInObject);
        int count = Math.Min(size - first, 1 + random.NextBelow(2));
        return new BlockRange(first, count);
    }

    /// <summary>Picks the range of a write, the rest of the volume from there, or the whole object.</summary>
    private BlockRange PickRangeToZero(int size, int objectStart, BlockRange written) =>
        random.NextBelow(4) switch
        {
            0 => written,
            1 => new BlockRange(written.First, size - written.First),
            _ => new BlockRange(objectStart, Math.Min(size - objectStart, Blocks.PerObject)),
        };

    private readonly record struct BlockRange(int First, int Count);
}
