using System.Globalization;
using Cairn.Client;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;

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

    private static readonly (int Weight, string Name, Func<VolumeAdministrator, Task> Run)[] Commands =
    [
        (3, "create", static a => a.CreateAsync()),
        (8, "snapshot", static a => a.SnapshotAsync(count: 1)),
        (4, "group snapshot", static a => a.SnapshotAsync(count: 3)),
        (5, "snapshot rm", static a => a.RemoveSnapshotAsync()),
        (8, "clone", static a => a.CloneAsync()),
        (4, "flatten", static a => a.FlattenAsync()),
        (8, "restore", static a => a.RestoreAsync()),
        (5, "grow", static a => a.ResizeAsync(shrinks: false)),
        (5, "shrink", static a => a.ResizeAsync(shrinks: true)),
        (3, "rename", static a => a.RenameAsync()),
        (4, "rm", static a => a.RemoveAsync()),
        (3, "trash", static a => a.RestoreOrPurgeAsync()),
        (2, "break-lock", static a => a.BreakLockAsync()),
        (3, "fence", static a => a.FenceAsync()),
        (2, "schedule", static a => a.ScheduleAsync()),
        (3, "export", static a => a.ExportImageAsync()),
        (4, "export-diff", static a => a.ExportDiffAsync(a.PickSnapshot(), null)),
        (4, "import", static a => a.ImportAnyAsync()),
        (4, "replicate", static a => a.ReplicateAsync()),
    ];

    private static readonly int[] Choices = [.. Commands.SelectMany(static (c, i) => Enumerable.Repeat(i, c.Weight))];

    private readonly bool _force = random.NextBool(0.5);
    private readonly VolumeReference _reference = random.NextBool(0.5)
        ? target.Name
        : VolumeReference.FromId(target.Id);
    private VolumePool _pool = null!;

    /// <summary>Picks a size. Many volumes end within the few blocks of an object that guests write.</summary>
    public static long PickSize(SeededRandom random) =>
        (random.NextBelow(Blocks.MaxObjects) * Blocks.ObjectBytes)
        + (random.NextBool(0.4) ? Blocks.ObjectBytes : (1 + random.NextBelow(3)) * Blocks.Bytes);

    /// <summary>Does what the volume's status advises to complete an interrupted job.</summary>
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
        if (info.Operation == VolumeOperation.None)
        {
            return;
        }

        if (
            info.Operation is VolumeOperation.Import or VolumeOperation.ImportDiff
            && volume.Import is var (image, _, _)
            && (!undoes || info.Operation == VolumeOperation.Import)
        )
        {
            await ImportAsync(world, process, pool, info.Name, image, force);
        }
        else if (info.Operation is VolumeOperation.Restore or VolumeOperation.ImportDiff)
        {
            ulong snapshot = world.Cluster.Monitor.State.Volumes.Find(new(volume.Pool, volume.Id))?.Record.Job?.Snapshot
                ?? 0;
            await pool.Snapshots.RestoreAsync(
                info,
                undoes ? "" : snapshot.ToString(CultureInfo.InvariantCulture),
                force
            );
        }
        else
        {
            await (
                info.Operation == VolumeOperation.Flatten
                    ? pool.Clones.FlattenAsync(info)
                    : pool.ResizeAsync(info, info.Size, force: force)
            );
        }

        world.Cluster.Coverage.Count("volume", $"{info.Operation} resumed");
    }

    public async Task RunAsync()
    {
        bool isUnfinished =
            world.Cluster.Monitor.State.Volumes.Find(new(target.Pool, target.Id))?.Record.Job is not null;
        (_, string name, Func<VolumeAdministrator, Task> run) =
            isUnfinished && random.NextBool(0.5)
                ? (0, "resume", _ => ResumeAsync(world, process, target, random.NextBool(0.3), _force))
            : world.HasServers && random.NextBool(0.12) ? (0, "set lock", static a => a.SetLockModeAsync())
            : Commands[random.Pick(Choices)];
        world.Cluster.Trace($"client.{process.Number}: {name} {target}{(_force ? " --force" : "")}");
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
    }

    private static async Task ImportAsync(
        VolumeWorld world,
        ClientProcess process,
        VolumePool pool,
        string name,
        ImageFile image,
        bool force
    )
    {
        world.Model.Inputs[process] = image;
        using MemoryStream input = new(image.Bytes);
        await (
            image.IsDiff
                ? pool.Transfer.ImportDiffAsync(name, input, force)
                : (Task)
                    pool.Transfer.ImportAsync(
                        name,
                        input,
                        new VolumeImportOptions { ObjectSize = Blocks.ObjectBytes, Force = force }
                    )
        );
        world.Cluster.Coverage.Count("volume", image.From is null ? "image imported" : "incremental diff imported");
    }

    private string PickName() => string.Create(CultureInfo.InvariantCulture, $"v{random.NextBelow(Names)}");

    private string? PickSnapshot() => world.PickSnapshot(random, target);

    private Task<VolumePool> PickPoolAsync() =>
        world.OpenPoolAsync(process, random.Pick([.. world.Cluster.Monitor.Map.Pools.Keys]));

    /// <summary>Reports the completion of a command after which old handles must fail, and has them try.</summary>
    private void Complete()
    {
        world.Model.Complete(process);
        world.Hosts.ForEach(h => h.Provoke(target));
    }

    private async Task CreateAsync() =>
        await (await PickPoolAsync()).CreateAsync(PickName(), PickSize(random), Blocks.ObjectBytes);

    private async Task<string> SnapshotAsync(int count)
    {
        List<(VolumePool, VolumeReference)> volumes = [(_pool, _reference)];
        while (volumes.Count < count && world.PickVolume(random) is { } other)
        {
            volumes.Add((await world.OpenPoolAsync(process, other.Pool), other.Name));
        }

        long startedUs = world.Cluster.Events.NowUs;
        string? name = random.NextBool(0.8)
            ? string.Create(CultureInfo.InvariantCulture, $"s{world.Model.Tick()}")
            : null;
        VolumeSnapshot created = (await VolumeSnapshots.CreateGroupAsync(volumes, name))[0];
        long until = world.Cluster.Events.NowUs - startedUs < PropagationUs ? world.Model.Tick() : BlockVersion.Never;
        foreach (HandleModel handle in world.Model.GetHandles(process).Where(h => h.Snapshot?.Id == (ulong)created.Id))
        {
            handle.Snapshot!.Until = until;
        }

        return created.Label;
    }

    private async Task RemoveSnapshotAsync() =>
        await _pool.Snapshots.RemoveAsync(_reference, [PickSnapshot() ?? await SnapshotAsync(count: 1)], _force);

    private async Task CloneAsync()
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"clone{random.NextBelow(Names)}");
        await _pool.Clones.CreateAsync(
            _reference,
            PickSnapshot() ?? await SnapshotAsync(count: 1),
            name,
            await PickPoolAsync()
        );
    }

    private async Task FlattenAsync()
    {
        VolumeHistory? FindClone() =>
            world.Model.Volumes.FindLast(static v => v is { Parent: not null, IsRemoved: false });
        await (FindClone() is null ? CloneAsync() : Task.CompletedTask);
        VolumeHistory clone = target.Parent is not null ? target : FindClone() ?? target;
        await (await world.OpenPoolAsync(process, clone.Pool)).Clones.FlattenAsync(clone.Name);
        if (clone.Parent is { } parent && random.NextBool(0.7))
        {
            await (await world.OpenPoolAsync(process, parent.Volume.Pool)).Snapshots.RemoveAsync(
                VolumeReference.FromId(parent.Volume.Id),
                [parent.Id.ToString(CultureInfo.InvariantCulture)],
                _force
            );
            VolumePool pool = await world.OpenPoolAsync(process, clone.Pool);
            CheckedVolume orphan = new(
                world.Cluster,
                world.Model,
                process,
                await pool.OpenAsync(clone.Name, readOnly: true)
            );
            await orphan.ReadAsync(0, orphan.Size);
            await orphan.CloseAsync();
        }
    }

    private async Task RestoreAsync()
    {
        await _pool.Snapshots.RestoreAsync(_reference, PickSnapshot() ?? await SnapshotAsync(count: 1), _force);
        Complete();
    }

    private async Task ResizeAsync(bool shrinks)
    {
        long[] sizes = [PickSize(random), (target.Size + (shrinks ? -1L : 1)) * Blocks.Bytes];
        long size = Math.Clamp(shrinks ? sizes.Min() : sizes.Max(), Blocks.Bytes, Blocks.Max * Blocks.Bytes);
        await _pool.ResizeAsync(_reference, size, allowShrink: shrinks, _force);
        Complete();
    }

    /// <summary>Renames the volume. If the name is taken, the two volumes swap their names.</summary>
    private async Task RenameAsync()
    {
        (string oldName, string newName) = (target.Name, PickName());
        bool swaps =
            newName != oldName
            && world.Model.Volumes.Exists(v => v.Pool == target.Pool && v.Name == newName && !v.IsRemoved);
        VolumeInfo? other = swaps ? await _pool.RenameAsync(newName, $"swap{process.Number}") : null;
        await _pool.RenameAsync(_reference, newName);
        await (other is null ? Task.CompletedTask : _pool.RenameAsync(other, oldName));
    }

    private async Task RemoveAsync()
    {
        await _pool.RemoveAsync(
            _reference,
            random.NextBool(0.5) ? null : TimeSpan.FromSeconds(random.NextBelow(3) * 4),
            _force
        );
        if (_force)
        {
            Complete();
        }
    }

    private async Task RestoreOrPurgeAsync()
    {
        VolumeHistory removed = world.Model.Volumes.FindAll(static v => v.IsRemoved) is [_, ..] all
            ? random.Pick(all)
            : target;
        VolumeTrash trash = (await world.OpenPoolAsync(process, removed.Pool)).Trash;
        VolumeReference id = VolumeReference.FromId(removed.Id);
        await (
            random.NextBool(0.3)
                ? trash.PurgeAsync(id)
                : trash.RestoreAsync(id, random.NextBool(0.3) ? PickName() : null)
        );
    }

    private Task<VolumeInfo> SetLockModeAsync() =>
        _pool.UpdateAsync(_reference, new VolumeSettings { HasStrictLock = random.NextBool(0.8) });

    private async Task BreakLockAsync()
    {
        await _pool.BreakLockAsync(_reference);
        Complete();
    }

    private async Task FenceAsync()
    {
        string host = target.Handles.FindLast(static h => h.IsInUse)?.Process.HostName ?? VolumeWorld.GetHostName(0);
        await _pool.FenceAsync(_reference, host);
        Complete();
    }

    private Task<int> ScheduleAsync() =>
        _pool.Snapshots.SetRulesAsync(
            _reference,
            random.NextBool(0.2) ? [] : [SnapshotRule.Parse(random.Pick(["10s=1", "10s=2"]))]
        );

    private async Task ExportImageAsync()
    {
        using MemoryStream output = new();
        await _pool.Transfer.ExportAsync(_reference, output, random.NextBool(0.5) ? PickSnapshot() : null);
        CheckExport(ImageFile.FromRaw(output.ToArray()), []);
    }

    private async Task<ImageFile> ExportDiffAsync(string? from, string? to)
    {
        VolumeReference id = VolumeReference.FromId(target.Id);
        long[]? before = [];
        if (from is not null)
        {
            CheckedVolume start = new(world.Cluster, world.Model, process, await _pool.Snapshots.OpenAsync(id, from));
            before = await start.ReadAsync(0, start.Size);
            await start.CloseAsync();
        }

        using MemoryStream output = new();
        await _pool.Transfer.ExportDiffAsync(id, output, from, to);
        ImageFile diff = ImageFile.FromDiff(output.ToArray());
        if (before is not null)
        {
            CheckExport(diff, before);
        }

        return diff;
    }

    /// <summary>
    /// Checks that a file, applied to the content of its base, equals the snapshot that this process has opened last.
    /// </summary>
    private void CheckExport(ImageFile file, long[] before)
    {
        SnapshotModel end = world.Model.GetHandles(process).MaxBy(static h => h.Number)!.Snapshot!;
        string? error =
            file.Size != end.Size
                ? $"it has {file.Size} blocks instead of {end.Size}"
                : Enumerable
                    .Range(0, file.Size)
                    .Select(b => end.Observe(b, file.Tags[b] ?? before.ElementAtOrDefault(b))?.Text)
                    .FirstOrDefault(static text => text is not null);
        if (error is not null)
        {
            world.Model.Report(
                file.IsDiff ? "a diff applied to its base equals its end" : "an export equals its snapshot",
                $"client.{process.Number} exported {end} from '{file.From}', but {error}"
            );
        }

        world.Files.Add(file);
    }

    /// <summary>Imports an earlier export, into a volume that it may or may not fit.</summary>
    private async Task ImportAnyAsync()
    {
        ImageFile file =
            world.Files.Count > 0 && random.NextBool(0.7)
                ? random.Pick(world.Files)
                : ImageFile.FromRaw(
                    Blocks.Encode([
                        .. Enumerable
                            .Range(0, Blocks.Count(PickSize(random)))
                            .Select(b => b % Blocks.PerObject < 2 ? world.Model.NextTag() : 0),
                    ])
                );
        VolumeHistory into = world.Model.Volumes.FindLast(v =>
            !v.IsRemoved && v.Snapshots.Exists(s => s.Name == file.From)
        ) ?? target;
        VolumePool pool = await world.OpenPoolAsync(process, into.Pool);
        if (file.From is not null && random.NextBool(0.5))
        {
            await pool.Snapshots.RestoreAsync(into.Name, file.From, _force);
        }

        await ImportAsync(
            world,
            process,
            pool,
            file.IsDiff && random.NextBool(0.9) ? into.Name : PickName(),
            file,
            _force
        );
        Complete();
    }

    /// <summary>Copies the volume with a full diff of one snapshot, and an incremental diff from there.</summary>
    private async Task ReplicateAsync()
    {
        string from = PickSnapshot() ?? await SnapshotAsync(count: 1);
        ImageFile full = await ExportDiffAsync(null, from);
        ImageFile incremental = await ExportDiffAsync(
            from,
            random.NextBool(0.5) ? await SnapshotAsync(count: 1) : null
        );
        VolumePool pool = await PickPoolAsync();
        VolumeInfo replica = await pool.CreateAsync(
            $"replica{random.NextBelow(2)}",
            PickSize(random),
            Blocks.ObjectBytes
        );
        await ImportAsync(world, process, pool, replica.Name, full, _force);
        await ImportAsync(world, process, pool, replica.Name, incremental, _force);
        Complete();
    }
}
