using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Stores the omaps, each as a range of the index. A clone shares its head's omap and gets a generation number. Before
/// a key first changes after that, its old value is copied to the omap's history under the newest generation. A clone
/// sees the first such value at or after its own generation, or else the current one. So a snapshot costs only what
/// changes. Guarded by the store's lock.
/// </summary>
internal sealed class OmapTable(IndexStore index, CatalogIdAllocator ids, RecordCache cache, GarbageQueue garbage)
{
    private readonly RecordWriter _records = new(index);

    /// <summary>The newest generation, whose history cannot be on the disk before the next checkpoint begins.</summary>
    private (ulong Generation, long Freezes) _newest;

    /// <summary>The value in the history of a key that did not exist.</summary>
    public static ReadOnlySpan<byte> Absent => [0];

    /// <summary>Returns a value of an object that does not share its omap with a newer one.</summary>
    public byte[]? GetCurrent(Onode onode, string key) =>
        onode.OmapId != 0 && index.TryGet(GetKey(onode.OmapId, key), out ReadOnlySpan<byte> value)
            ? RecordWriter.Unwrap(value)
            : null;

    public OmapSharing? FindSharing(ulong omap) =>
        index.TryGet(GetSharingKey(omap), out ReadOnlySpan<byte> value) ? OmapSharing.Decode(value) : null;

    public void Set(Onode head, string key, ReadOnlySpan<byte> value)
    {
        if (head.OmapId == 0)
        {
            cache.MarkDirty(head);
            head.OmapId = ids.Allocate();
        }

        Preserve(head, key);
        _records.PutWrapped(GetKey(head.OmapId, key), value);
    }

    public void Remove(Onode head, string key)
    {
        if (head.OmapId != 0)
        {
            Preserve(head, key);
            index.Delete(GetKey(head.OmapId, key));
        }
    }

    /// <summary>Looks up what changing a key needs.</summary>
    /// <param name="isCloned">Whether the object will be cloned first.</param>
    public void Prefetch(Onode head, string key, bool isCloned)
    {
        if (isCloned || FindUnpreserved(head, key) is not null)
        {
            index.TryGet(GetKey(head.OmapId, key), out _);
        }
    }

    /// <summary>Gives a new clone the head's current omap.</summary>
    public void Share(Onode head, Onode clone)
    {
        if (head.OmapId != 0)
        {
            (clone.OmapId, clone.OmapGeneration) = (head.OmapId, ids.Allocate());
            _newest = (clone.OmapGeneration, index.Freezes);
            List<ulong> generations = [.. FindSharing(head.OmapId)?.Generations ?? [], clone.OmapGeneration];
            Save(head.OmapId, new OmapSharing(HasHead: true, clone.OmapGeneration, generations));
        }
    }

    /// <summary>
    /// Leaves an object without an omap. Whatever no other object needs is deleted in the background.
    /// </summary>
    public void Release(Onode onode)
    {
        if (onode.OmapId is not (> 0 and var omap))
        {
            return;
        }

        OmapSharing? sharing = FindSharing(omap);
        bool isHead = sharing?.Generations.Remove(onode.OmapGeneration) != true;
        bool hasHead = !isHead && sharing!.HasHead;
        if (sharing is { Generations.Count: > 0 })
        {
            Save(omap, sharing with { HasHead = hasHead });
        }
        else if (sharing is not null)
        {
            index.Delete(GetSharingKey(omap));
        }

        if (!hasHead && sharing is not { Generations.Count: > 0 })
        {
            garbage.Add(GarbageKind.Omap, omap);
        }

        if (!isHead)
        {
            garbage.Add(GarbageKind.OmapHistory, omap);
        }

        cache.MarkDirty(onode);
        (onode.OmapId, onode.OmapGeneration) = (0, 0);
    }

    private void Preserve(Onode head, string key)
    {
        if (FindUnpreserved(head, key) is { } generation)
        {
            byte[] old = index.TryGet(GetKey(head.OmapId, key), out ReadOnlySpan<byte> value)
                ? value.ToArray()
                : Absent.ToArray();
            index.Put(GetHistoryKey(head.OmapId, key, generation), old, isNew: true);
        }
    }

    /// <returns>The generation under which the key's value must be preserved, or null if there is no need.</returns>
    private ulong? FindUnpreserved(Onode head, string key) =>
        head is { OlderSnapshot: > 0, OmapId: > 0 }
        && index.TryGet(GetSharingKey(head.OmapId), out ReadOnlySpan<byte> sharing)
        && OmapSharing.DecodeLastGeneration(sharing) is var generation
        && GetHistoryKey(head.OmapId, key, generation) is var old
        && !(_newest == (generation, index.Freezes) ? index.HasChanged(old) : index.TryGet(old, out _))
            ? generation
            : null;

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
