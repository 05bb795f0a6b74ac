using Cairn.Maps.Volumes;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// The commands that create, change and remove the volumes of a family. Each does nothing if it would be refused for
/// another reason than a loss.
/// </summary>
internal sealed class FamilyCommands(VolumeFamily family, FamilyIo io)
{
    /// <summary>The first word in the names of the snapshots that the workload has created.</summary>
    private const string SnapshotKind = "snap";

    private const int VolumesMax = 4;
    private const int SnapshotsMax = 4;
    private const long IoGapMaxUs = 300_000;

    private SeededRandom Random => family.Random;

    private CatalogObserver Observer => family.Observer;

    /// <summary>Creates an empty volume.</summary>
    /// <param name="size">The size in blocks.</param>
    public async Task<TrackedVolume> CreateAsync(string kind, int size)
    {
        string name = family.CreateName(kind);
        long pool = PickPool();
        TrackedVolume? created = null;
        using IDisposable expectation = ExpectVolume(pool, name, new ContentModel(size), volume => created = volume);
        await family.TryCommandAsync("create", $"{pool}/{name} with {size} blocks", volumes: [], () =>
            family.OpenPool(pool).CreateAsync(name, (long)size * Blocks.Bytes, Blocks.ObjectBytes)
        );
        return created!;
    }

    /// <summary>Lists the names of the snapshots that the workload has created, or that came with a diff.</summary>
    public List<string> ListSnapshots(TrackedVolume volume)
    {
        IEnumerable<string> names = Observer.ListSnapshots(Observer.Get(volume)).Select(static s => s.Name);
        return [.. names.Where(static name => name.Contains($"-{SnapshotKind}", StringComparison.Ordinal))];
    }

    /// <returns>The name of the snapshot, or null if a loss has prevented it.</returns>
    public async Task<string?> CreateSnapshotAsync(TrackedVolume volume)
    {
        if (Observer.ListSnapshots(Observer.Get(volume)).Count >= SnapshotsMax)
        {
            await RemoveSnapshotAsync(volume);
        }

        string name = family.CreateName(SnapshotKind);
        bool isCreated = await TryAsync("snapshot", volume, name, pool =>
            pool.Snapshots.CreateAsync(volume.Name, name)
        );
        return isCreated ? name : null;
    }

    /// <summary>Removes a random snapshot that no clone, chain of increments or mirror needs.</summary>
    public async Task RemoveSnapshotAsync(TrackedVolume volume)
    {
        List<SnapshotRecord> unused = Observer.ListSnapshots(Observer.Get(volume)).FindAll(IsUnused);
        if (unused.Count > 0)
        {
            await RemoveSnapshotAsync(volume, Random.Pick(unused).Name);
        }

        bool IsUnused(SnapshotRecord snapshot) =>
            snapshot.Name != volume.Backup?.Snapshot
            && snapshot.Name != volume.Exported?.Snapshot
            && !snapshot.Name.StartsWith("cairn-mirror-", StringComparison.Ordinal)
            && !Observer.HasClones(volume, snapshot.Snapshot);
    }

    public async Task RemoveSnapshotAsync(TrackedVolume volume, string name)
    {
        await io.CloseAsync(volume, name);
        await TryAsync("remove snapshot", volume, name, pool => pool.Snapshots.RemoveAsync(volume.Name, [name]));
    }

    public async Task RestoreAsync(TrackedVolume volume)
    {
        string? snapshot = await PickSnapshotAsync(volume);
        if (snapshot is null)
        {
            return;
        }

        await io.CloseAsync(volume, snapshot: null);
        bool hasBegun = false;
        using IDisposable beginning = Observer.Expect(IsRestoring, () => hasBegun = true);
        using IDisposable end = Observer.Expect(
            () => hasBegun && !IsRestoring(),
            () => volume.Content.Assign(Observer.GetContent(volume, snapshot))
        );
        await TryAsync("restore", volume, snapshot, pool => pool.Snapshots.RestoreAsync(volume.Name, snapshot));

        bool IsRestoring() => Observer.Get(volume).Record.Job?.Kind == VolumeJobKind.Restore;
    }

    public async Task ShrinkAsync(TrackedVolume volume)
    {
        if (volume.Content.Size > 1)
        {
            await io.CloseAsync(volume, snapshot: null);
            await ResizeAsync("shrink", volume, (int)Random.NextInRange(1, volume.Content.Size - 1));
        }
    }

    /// <summary>Grows a volume, which may be open. Usually it then reads the volume, and fills the new range.</summary>
    public async Task GrowAsync(TrackedVolume volume)
    {
        int oldSize = volume.Content.Size;
        if (oldSize == Blocks.Max)
        {
            return;
        }

        // A loss may have undone a shrink, and only a closed volume can complete that.
        if (Observer.Get(volume).Record.PreviousSize > 0)
        {
            await io.CloseAsync(volume, snapshot: null);
        }

        int size = Random.NextBool(0.5) ? Blocks.Max : (int)Random.NextInRange(oldSize + 1, Blocks.Max);
        await ResizeAsync("grow", volume, size);
        await io.RefreshAsync(volume);
        if (volume.Content.Size == size && Random.NextBool(0.7))
        {
            await io.ReadAfreshAsync(volume, snapshot: null);
            await io.WriteAsync(volume, oldSize, size - oldSize);
        }
    }

    public Task CloneAsync(TrackedVolume volume) =>
        DeriveAsync("clone", volume, (snapshot, into, name) =>
            family.OpenPool(volume).Clones.CreateAsync(volume.Name, snapshot, name, into)
        );

    public Task CopyAsync(TrackedVolume volume) => DeriveAsync("copy", volume, async (snapshot, into, name) =>
        {
            await using Volume source = await family.OpenPool(volume).Snapshots.OpenAsync(volume.Name, snapshot);
            await into.Transfer.CopyAsync(name, source);
        });

    /// <summary>Flattens a clone. If that has a writer, the writer does it in the background.</summary>
    public async Task FlattenAsync(TrackedVolume volume)
    {
        if (!Observer.Get(volume).Record.ReadsFromParent)
        {
            return;
        }

        if (Random.NextBool(0.4))
        {
            await io.CloseAsync(volume, snapshot: null);
            await TryAsync("flatten", volume, "", pool => pool.Clones.FlattenAsync(volume.Name));
            return;
        }

        await io.OpenLongLivedAsync(volume);
        await io.WriteAsync(volume);
        Task flatten = TryAsync("flatten in use", volume, "", pool => pool.Clones.FlattenAsync(volume.Name));
        await UseUntilAsync(volume, flatten);
    }

    public async Task MoveAsync(TrackedVolume volume)
    {
        if (Observer.HasClones(volume))
        {
            return;
        }

        await io.CloseSnapshotsAsync(volume);
        if (Random.NextBool(0.3))
        {
            await io.OpenLongLivedAsync(volume);
        }

        long other = VolumeLossScenario.LocalPools.Single(pool => pool != volume.Key.Pool);
        Task move = TryAsync("move", volume, $"to {other}", pool =>
            pool.MoveAsync(volume.Name, family.OpenPool(other))
        );
        await UseUntilAsync(volume, move);
    }

    public async Task TrashAsync(TrackedVolume volume)
    {
        if (CanRemove(volume))
        {
            await io.CloseAllAsync(volume);
            await TryAsync("trash", volume, "", pool => pool.RemoveAsync(volume.Name));
        }
    }

    public Task UndeleteAsync(TrackedVolume volume) =>
        TryAsync("undelete", volume, "", pool => pool.Trash.RestoreAsync(VolumeReference.FromId(volume.Key.Id)));

    public bool IsInTrash(TrackedVolume volume) => Observer.Get(volume).Record.Trash is not null;

    /// <summary>Removes a volume permanently, together with its replica.</summary>
    public async Task DeleteAsync(TrackedVolume volume)
    {
        await io.CloseAllAsync(volume);
        family.Volumes.Remove(volume);
        await family.TryCommandAsync("delete", $"{volume}", volumes: [], () =>
            family.OpenPool(volume).RemoveAsync(volume.Name, TimeSpan.Zero)
        );
        if (volume.Replica is not null)
        {
            await DeleteAsync(volume.Replica);
        }
    }

    private bool CanRemove(TrackedVolume volume) => !volume.IsMirrored && !Observer.HasClones(volume);

    private long PickPool() => Random.Pick(VolumeLossScenario.LocalPools);

    /// <summary>Picks an existing snapshot, or creates one.</summary>
    private async Task<string?> PickSnapshotAsync(TrackedVolume volume)
    {
        List<string> snapshots = ListSnapshots(volume);
        if (snapshots.Count > 0 && Random.NextBool(0.8))
        {
            return Random.Pick(snapshots);
        }

        return await CreateSnapshotAsync(volume);
    }

    private async Task ResizeAsync(string kind, TrackedVolume volume, int size)
    {
        long bytes = (long)size * Blocks.Bytes;
        using IDisposable expectation = Observer.Expect(
            () => (long)Observer.Get(volume).Record.Size == bytes,
            () => volume.Content.Resize(size)
        );
        await TryAsync(kind, volume, $"to {size}", pool => pool.ResizeAsync(volume.Name, bytes, allowShrink: true));
    }

    /// <summary>Creates a volume that equals a snapshot as it is when the monitors commit that.</summary>
    /// <param name="derive">Runs the command for a snapshot, a destination pool and a new name.</param>
    private async Task DeriveAsync(string kind, TrackedVolume volume, Func<string, VolumePool, string, Task> derive)
    {
        await MakeRoomAsync(except: volume);
        string? snapshot = family.Volumes.Count < VolumesMax ? await PickSnapshotAsync(volume) : null;
        if (snapshot is null)
        {
            return;
        }

        string name = family.CreateName(kind);
        long pool = PickPool();
        ContentModel source = Observer.GetContent(volume, snapshot);
        using IDisposable expectation = ExpectVolume(pool, name, source, family.Volumes.Add);
        await family.TryCommandAsync(kind, $"{volume}@{snapshot} to {pool}/{name}", [volume.Name, name], () =>
            derive(snapshot, family.OpenPool(pool), name)
        );
    }

    private async Task MakeRoomAsync(TrackedVolume except)
    {
        List<TrackedVolume> removable = family.Volumes.FindAll(v => v != except && !IsInTrash(v) && CanRemove(v));
        if (family.Volumes.Count >= VolumesMax && removable.Count > 0)
        {
            await DeleteAsync(Random.Pick(removable));
        }
    }

    private IDisposable ExpectVolume(long pool, string name, ContentModel source, Action<TrackedVolume> onCreated) =>
        Observer.Expect(
            () => Observer.FindComplete(pool, name) is not null,
            () => onCreated(Observer.Track(Observer.FindComplete(pool, name)!, source.Copy()))
        );

    /// <summary>Uses the long-lived handles of a volume while a command runs, until one of them fails.</summary>
    private async Task UseUntilAsync(TrackedVolume volume, Task command)
    {
        while (!command.IsCompleted && io.HasLongLivedHandles(volume))
        {
            await (Random.NextBool(0.5) ? io.WriteAsync(volume) : io.ReadAsync(volume, snapshot: null));
            await family.Administrator.DelayAsync(Random.NextInRange(0, IoGapMaxUs));
        }

        await command;
    }

    private Task<bool> TryAsync(string kind, TrackedVolume volume, string details, Func<VolumePool, Task> command) =>
        family.TryCommandAsync(kind, $"{volume} {details}", [volume.Name], () => command(family.OpenPool(volume)));
}
