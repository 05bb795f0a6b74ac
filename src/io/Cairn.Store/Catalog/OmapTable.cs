using Cairn.Objects.Transactions;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Stores the omaps, each as a range of the index. A clone shares its head's omap and gets a generation number. Before
/// a key first changes after that, its old value is copied to the omap's history under the newest generation. A clone
/// sees the first such value at or after its own generation, or else the current one. So a snapshot costs only what
/// changes. Guarded by the store's lock.
/// </summary>
internal sealed class OmapTable(
    IndexStore index,
    CatalogIdAllocator ids,
    RecordCache cache,
    GarbageQueue garbage,
    OmapSizeTable sizes
)
{
    private readonly RecordWriter _records = new(index);

    /// <summary>The generation that was allocated last, in any omap.</summary>
    private ulong _newestGeneration;

    /// <summary>The value of <see cref="IndexStore.Freezes"/> when that generation was allocated.</summary>
    private long _freezesAtNewestGeneration;

    /// <summary>The value in the history of a key that did not exist.</summary>
    public static ReadOnlySpan<byte> Absent => [0];

    /// <summary>Returns a value of an object that does not share its omap with a newer one.</summary>
    public byte[]? GetCurrent(Onode onode, string key)
    {
        if (onode.OmapId == 0)
        {
            return null;
        }

        bool isFound = index.TryGet(GetKey(onode.OmapId, key), out ReadOnlySpan<byte> value);
        return isFound ? RecordWriter.Unwrap(value) : null;
    }

    /// <summary>Returns the users of an omap, or null if no clone uses it.</summary>
    public OmapSharing? FindSharing(ulong omap) =>
        index.TryGet(GetSharingKey(omap), out ReadOnlySpan<byte> value) ? OmapSharing.Decode(value) : null;

    public void Set(Onode head, string key, ReadOnlySpan<byte> value)
    {
        if (head.OmapId == 0)
        {
            cache.MarkDirty(head);
            head.OmapId = ids.Allocate();
            sizes.Create(head);
        }

        Preserve(head, key);
        RecordKey recordKey = GetKey(head.OmapId, key);
        long addedBytes = MetadataSize.GetOmapEntryBytes(key, value.Length) - GetStoredBytes(recordKey, key);
        _records.PutWrapped(recordKey, value);
        sizes.OnRecordChanged(head, recordKey, addedBytes);
    }

    public void Remove(Onode head, string key)
    {
        if (head.OmapId != 0)
        {
            Preserve(head, key);
            RecordKey recordKey = GetKey(head.OmapId, key);
            long removedBytes = GetStoredBytes(recordKey, key);
            index.Delete(recordKey);
            sizes.OnRecordChanged(head, recordKey, -removedBytes);
        }
    }

    /// <summary>Looks up the records that are needed to change a key.</summary>
    public void Prefetch(Onode head, string key)
    {
        if (head.OmapId == 0)
        {
            return;
        }

        FindUnpreserved(head, key);
        index.TryGet(GetKey(head.OmapId, key), out _);
        sizes.Find(head.OmapId);
    }

    /// <summary>Gives a new clone the head's current omap.</summary>
    public void Share(Onode head, Onode clone)
    {
        if (head.OmapId == 0)
        {
            return;
        }

        ulong generation = ids.Allocate();
        clone.OmapId = head.OmapId;
        clone.OmapGeneration = generation;
        _newestGeneration = generation;
        _freezesAtNewestGeneration = index.Freezes;

        List<ulong> earlier = FindSharing(head.OmapId)?.Generations ?? [];
        var sharing = new OmapSharing(HasHead: true, LastGeneration: generation, Generations: [.. earlier, generation]);
        Save(head.OmapId, sharing);
    }

    /// <summary>
    /// Detaches an object's key-value map (omap) from its metadata record (onode). Whatever no other object needs is
    /// deleted in the background.
    /// </summary>
    public void Release(Onode onode)
    {
        ulong omap = onode.OmapId;
        if (omap == 0)
        {
            return;
        }

        // An omap without a sharing record has no other user.
        OmapSharing? sharing = FindSharing(omap);
        if (sharing is null)
        {
            Discard(onode);
        }
        else
        {
            // Snapshot clones share the omap, and the generation says which version of it this object sees.
            RemoveUser(onode, sharing);
        }

        cache.MarkDirty(onode);
        onode.OmapId = 0;
        onode.OmapGeneration = 0;
    }

    /// <summary>
    /// Removes one user of a shared omap (an object's key-value map), and queues what is no longer needed for deletion.
    /// The users are the live object (the head) and its snapshot clones, each known by its generation.
    /// </summary>
    private void RemoveUser(Onode user, OmapSharing sharing)
    {
        ulong omap = user.OmapId;

        // Only clones have their generation listed. If Remove finds nothing, the user being removed is the head.
        bool wasClone = sharing.Generations.Remove(user.OmapGeneration);
        bool headRemains = wasClone && sharing.HasHead;
        bool clonesRemain = sharing.Generations.Count > 0;

        // The sharing record exists only while a clone uses the omap.
        if (clonesRemain)
        {
            Save(omap, sharing with { HasHead = headRemains });
        }
        else
        {
            index.Delete(GetSharingKey(omap));
        }

        if (!headRemains && !clonesRemain)
        {
            Discard(user);
        }

        // The history keeps overwritten values for the clones. Some may have been needed only by the removed one.
        if (wasClone)
        {
            garbage.Add(GarbageKind.OmapHistory, omap);
        }
    }

    /// <summary>Queues the omap of its last user for deletion.</summary>
    private void Discard(Onode lastUser)
    {
        sizes.Remove(lastUser);
        garbage.Add(GarbageKind.Omap, lastUser.OmapId);
    }

    /// <summary>Returns the bytes that the current entry of a key counts for, or 0 if there is none.</summary>
    private long GetStoredBytes(RecordKey recordKey, string key) =>
        index.TryGet(recordKey, out ReadOnlySpan<byte> record) ? OmapSizeTable.GetRecordBytes(key, record) : 0;

    /// <summary>Copies a key's value to the history if a clone needs it. Must be called before it changes.</summary>
    private void Preserve(Onode head, string key)
    {
        ulong? generation = FindUnpreserved(head, key);
        if (generation is null)
        {
            return;
        }

        bool exists = index.TryGet(GetKey(head.OmapId, key), out ReadOnlySpan<byte> value);
        byte[] old = exists ? value.ToArray() : Absent.ToArray();
        RecordKey historyKey = GetHistoryKey(head.OmapId, key, generation.Value);
        index.Put(historyKey, old, isNew: true);
        sizes.OnRecordChanged(head, historyKey, OmapSizeTable.GetRecordBytes(key, old));
    }

    /// <returns>The generation under which the key's value must be preserved, or null if there is no need.</returns>
    private ulong? FindUnpreserved(Onode head, string key)
    {
        if (head.OlderSnapshot == 0 || head.OmapId == 0)
        {
            return null;
        }

        if (!index.TryGet(GetSharingKey(head.OmapId), out ReadOnlySpan<byte> sharing))
        {
            return null;
        }

        ulong generation = OmapSharing.DecodeLastGeneration(sharing);
        return IsPreserved(head.OmapId, key, generation) ? null : generation;
    }

    /// <summary>Whether the history has a value of the key under this generation.</summary>
    private bool IsPreserved(ulong omap, string key, ulong generation)
    {
        RecordKey historyKey = GetHistoryKey(omap, key, generation);

        // The history of a generation cannot be on the disk before the next checkpoint begins, so until then it is
        // enough to search the recent changes.
        if (generation == _newestGeneration && index.Freezes == _freezesAtNewestGeneration)
        {
            return index.HasChanged(historyKey);
        }

        return index.TryGet(historyKey, out _);
    }

    private void Save(ulong omap, OmapSharing sharing)
    {
        sharing.Encode(_records.BeginValue());
        _records.Put(GetSharingKey(omap));
    }

    private RecordKey GetKey(ulong omap, string key) => _records.Key.Begin(RecordKind.Omap).Number(omap).Text(key);

    private RecordKey GetHistoryKey(ulong omap, string key, ulong generation) =>
        _records.Key.Begin(RecordKind.OmapHistory).Number(omap).Text(key).Number(generation);

    private RecordKey GetSharingKey(ulong omap) => _records.Key.Begin(RecordKind.OmapSharing).Number(omap);
}
