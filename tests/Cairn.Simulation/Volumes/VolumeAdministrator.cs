using System.Globalization;
using Cairn.Client;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Runners;
using Cairn.Volumes;
using Cairn.Volumes.Operations;

namespace Cairn.Simulation.Volumes;

/// <summary>One run of an administrator's command, in a process of its own.</summary>
/// <param name="target">The volume that the command is meant for. If it goes by name, it may get another one.</param>
internal sealed class VolumeAdministrator(
    VolumeWorld world,
    SeededRandom random,
    ClientProcess process,
    VolumeHistory target
)
{
    /// <summary>For this long, the creation of a snapshot waits until every primary knows it.</summary>
    private const long PropagationUs = 5_000_000;

    private const int Names = 4;

    private static readonly (int Weight, AdminCommand Command)[] WeightedCommands =
    [
        (3, new("create", static a => a.CreateAsync())),
        (8, new("snapshot", static a => a.SnapshotAsync(count: 1))),
        (4, new("group snapshot", static a => a.SnapshotAsync(count: 3))),
        (5, new("snapshot rm", static a => a.RemoveSnapshotAsync())),
        (8, new("clone", static a => a.CloneAsync())),
        (4, new("flatten", static a => a.FlattenAsync())),
        (8, new("restore", static a => a.RestoreAsync())),
        (7, new("copy", static a => a.CopyAsync())),
        (5, new("grow", static a => a.GrowAsync())),
        (5, new("shrink", static a => a.ShrinkAsync())),
        (3, new("rename", static a => a.RenameAsync())),
        (4, new("rm", static a => a.RemoveAsync())),
        (3, new("trash", static a => a.RestoreOrPurgeAsync())),
        (2, new("break-lock", static a => a.BreakLockAsync())),
        (3, new("fence", static a => a.FenceAsync())),
        (2, new("schedule", static a => a.ScheduleAsync())),
        (3, new("export", static a => a.ExportImageAsync())),
        (4, new("export-diff", static a => a.ExportDiffAsync(from: a.PickSnapshot(), to: null))),
        (4, new("import", static a => a.ImportAnyAsync())),
        (4, new("replicate", static a => a.ReplicateAsync())),
    ];

    /// <summary>Each command, repeated as often as its weight.</summary>
    private static readonly AdminCommand[] Choices =
    [
        .. WeightedCommands.SelectMany(static c => Enumerable.Repeat(c.Command, c.Weight)),
    ];

    private readonly bool _force = random.NextBool(0.5);
    private readonly VolumeReference _reference = random.NextBool(0.5)
        ? target.Name
        : VolumeReference.FromId(target.Id);
    private VolumePool _pool = null!;
    private SimRunner _runner = null!;

    /// <summary>Picks a size. Many volumes end within the few blocks of an object that guests write.</summary>
    public static long PickSize(SeededRandom random)
    {
        int fullObjects = random.NextBelow(Blocks.MaxObjects);
        int blocksInLastObject = random.NextBool(0.4) ? Blocks.PerObject : 1 + random.NextBelow(3);
        return (fullObjects * Blocks.ObjectBytes) + (blocksInLastObject * Blocks.Bytes);
    }

    /// <summary>Does what the volume's status advises to complete an interrupted job.</summary>
    /// <param name="undoes">Whether to undo a restore or the import of a diff instead of completing it.</param>
    public static async Task ResumeAsync(
        VolumeWorld world,
        ClientProcess process,
        VolumeHistory volume,
        bool undoes,
        bool force
    )
    {
        VolumePool pool = await world.OpenPoolAsync(process, volume.Pool);
        VolumeInfo info = await pool.GetAsync(VolumeReference.FromId(volume.Id));

        // Only its operation can continue a copy, because the source may have changed since.
        bool isCopy = info.Operation == VolumeOperation.Import && volume.Import is null;
        if (info.Operation == VolumeOperation.None || isCopy)
        {
            return;
        }

        bool repeatsImport =
            info.Operation == VolumeOperation.Import || (info.Operation == VolumeOperation.ImportDiff && !undoes);
        if (repeatsImport && volume.Import is not null)
        {
            await ImportAsync(world, process, pool, info.Name, volume.Import.Image, force, CancellationToken.None);
        }
        else if (info.Operation is VolumeOperation.Restore or VolumeOperation.ImportDiff)
        {
            // A restore that names no snapshot undoes the unfinished job.
            ulong snapshotId = FindInCatalog(world, volume)?.Record.Job?.Snapshot ?? 0;
            string snapshot = undoes ? "" : snapshotId.ToString(CultureInfo.InvariantCulture);
            await pool.Snapshots.RestoreAsync(info, snapshot, force);
        }
        else if (info.Operation == VolumeOperation.Flatten)
        {
            await pool.Clones.FlattenAsync(info);
        }
        else
        {
            await pool.ResizeAsync(info, info.Size, force: force);
        }

        world.Cluster.Coverage.Count("volume", $"{info.Operation} resumed");
    }

    /// <summary>Runs a random command. A failure is counted, but is not a violation.</summary>
    public async Task RunAsync()
    {
        (string name, Func<VolumeAdministrator, Task> run) = PickCommand();
        world.Cluster.Trace($"client.{process.Number}: {name} {target}{(_force ? " --force" : "")}");
        using SimRunner runner = world.LongOperations.AddRunner(process);
        _runner = runner;
        try
        {
            _pool = await world.OpenPoolAsync(process, target.Pool);
            await run(this);
            world.Cluster.Trace($"client.{process.Number}: {name} succeeded");
            world.Cluster.Coverage.Count("volume", $"{name} succeeded");
        }
        catch (CairnException e)
        {
            world.Cluster.Trace($"client.{process.Number}: {name} failed: {e.Message}");
            world.Cluster.Coverage.Count("volume", $"{name} failed: {e.Code}");
        }
        catch (OperationCanceledException) when (runner.Token.IsCancellationRequested)
        {
            world.Cluster.Coverage.Count("volume", $"{name} stopped by Ctrl-C");
        }
    }

    private static CatalogVolume? FindInCatalog(VolumeWorld world, VolumeHistory volume) =>
        world.Cluster.Monitor.State.Volumes.Find(new(volume.Pool, volume.Id));

    private static async Task ImportAsync(
        VolumeWorld world,
        ClientProcess process,
        VolumePool pool,
        string name,
        ImageFile image,
        bool force,
        CancellationToken token
    )
    {
        world.Model.Inputs[process] = image;
        using MemoryStream input = new(image.Bytes);
        if (image.IsDiff)
        {
            await pool.Transfer.ImportDiffAsync(name, input, force, cancellationToken: token);
        }
        else
        {
            var options = new VolumeImportOptions { ObjectSize = Blocks.ObjectBytes, Force = force };
            await pool.Transfer.ImportAsync(name, input, options, cancellationToken: token);
        }

        world.Cluster.Coverage.Count("volume", image.From is null ? "image imported" : "incremental diff imported");
    }

    private AdminCommand PickCommand()
    {
        bool hasUnfinishedJob = FindInCatalog(world, target)?.Record.Job is not null;
        if (hasUnfinishedJob && random.NextBool(0.5))
        {
            return new AdminCommand("resume", static a => a.ResumeTargetAsync());
        }

        if (world.HasServers && random.NextBool(0.12))
        {
            return new AdminCommand("set lock", static a => a.SetLockModeAsync());
        }

        return random.Pick(Choices);
    }

    private string PickName() => string.Create(CultureInfo.InvariantCulture, $"v{random.NextBelow(Names)}");

    private string? PickSnapshot() => world.PickSnapshot(random, target);

    private async Task<string> PickOrCreateSnapshotAsync()
    {
        string? existing = PickSnapshot();
        if (existing is not null)
        {
            return existing;
        }

        return await SnapshotAsync(count: 1);
    }

    private Task<VolumePool> PickPoolAsync()
    {
        long[] pools = [.. world.Cluster.Monitor.Map.Pools.Keys];
        return world.OpenPoolAsync(process, random.Pick(pools));
    }

    /// <summary>Reports the completion of a command after which old handles must fail, and has them try.</summary>
    private void Complete()
    {
        world.Model.Complete(process);
        world.ProvokeGuests(target);
    }

    /// <summary>Reports the completion of a command that waits only a few seconds for each PG.</summary>
    private void CompleteFence()
    {
        if (!world.Model.MayHaveTimedOut(process))
        {
            world.Model.Complete(process);
        }

        world.ProvokeGuests(target);
    }

    private Task ResumeTargetAsync()
    {
        bool undoes = random.NextBool(0.3);
        return ResumeAsync(world, process, target, undoes, _force);
    }

    private async Task CreateAsync()
    {
        VolumePool pool = await PickPoolAsync();
        string name = PickName();
        long size = PickSize(random);
        await pool.CreateAsync(name, size, Blocks.ObjectBytes);
    }

    /// <summary>
    /// Creates a snapshot of a group of <paramref name="count"/> volumes, of which the target is the first.
    /// </summary>
    /// <returns>The name or ID of the snapshot.</returns>
    private async Task<string> SnapshotAsync(int count)
    {
        List<(VolumePool, VolumeReference)> volumes = [(_pool, _reference)];
        while (volumes.Count < count)
        {
            VolumeHistory? other = world.PickVolume(random);
            if (other is null)
            {
                break;
            }

            VolumePool pool = await world.OpenPoolAsync(process, other.Pool);
            volumes.Add((pool, other.Name));
        }

        long startedUs = world.Cluster.Events.NowUs;
        string? name = null;
        if (random.NextBool(0.8))
        {
            long uniqueNumber = world.Model.Tick();
            name = string.Create(CultureInfo.InvariantCulture, $"s{uniqueNumber}");
        }

        IReadOnlyList<VolumeSnapshot> snapshots = await VolumeSnapshots.CreateGroupAsync(volumes, name);
        VolumeSnapshot created = snapshots[0];

        ExcludeLaterWrites(created.Id, startedUs);
        return created.Label;
    }

    /// <summary>Records that the creation of a snapshot, which began at the given time, has returned.</summary>
    private void ExcludeLaterWrites(long snapshot, long startedUs)
    {
        bool isKnownToAllPrimaries = world.Cluster.Events.NowUs - startedUs < PropagationUs;
        long until = isKnownToAllPrimaries ? world.Model.Tick() : BlockVersion.Never;
        foreach (HandleModel handle in world.Model.GetHandles(process).Where(h => h.Snapshot?.Id == (ulong)snapshot))
        {
            handle.Snapshot!.Until = until;
        }
    }

    private async Task RemoveSnapshotAsync()
    {
        string snapshot = await PickOrCreateSnapshotAsync();
        await _pool.Snapshots.RemoveAsync(_reference, [snapshot], _force);
    }

    private async Task CloneAsync()
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"clone{random.NextBelow(Names)}");
        string snapshot = await PickOrCreateSnapshotAsync();
        VolumePool pool = await PickPoolAsync();
        await _pool.Clones.CreateAsync(_reference, snapshot, name, pool);
    }

    /// <summary>
    /// Flattens the target if it is a clone, and otherwise the newest clone, which is created if necessary.
    /// </summary>
    private async Task FlattenAsync()
    {
        if (FindNewestClone() is null)
        {
            await CloneAsync();
        }

        VolumeHistory clone = target;
        if (target.Parent is null)
        {
            clone = FindNewestClone() ?? target;
        }

        VolumePool pool = await world.OpenPoolAsync(process, clone.Pool);
        BegunOperation flatten = await pool.Operations.BeginFlattenAsync(clone.Name, _runner.Token);
        bool isFlat = await _runner.RunOrLeaveAsync(flatten);
        if (isFlat && clone.Parent is not null && random.NextBool(0.7))
        {
            await RemoveParentAndReadAsync(clone, clone.Parent);
        }
    }

    private VolumeHistory? FindNewestClone() =>
        world.Model.Volumes.FindLast(static v => v.Parent is not null && !v.IsRemoved);

    /// <summary>
    /// Checks that a flattened clone keeps its content when the snapshot that it was cloned from is removed.
    /// </summary>
    private async Task RemoveParentAndReadAsync(VolumeHistory clone, SnapshotModel parent)
    {
        VolumePool parentPool = await world.OpenPoolAsync(process, parent.Volume.Pool);
        string snapshot = parent.Id.ToString(CultureInfo.InvariantCulture);
        await parentPool.Snapshots.RemoveAsync(VolumeReference.FromId(parent.Volume.Id), [snapshot], _force);

        VolumePool pool = await world.OpenPoolAsync(process, clone.Pool);
        Task<Volume> opening = pool.OpenAsync(clone.Name, readOnly: true);
        await world.ReadAndCloseAsync(process, opening);
    }

    private async Task RestoreAsync()
    {
        string snapshot = await PickOrCreateSnapshotAsync();
        await SometimesChangeEveryObjectAsync();
        BegunOperation restore = await _pool.Operations.BeginRestoreAsync(_reference, snapshot, _force, _runner.Token);
        bool isRestored = await _runner.RunOrLeaveAsync(restore);
        if (isRestored)
        {
            Complete();
        }
    }

    private async Task CopyAsync()
    {
        VolumePool pool = await PickPoolAsync();
        string name = $"copy{random.NextBelow(Names)}";
        await SometimesChangeEveryObjectAsync();
        await using Volume source = await OpenSourceOfCopyAsync();

        // These writes must not appear in the copy.
        await SometimesChangeEveryObjectAsync();
        BegunOperation copy = await pool.Operations.BeginCopyAsync(name, source, _runner.Token);
        await _runner.RunOrLeaveAsync(copy);
    }

    /// <summary>Usually opens the present content of the volume, whose guests keep writing.</summary>
    private async Task<Volume> OpenSourceOfCopyAsync()
    {
        string? snapshot = random.NextBool(0.3) ? PickSnapshot() : null;
        if (snapshot is not null)
        {
            return await _pool.Snapshots.OpenAsync(_reference, snapshot);
        }

        long startedUs = world.Cluster.Events.NowUs;
        Volume present = await _pool.Snapshots.OpenTemporaryAsync(_reference);
        ExcludeLaterWrites(present.Info.SnapshotId, startedUs);
        return present;
    }

    /// <summary>Guests change too little for a restore or a copy to have a checkpoint in its middle.</summary>
    private async Task SometimesChangeEveryObjectAsync()
    {
        if (target.IsHalfDone || random.NextBool(0.5))
        {
            return;
        }

        Volume opened = await _pool.OpenAsync(_reference);
        CheckedVolume volume = new(world.Cluster, world.Model, process, opened);

        // Separate blocks are separate extents, of which there are then more than a copy has in flight.
        IEnumerable<int> blocks = Enumerable
            .Range(0, volume.Size)
            .Where(static b => b % Blocks.PerObject is 0 or 2 or 4);
        await Task.WhenAll(blocks.Select(block => volume.WriteAsync(block, count: 1)));
        await volume.CloseAsync();
    }

    private Task GrowAsync()
    {
        long oneBlockMore = (target.Size + 1L) * Blocks.Bytes;
        return ResizeAsync(Math.Max(PickSize(random), oneBlockMore), allowShrink: false);
    }

    private Task ShrinkAsync()
    {
        long oneBlockLess = (target.Size - 1L) * Blocks.Bytes;
        return ResizeAsync(Math.Min(PickSize(random), oneBlockLess), allowShrink: true);
    }

    private async Task ResizeAsync(long wantedSize, bool allowShrink)
    {
        long size = Math.Clamp(wantedSize, Blocks.Bytes, Blocks.Max * Blocks.Bytes);
        await _pool.ResizeAsync(_reference, size, allowShrink, _force, _runner.Token);
        Complete();
    }

    /// <summary>Renames the volume. If the name is taken, the two volumes swap their names.</summary>
    private async Task RenameAsync()
    {
        string oldName = target.Name;
        string newName = PickName();
        bool isTaken = world.Model.Volumes.Exists(v => v.Pool == target.Pool && v.Name == newName && !v.IsRemoved);
        if (newName == oldName || !isTaken)
        {
            await _pool.RenameAsync(_reference, newName);
            return;
        }

        VolumeInfo other = await _pool.RenameAsync(newName, $"swap{process.Number}");
        await _pool.RenameAsync(_reference, newName);
        await _pool.RenameAsync(other, oldName);
    }

    private async Task RemoveAsync()
    {
        TimeSpan? retention = random.NextBool(0.5) ? null : TimeSpan.FromSeconds(random.NextBelow(3) * 4);
        await _pool.RemoveAsync(_reference, retention, _force);
        if (_force)
        {
            CompleteFence();
        }
    }

    private async Task RestoreOrPurgeAsync()
    {
        List<VolumeHistory> removed = world.Model.Volumes.FindAll(static v => v.IsRemoved);
        VolumeHistory volume = removed.Count > 0 ? random.Pick(removed) : target;
        VolumePool pool = await world.OpenPoolAsync(process, volume.Pool);
        VolumeReference id = VolumeReference.FromId(volume.Id);
        if (random.NextBool(0.3))
        {
            await pool.Trash.PurgeAsync(id);
            return;
        }

        string? newName = random.NextBool(0.3) ? PickName() : null;
        await pool.Trash.RestoreAsync(id, newName);
    }

    private Task<VolumeInfo> SetLockModeAsync() =>
        _pool.UpdateAsync(_reference, new VolumeSettings { HasStrictLock = random.NextBool(0.8) });

    private async Task BreakLockAsync()
    {
        await _pool.BreakLockAsync(_reference);
        CompleteFence();
    }

    private async Task FenceAsync()
    {
        string host = target.Handles.FindLast(static h => h.IsInUse)?.Process.HostName ?? VolumeWorld.GetHostName(0);
        await _pool.FenceAsync(_reference, host);
        CompleteFence();
    }

    /// <summary>Sets a snapshot schedule, or removes it.</summary>
    private Task<int> ScheduleAsync()
    {
        if (random.NextBool(0.2))
        {
            return _pool.Snapshots.SetRulesAsync(_reference, []);
        }

        string rule = random.Pick(["10s=1", "10s=2"]);
        return _pool.Snapshots.SetRulesAsync(_reference, [SnapshotRule.Parse(rule)]);
    }

    private async Task ExportImageAsync()
    {
        string? snapshot = random.NextBool(0.5) ? PickSnapshot() : null;
        using MemoryStream output = new();
        await _pool.Transfer.ExportAsync(_reference, output, snapshot);
        CheckExport(ImageFile.FromRaw(output.ToArray()), baseTags: []);
    }

    /// <summary>Exports a diff between two snapshots, and checks it if its base can be read.</summary>
    private async Task<ImageFile> ExportDiffAsync(string? from, string? to)
    {
        VolumeReference id = VolumeReference.FromId(target.Id);
        long[]? baseTags = [];
        if (from is not null)
        {
            Task<Volume> opening = _pool.Snapshots.OpenAsync(id, from);
            baseTags = await world.ReadAndCloseAsync(process, opening);
        }

        using MemoryStream output = new();
        await _pool.Transfer.ExportDiffAsync(id, output, from, to);
        ImageFile diff = ImageFile.FromDiff(output.ToArray());
        if (baseTags is not null)
        {
            CheckExport(diff, baseTags);
        }

        return diff;
    }

    /// <summary>
    /// Checks that a file, applied to the content of its base, equals the snapshot that this process has opened last.
    /// The file is then kept for later imports.
    /// </summary>
    private void CheckExport(ImageFile file, long[] baseTags)
    {
        SnapshotModel end = world.Model.GetHandles(process).MaxBy(static h => h.Number)!.Snapshot!;
        string? error = ObserveExport(file, baseTags, end);
        if (error is not null)
        {
            world.Model.Report(
                file.IsDiff ? "a diff applied to its base equals its end" : "an export equals its snapshot",
                $"client.{process.Number} exported {end} from '{file.From}', but {error}"
            );
        }

        world.Files.Add(file);
    }

    /// <summary>Treats the file as a read of every block of the snapshot.</summary>
    /// <returns>A description of the first difference, or null if there is none.</returns>
    private static string? ObserveExport(ImageFile file, long[] baseTags, SnapshotModel end)
    {
        if (file.Size != end.Size)
        {
            return $"it has {file.Size} blocks instead of {end.Size}";
        }

        for (int block = 0; block < file.Size; block++)
        {
            long tag = file.Tags[block] ?? baseTags.ElementAtOrDefault(block);
            Violation? violation = end.Observe(block, tag);
            if (violation is not null)
            {
                return violation.Text;
            }
        }

        return null;
    }

    /// <summary>Imports an earlier export or a new image, into a volume that it may or may not fit.</summary>
    private async Task ImportAnyAsync()
    {
        bool usesExport = world.Files.Count > 0 && random.NextBool(0.7);
        ImageFile file = usesExport ? random.Pick(world.Files) : CreateImage();
        VolumeHistory into = FindVolumeWithSnapshot(file.From) ?? target;
        VolumePool pool = await world.OpenPoolAsync(process, into.Pool);
        if (file.From is not null && random.NextBool(0.5))
        {
            await pool.Snapshots.RestoreAsync(into.Name, file.From, _force);
        }

        string name = file.IsDiff && random.NextBool(0.9) ? into.Name : PickName();
        await ImportAsync(world, process, pool, name, file, _force, _runner.Token);
        Complete();
    }

    private VolumeHistory? FindVolumeWithSnapshot(string? name) =>
        world.Model.Volumes.FindLast(v => !v.IsRemoved && v.Snapshots.Exists(s => s.Name == name));

    /// <summary>Creates a raw image of a random size, with data in the first two blocks of each object.</summary>
    private ImageFile CreateImage()
    {
        long size = PickSize(random);
        long[] tags = new long[Blocks.Count(size)];
        for (int block = 0; block < tags.Length; block++)
        {
            if (block % Blocks.PerObject < 2)
            {
                tags[block] = world.Model.NextTag();
            }
        }

        return ImageFile.FromRaw(Blocks.Encode(tags));
    }

    /// <summary>Copies the volume with a full diff of one snapshot, and an incremental diff from there.</summary>
    private async Task ReplicateAsync()
    {
        string first = await PickOrCreateSnapshotAsync();
        ImageFile full = await ExportDiffAsync(from: null, to: first);

        string? second = null;
        if (random.NextBool(0.5))
        {
            second = await SnapshotAsync(count: 1);
        }

        ImageFile incremental = await ExportDiffAsync(from: first, to: second);

        VolumePool pool = await PickPoolAsync();
        string name = $"replica{random.NextBelow(2)}";
        long size = PickSize(random);
        VolumeInfo replica = await pool.CreateAsync(name, size, Blocks.ObjectBytes);
        await ImportAsync(world, process, pool, replica.Name, full, _force, _runner.Token);
        await ImportAsync(world, process, pool, replica.Name, incremental, _force, _runner.Token);
        Complete();
    }

    private readonly record struct AdminCommand(string Name, Func<VolumeAdministrator, Task> Run);
}
