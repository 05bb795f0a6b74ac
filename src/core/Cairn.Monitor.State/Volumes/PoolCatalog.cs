using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// The volumes of one pool, including its trash. Its indexes make the cost of a command independent of the volume
/// count.
/// </summary>
public sealed record PoolCatalog
{
    private const int MaxJournalEntries = 4096;

    public static PoolCatalog Empty { get; } = new();

    /// <summary>
    /// Whether the volume directory has been loaded. Until then, the pool's volumes cannot be opened or changed.
    /// </summary>
    public bool IsLoaded { get; init; }

    /// <summary>
    /// Whether the volume directory that is being loaded was not reserved, so that clients may have written it.
    /// </summary>
    public bool IsUntrusted { get; init; }

    /// <summary>
    /// The cluster time at which the grace period after a monitor recovery ends. Until clients have registered their
    /// handles again, a volume may be open although the catalog does not show it.
    /// </summary>
    public long GraceEndsMs { get; init; }

    /// <summary>Increases with every change that the volume directory stores.</summary>
    public ulong Version { get; init; }

    /// <summary>The encoded size of all volume and snapshot records.</summary>
    public long Bytes { get; private init; }

    public ImmutableSortedDictionary<string, CatalogVolume> Volumes { get; private init; } =
        ImmutableSortedDictionary.Create<string, CatalogVolume>(StringComparer.Ordinal);

    /// <summary>The IDs of the volumes that are not in the trash, by name.</summary>
    public ImmutableSortedDictionary<string, string> Names { get; private init; } =
        ImmutableSortedDictionary.Create<string, string>(StringComparer.Ordinal);

    /// <summary>The volumes in the trash, in the order in which they will be purged.</summary>
    public ImmutableSortedSet<CatalogTrashEntry> Trash { get; private init; } = [];

    /// <summary>
    /// The IDs of the volumes that have an unfinished job or a corrupt record, and are not in the trash.
    /// </summary>
    public ImmutableSortedSet<string> Unsettled { get; private init; } =
        ImmutableSortedSet.Create<string>(StringComparer.Ordinal);

    /// <summary>The IDs of the copies that another cluster synchronizes, and that are not in the trash.</summary>
    public ImmutableSortedSet<string> RemoteCopies { get; private init; } =
        ImmutableSortedSet.Create<string>(StringComparer.Ordinal);

    /// <summary>The orphans of the whole cluster. Every pool saves them, because their own may be gone.</summary>
    private OrphanedAttachments Orphans { get; init; } = OrphanedAttachments.Empty;

    /// <summary>The latest changes, oldest first. The journal is not included in Raft snapshots.</summary>
    private ImmutableList<JournalEntry> Journal { get; init; } = [];

    /// <summary>
    /// Returns the entries to write to a volume directory that matches an earlier state. A null value is a removal.
    /// </summary>
    /// <returns>Null if the journal does not reach back that far.</returns>
    public IReadOnlyDictionary<string, byte[]?>? GetDirectoryChanges(PoolCatalog saved)
    {
        ulong oldestKnownVersion = Journal.IsEmpty ? Version : Journal[0].VersionBefore;
        if (saved.Version > Version || saved.Version < oldestKnownVersion)
        {
            return null;
        }

        int firstUnsaved = Journal.FindLastIndex(change => change.VersionBefore < saved.Version) + 1;
        ImmutableList<JournalEntry> unsaved = Journal.GetRange(firstUnsaved, Journal.Count - firstUnsaved);
        string[] ids = [.. unsaved.Select(static change => change.VolumeId).Distinct()];
        return FindChangedEntries(saved.Encode(ids), Encode(ids));
    }

    /// <summary>
    /// Returns the entries to write to a volume directory with the given content. A null value is a removal.
    /// </summary>
    public IReadOnlyDictionary<string, byte[]?> GetDirectoryChanges(IEnumerable<KeyValuePair<string, byte[]>> stored)
    {
        IEnumerable<string> ids = Volumes.Keys.Append(SavedGuests.OrphansId);
        return FindChangedEntries(stored.Where(static e => e.Key != VolumeDirectory.VersionKey), Encode(ids));
    }

    /// <summary>
    /// Returns the catalog with a volume added, replaced or removed, and with its version, journal and indexes updated.
    /// </summary>
    /// <param name="volume">The volume, or null to remove it.</param>
    internal PoolCatalog With(string id, CatalogVolume? volume)
    {
        CatalogVolume? old = Volumes.GetValueOrDefault(id);
        PoolCatalog next = this with { Volumes = volume is null ? Volumes.Remove(id) : Volumes.SetItem(id, volume) };

        // The volume directory has only records, snapshots and NBD clients, so other changes need no new version. The
        // guests of a catalog that is not loaded must not make it look newer than the directory.
        bool hasSameRecords =
            ReferenceEquals(old?.Record, volume?.Record) && ReferenceEquals(old?.Snapshots, volume?.Snapshots);
        if (hasSameRecords)
        {
            bool mustSaveGuests = IsLoaded && !HaveSameSavedGuests(old?.Attachments ?? [], volume?.Attachments ?? []);
            return mustSaveGuests ? next.WithJournalEntry(id) : next;
        }

        return next.WithJournalEntry(id) with
        {
            Bytes = Bytes + (volume?.Bytes ?? 0) - (old?.Bytes ?? 0),
            Names = UpdateNames(id, old?.Record, volume?.Record),
            Trash = UpdateTrash(id, old?.Record, volume?.Record),
            Unsettled = IsUnsettled(volume?.Record) ? Unsettled.Add(id) : Unsettled.Remove(id),
            RemoteCopies = IsLiveRemoteCopy(volume?.Record) ? RemoteCopies.Add(id) : RemoteCopies.Remove(id),
        };
    }

    /// <summary>Sets the version after volumes have been loaded, which the journal does not describe.</summary>
    internal PoolCatalog WithVersion(ulong version) => this with { Version = version, Journal = [] };

    internal PoolCatalog WithOrphans(OrphanedAttachments orphans)
    {
        if (ReferenceEquals(Orphans, orphans))
        {
            return this;
        }

        PoolCatalog next = this with { Orphans = orphans };
        bool mustSave = IsLoaded && !HaveSameSavedGuests(Orphans.All, orphans.All);
        return mustSave ? next.WithJournalEntry(SavedGuests.OrphansId) : next;
    }

    /// <summary>Increases the version. A full journal drops its oldest entry.</summary>
    private PoolCatalog WithJournalEntry(string id)
    {
        ImmutableList<JournalEntry> journal = Journal.Count < MaxJournalEntries ? Journal : Journal.RemoveAt(0);
        return this with { Version = Version + 1, Journal = journal.Add(new JournalEntry(Version, id)) };
    }

    private static bool HaveSameSavedGuests(ImmutableArray<Attachment> before, ImmutableArray<Attachment> after)
    {
        int unchanged = before.AsSpan().CommonPrefixLength(after.AsSpan(), ReferenceEqualityComparer.Instance);
        return SavedGuests.From(before.Skip(unchanged)).SequenceEqual(SavedGuests.From(after.Skip(unchanged)));
    }

    private static bool IsLiveRemoteCopy(VolumeRecord? record) => record is { IsRemoteCopy: true, Trash: null };

    private static bool IsUnsettled(VolumeRecord? record)
    {
        if (record is null || record.Trash is not null)
        {
            return false;
        }

        return record.Job is not null || record.Damage.Length > 0;
    }

    /// <summary>Returns the entries that are new or changed, and a null value for each that was removed.</summary>
    private static SortedDictionary<string, byte[]?> FindChangedEntries(
        IEnumerable<KeyValuePair<string, byte[]>> before,
        IEnumerable<KeyValuePair<string, byte[]>> after
    )
    {
        Dictionary<string, byte[]> unmatched = new(before);
        SortedDictionary<string, byte[]?> changes = new(StringComparer.Ordinal);
        foreach ((string key, byte[] value) in after)
        {
            bool existed = unmatched.Remove(key, out byte[]? old);
            if (!existed || !old.AsSpan().SequenceEqual(value))
            {
                changes[key] = value;
            }
        }

        // The earlier entries that no new entry has matched were removed.
        foreach (string key in unmatched.Keys)
        {
            changes[key] = null;
        }

        return changes;
    }

    private ImmutableSortedDictionary<string, string> UpdateNames(string id, VolumeRecord? before, VolumeRecord? after)
    {
        ImmutableSortedDictionary<string, string> names = Names;
        if (before is { Trash: null })
        {
            names = names.Remove(before.Name);
        }

        if (after is { Trash: null })
        {
            Invariant.Require(
                !names.ContainsKey(after.Name),
                $"volume {id} must not take the name '{after.Name}' from another volume"
            );
            names = names.Add(after.Name, id);
        }

        return names;
    }

    private ImmutableSortedSet<CatalogTrashEntry> UpdateTrash(string id, VolumeRecord? before, VolumeRecord? after)
    {
        ImmutableSortedSet<CatalogTrashEntry> trash = Trash;
        if (before?.Trash is not null)
        {
            trash = trash.Remove(new CatalogTrashEntry(before.Trash.PurgeAtMs, id));
        }

        if (after?.Trash is not null)
        {
            trash = trash.Add(new CatalogTrashEntry(after.Trash.PurgeAtMs, id));
        }

        return trash;
    }

    /// <summary>Returns the entries of the volume directory for those of these volumes that exist.</summary>
    private IEnumerable<KeyValuePair<string, byte[]>> Encode(IEnumerable<string> ids) => ids.SelectMany(EncodeVolume);

    private IEnumerable<KeyValuePair<string, byte[]>> EncodeVolume(string id)
    {
        if (id == SavedGuests.OrphansId)
        {
            return SavedGuests.Encode(id, Orphans.All);
        }

        CatalogVolume? volume = Volumes.GetValueOrDefault(id);
        if (volume is null)
        {
            return [];
        }

        var records = VolumeDirectory.Encode(volume.Record, volume.Snapshots.Values);
        return records.Concat(SavedGuests.Encode(id, volume.Attachments));
    }

    private readonly record struct JournalEntry(ulong VersionBefore, string VolumeId);
}
