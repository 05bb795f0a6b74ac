using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// Keeps copies of a family's volumes up to date by increments: an image outside the cluster, a replica that imports
/// diffs, and a standby.
/// </summary>
internal sealed class FamilyIncrements(VolumeFamily family, FamilyIo io, FamilyCommands commands)
{
    private const string EqualsSource = "an incremental copy equals its source snapshot";

    private const int MirrorsMax = 2;

    private CatalogObserver Observer => family.Observer;

    /// <summary>Applies the changed extents of a new snapshot to an image, as a backup does.</summary>
    public async Task BackUpAsync(TrackedVolume volume)
    {
        string? snapshot = await commands.CreateSnapshotAsync(volume);
        if (snapshot is null)
        {
            return;
        }

        ContentModel source = Observer.GetContent(volume, snapshot);
        ExternalImage? previous = volume.Backup;
        long[] tags = Resize(previous, source.Size);
        string details = $"{volume}@{snapshot} since '{previous?.Snapshot}'";
        bool isRead = await family.TryCommandAsync("back up", details, [volume.Name], ApplyChangesAsync);

        // A backup is discarded if a loss has affected its snapshot.
        if (isRead && source.BeforeLosses.Count == 0)
        {
            RequireEqual(tags, source, $"the backup of {details}");
            volume.Backup = new ExternalImage(snapshot, tags);
        }

        async Task ApplyChangesAsync()
        {
            long? since = previous is null ? null : (long)Observer.GetSnapshot(volume, previous.Snapshot).Snapshot;
            await using Volume opened = await family.OpenPool(volume).Snapshots.OpenAsync(volume.Name, snapshot);
            await foreach (VolumeExtent extent in opened.MapChangesAsync(since, offset: 0, opened.Size))
            {
                int first = Blocks.Count(extent.Offset);
                int count = Blocks.Count(extent.Length);
                long[] changed = extent.IsData ? await FamilyIo.ReadTagsAsync(opened, first, count) : new long[count];
                changed.CopyTo(tags, first);
            }
        }
    }

    /// <summary>Exports the diff up to a new snapshot, and imports it into the volume's replica.</summary>
    public async Task SendDiffAsync(TrackedVolume volume)
    {
        string? snapshot = await commands.CreateSnapshotAsync(volume);
        if (snapshot is null)
        {
            return;
        }

        ContentModel source = Observer.GetContent(volume, snapshot);
        ExternalImage? previous = volume.Exported;
        using MemoryStream output = new();
        string details = $"{volume}@{snapshot} since '{previous?.Snapshot}'";
        bool isExported = await family.TryCommandAsync("export diff", details, [volume.Name], () =>
            family.OpenPool(volume).Transfer.ExportDiffAsync(volume.Name, output, previous?.Snapshot, snapshot)
        );
        if (!isExported)
        {
            return;
        }

        ImageFile diff = ImageFile.FromDiff(output.ToArray());
        long[] tags = [.. Resize(previous, diff.Size).Select((tag, block) => diff.Tags[block] ?? tag)];
        RequireEqual(tags, source, $"the diff of {details}");
        await ImportAsync(volume, diff, new ExternalImage(snapshot, tags));
    }

    public async Task SynchronizeAsync(TrackedVolume volume)
    {
        if (!volume.IsMirrored && family.Volumes.Count(static v => v.IsMirrored) == MirrorsMax)
        {
            return;
        }

        volume.IsMirrored = true;
        volume.Standby?.IsOutOfDate = true;
        string? previous = FindReceivedSnapshot(volume);
        using IDisposable expectation = Observer.Expect(
            () => (FindReceivedSnapshot(volume) ?? previous) != previous,
            () => OnSynchronized(volume)
        );
        VolumePool remote = family.OpenPool(VolumeLossScenario.RemotePool);
        bool isSynchronized = await family.TryCommandAsync("synchronize", $"{volume}", [volume.Name], () =>
            family.OpenPool(volume).Mirrors.SynchronizeAsync(volume.Name, remote, "dr")
        );
        if (isSynchronized)
        {
            await io.ReadAfreshAsync(volume.Standby!, snapshot: null);
        }
    }

    private static long[] Resize(ExternalImage? image, int size)
    {
        long[] tags = [.. image?.Tags ?? []];
        Array.Resize(ref tags, size);
        return tags;
    }

    /// <summary>
    /// Requires that an image equals a new snapshot as a whole, either as that is now or as it was before some loss.
    /// </summary>
    private static void RequireEqual(long[] tags, ContentModel snapshot, string label)
    {
        ContentModel? former = snapshot.BeforeLosses.FirstOrDefault(c => c.FindWrongBlock(first: 0, tags) is null);
        Violation? wrong = former is null ? snapshot.CompleteRead(snapshot, first: 0, tags) : null;
        if (wrong is not null)
        {
            throw new ViolationException(EqualsSource, $"{label}: {wrong.Text}");
        }
    }

    /// <param name="result">What the replica must contain afterward.</param>
    private async Task ImportAsync(TrackedVolume volume, ImageFile diff, ExternalImage result)
    {
        if (volume.Replica is null)
        {
            // The import of a full diff would create a volume with large objects, and thus with only one.
            volume.ReplicaCreatedUs = family.NowUs;
            volume.Replica = await commands.CreateAsync("replica", diff.Size);
        }

        TrackedVolume replica = volume.Replica;
        string? baseSnapshot = volume.Exported?.Snapshot;

        replica.IsOutOfDate = true;
        using IDisposable expectation = Observer.Expect(
            () => FindNewestSnapshot(replica.Key.Pool, replica.Name) == result.Snapshot,
            OnImported
        );
        string details = $"{replica}@{result.Snapshot}";
        bool isImported = await family.TryCommandAsync(
            "import diff",
            details,
            [replica.Name],
            volume.ReplicaCreatedUs,
            () => family.OpenPool(replica).Transfer.ImportDiffAsync(replica.Name, new MemoryStream(diff.Bytes))
        );
        if (!isImported)
        {
            await EndChainAsync(volume);
            return;
        }

        await io.ReadAfreshAsync(replica, snapshot: null);
        if (baseSnapshot is not null)
        {
            await commands.RemoveSnapshotAsync(replica, baseSnapshot);
        }

        void OnImported()
        {
            replica.Content.Resize(result.Tags.Length);
            replica.Content.BeginWrite(first: 0, result.Tags);
            replica.Content.CompleteWrite(replica.Content, first: 0, result.Tags);
            replica.IsOutOfDate = false;
            volume.Exported = result;
        }
    }

    /// <summary>Removes a replica, so that the next diff is a full one.</summary>
    private async Task EndChainAsync(TrackedVolume volume)
    {
        await commands.DeleteAsync(volume.Replica!);
        volume.Replica = null;
        volume.Exported = null;
    }

    private string? FindReceivedSnapshot(TrackedVolume volume) =>
        FindNewestSnapshot(VolumeLossScenario.RemotePool, volume.Name);

    /// <summary>Returns the newest snapshot that a complete import has created, which excludes those for its undo.</summary>
    private string? FindNewestSnapshot(long pool, string name)
    {
        CatalogVolume? volume = Observer.FindComplete(pool, name);
        IEnumerable<string> names = volume is null ? [] : Observer.ListSnapshots(volume).Select(static s => s.Name);
        return names.LastOrDefault(static snapshot => !snapshot.StartsWith("before-", StringComparison.Ordinal));
    }

    private void OnSynchronized(TrackedVolume volume)
    {
        // The standby's monitors do not know of a loss that follows the last check of the source's snapshot.
        ContentModel source = Observer.GetContent(volume, FindReceivedSnapshot(volume));
        ContentModel sent = source.BeforeLosses.Count > 0 ? source.BeforeLosses[0] : source;

        CatalogVolume standby = Observer.FindComplete(VolumeLossScenario.RemotePool, volume.Name)!;
        volume.Standby ??= Observer.Track(standby, new ContentModel(sent.Size));
        volume.Standby.Content.Assign(sent);
        volume.Standby.IsOutOfDate = false;
    }
}
