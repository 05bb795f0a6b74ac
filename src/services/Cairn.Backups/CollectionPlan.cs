using Cairn.Backups.Format;
using Cairn.Common;

namespace Cairn.Backups;

/// <summary>Decides what may be deleted from a chain, without I/O.</summary>
/// <remarks>
/// Nothing is deleted because something is absent. An object is garbage only if the inventory covers it, and each
/// backup has either a tombstone or a record which shows that it does not need the object.
/// </remarks>
/// <param name="Garbage">The objects that no backup needs.</param>
/// <param name="Tombstones">The backups whose tombstones are no longer needed.</param>
/// <param name="Missing">The path of an object that a backup needs, but that the target did not show, or null.</param>
internal sealed record CollectionPlan(DataFile[] Garbage, string[] Tombstones, string? Missing)
{
    /// <summary>Finds the stored objects that no backup needs, and the tombstones that are obsolete.</summary>
    /// <remarks>
    /// Each object is in the data directory of the backup that wrote it, its owner. It is garbage if that directory is
    /// not kept as a whole, and no manifest refers to it.
    /// </remarks>
    /// <param name="stored">The objects in the data directories.</param>
    /// <exception cref="BackupException">Nothing may be deleted until the user has intervened.</exception>
    public static CollectionPlan Create(
        ChainState state,
        ChainReferences references,
        IReadOnlyCollection<DataFile> stored
    )
    {
        RequireCompleteListing(state);

        HashSet<string> keptOwners = FindKeptOwners(state, references);
        bool IsGarbage(DataFile file) => !keptOwners.Contains(file.Owner) && !references.Needed.Contains(file);

        DataFile[] garbage = [.. stored.Where(IsGarbage)];
        RequireCovered(state, garbage);

        DataFile? missing = references.Needed.Except(stored).FirstOrDefault();
        string? missingPath = missing is null ? null : $"data/{state.Id}/{missing.Owner}/{missing.Name}";
        CollectionPlan plan = new(garbage, FindObsoleteTombstones(state), missingPath);
        plan.RequireHarmless(state, references);
        return plan;
    }

    /// <summary>Returns the names of the backups whose data directories must be kept entirely.</summary>
    /// <remarks>
    /// A finished backup has a manifest that lists the files it needs, and the caller keeps those. For a backup without
    /// a manifest, only the record that it wrote at its start shows what it may need.
    /// </remarks>
    /// <exception cref="BackupException">The records do not show which data one of the backups needs.</exception>
    private static HashSet<string> FindKeptOwners(ChainState state, ChainReferences references)
    {
        string[] backups = state.GetBackups();
        HashSet<string> keptOwners = [.. backups];
        foreach (string name in backups.Except(references.Manifests))
        {
            StartRecord start = GetRequiredStartRecord(state, references, name);

            // The backup may reuse its parent's files. They are kept anyway, provided that a manifest lists them.
            RequireParentManifest(state, references, name, start);

            // It may also reuse any file of the interrupted backups that it resumes.
            keptOwners.UnionWith(start.Resumes);
        }

        return keptOwners;
    }

    /// <summary>Returns the start record of a backup without a manifest, or refuses the collection.</summary>
    private static StartRecord GetRequiredStartRecord(ChainState state, ChainReferences references, string name)
    {
        if (!references.Starts.TryGetValue(name, out StartRecord? start))
        {
            throw CreateRefusal(
                ErrorCode.DataCorrupt,
                $"the records of backup {state.Id}-{name} are missing or corrupt, "
                    + "and nothing shows that it was removed",
                "Check that the target is complete, or remove that backup with 'cairn backup rm'"
            );
        }

        return start;
    }

    /// <summary>Refuses to delete anything if the inventory does not cover all of the garbage.</summary>
    private static void RequireCovered(ChainState state, DataFile[] garbage)
    {
        IEnumerable<string> owners = garbage.Select(static file => file.Owner);
        string? uncovered = owners.Except(state.Inventory.Covered).FirstOrDefault();
        if (uncovered is not null)
        {
            throw CreateRefusal(
                ErrorCode.NotFound,
                $"backups/{state.Id}/inventory does not show which backups need data/{state.Id}/{uncovered}",
                "Release 0.1 wrote that data, or the inventory is lost or outdated. "
                    + "Check that the target is complete, and run 'cairn backup adopt'"
            );
        }
    }

    private static string[] FindObsoleteTombstones(ChainState state)
    {
        // A tombstone stays until the inventory itself shows the removal.
        IEnumerable<string> recorded = state.Inventory.Covered.Except(state.Inventory.Backups);
        return [.. state.GetNames(ChainState.Tombstone).Intersect(recorded).Except(state.GetBackups())];
    }

    private static BackupException CreateRefusal(ErrorCode code, string problem, string advice) =>
        new(code, $"cannot free space: {problem}; no data was deleted. {advice}");

    /// <summary>Refuses a listing that omits a record, because it may also hide a backup that needs the data.</summary>
    private static void RequireCompleteListing(ChainState state)
    {
        if (state.Unlisted.Count > 0)
        {
            throw CreateRefusal(
                ErrorCode.IoError,
                $"the target's listing omits backups/{state.Id}/{state.Unlisted.First()}, which exists",
                "Check the target, and try again"
            );
        }
    }

    /// <summary>
    /// Refuses the collection if a backup without a manifest has a parent without one. Such a backup may need anything
    /// that its parent needs, which is then unknown.
    /// </summary>
    private static void RequireParentManifest(
        ChainState state,
        ChainReferences references,
        string name,
        StartRecord start
    )
    {
        if (start.Parent != "" && !references.Manifests.Contains(start.Parent))
        {
            throw CreateRefusal(
                state.IsUnfinished(name) ? ErrorCode.InUse : ErrorCode.DataCorrupt,
                $"backup {state.Id}-{name} may need any data, "
                    + "because neither it nor the backup that it builds on has a manifest",
                "If it is running, try again later. "
                    + "Otherwise check that the target is complete, or remove it with 'cairn backup rm'"
            );
        }
    }

    /// <summary>Checks that the plan neither damages a backup, nor makes a removed one look lost.</summary>
    private void RequireHarmless(ChainState state, ChainReferences references)
    {
        HashSet<string> backups = [.. state.GetBackups()];
        foreach (DataFile file in Garbage)
        {
            Invariant.Require(
                !backups.Contains(file.Owner) && !references.Needed.Contains(file),
                $"data/{state.Id}/{file.Owner}/{file.Name} would be deleted, although a backup needs it"
            );
        }

        string? stillNamed = Tombstones.Intersect(state.Inventory.Backups).FirstOrDefault();
        Invariant.Require(
            stillNamed is null,
            $"the tombstone of {state.Id}-{stillNamed} would be deleted while the inventory names that backup"
        );
    }
}

/// <summary>An index, a pack or a marker, in the data directory of the backup that wrote it.</summary>
internal sealed record DataFile(string Owner, string Name)
{
    public bool IsMarker => Name == ChainState.Marker;

    public static string GetIndexName(long segment) => $"{segment}.index";

    public static string GetPackName(long segment, int pack) => $"{segment}.{pack}";
}

/// <summary>What the readable records of a chain refer to.</summary>
internal sealed class ChainReferences
{
    /// <summary>The backups whose manifests have been read.</summary>
    public HashSet<string> Manifests { get; } = [];

    /// <summary>The objects in those manifests.</summary>
    public HashSet<DataFile> Needed { get; } = [];

    /// <summary>The start records of the backups that have no manifest.</summary>
    public Dictionary<string, StartRecord> Starts { get; } = [];

    public void AddManifest(string name, IEnumerable<SegmentObjects> segments)
    {
        foreach (SegmentObjects segment in segments)
        {
            Needed.Add(new DataFile(segment.Owner, DataFile.GetIndexName(segment.Number)));
            foreach (SegmentObjects.PackId pack in segment.Packs)
            {
                Needed.Add(new DataFile(pack.Owner, DataFile.GetPackName(segment.Number, pack.Number)));
            }
        }

        Manifests.Add(name);
    }
}
