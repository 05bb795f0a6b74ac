using System.Runtime.InteropServices;
using Cairn.Objects.Binary;
using Cairn.Store.Catalog;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Segments;

/// <summary>
/// Keeps the live bytes of each segment in the index, so that startup need not count them, and its owners, so that the
/// cleaner need not search for them. The owners are all chunks that have had data in the segment since it was last
/// empty. That list is only appended to, so an overwrite does not have to read it. Guarded by the store's lock.
/// </summary>
internal sealed class SegmentRecords(IndexStore index, SegmentTable segments)
{
    private const int SlotsPerUsageRecord = 256;
    private const int OwnersPerRecord = 512;

    /// <summary>
    /// The number of segments that may have unwritten owners, which bounds the work of a flush. Snapshots make each
    /// write add an owner to a different segment.
    /// </summary>
    private const int MaxUnwrittenSegments = 512;

    private readonly RecordWriter _records = new(index);
    private readonly HashSet<int> _dirtyGroups = [];

    /// <summary>
    /// The segments that have had <see cref="Segment.NewOwners"/> since the last flush, oldest first.
    /// </summary>
    private readonly Queue<Segment> _unwritten = [];

    /// <summary>Must be called after the live bytes of a segment have changed.</summary>
    public void OnUsageChanged(Segment segment)
    {
        MarkDirty(segment);
        if (segment.LiveBytes == 0)
        {
            segment.NewOwners?.Clear();
            while (segment.OwnerRecords > 0)
            {
                segment.OwnerRecords--;
                index.Delete(GetOwnersKey(segment, segment.OwnerRecords));
            }
        }
    }

    /// <summary>
    /// Records that a chunk of an object (the owner) has data in the segment, or data file, with the given slot number.
    /// The owners are buffered, and written in batches.
    /// </summary>
    public void AddOwner(int slot, ChunkId owner)
    {
        Segment segment = segments[slot];

        // A segment has a buffer exactly while it is in the queue of those that must be flushed.
        if (segment.NewOwners is null)
        {
            segment.NewOwners = [];
            _unwritten.Enqueue(segment);
        }

        List<ChunkId> owners = segment.NewOwners;
        bool repeatsLastOwner = owners.Count > 0 && owners[^1] == owner;
        if (!repeatsLastOwner)
        {
            owners.Add(owner);
        }

        if (owners.Count == OwnersPerRecord)
        {
            // This empties the buffer, but the segment keeps it and stays in the queue.
            WriteOwners(segment);
        }

        // If too many segments have a buffer, the oldest ones write it, drop it, and leave the queue.
        FlushOwners(keptSegments: MaxUnwrittenSegments);
    }

    /// <summary>
    /// Adds the owners in a range of a segment's records, and any that have not been written if the range is the last.
    /// </summary>
    /// <returns>Whether there are more records.</returns>
    public bool ReadOwners(Segment segment, int first, int count, List<ChunkId> owners)
    {
        int end = Math.Min(first + count, segment.OwnerRecords);
        for (int i = first; i < end; i++)
        {
            index.TryGet(GetOwnersKey(segment, i), out ReadOnlySpan<byte> value, isExpected: true);
            ChunkIdCodec.Decode(new ByteReader(value), owners);
        }

        bool hasMore = first + count < segment.OwnerRecords;
        if (!hasMore && segment.NewOwners is not null)
        {
            owners.AddRange(segment.NewOwners);
        }

        return hasMore;
    }

    /// <summary>Writes all changes, at the start of a checkpoint.</summary>
    public void Flush()
    {
        FlushOwners(keptSegments: 0);
        foreach (int group in _dirtyGroups)
        {
            WriteUsage(group);
        }

        _dirtyGroups.Clear();
    }

    /// <summary>Restores the live bytes and the number of owner records of a group of slots, at startup.</summary>
    public void LoadUsage(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        int group = (int)new RecordKeyReader(key).ReadNumber();
        int slot = group * SlotsPerUsageRecord;
        var reader = new ByteReader(value);
        while (reader.Remaining > 0)
        {
            long liveBytes = reader.ReadVarInt();
            Segment segment = segments[slot];
            segments.AdjustLiveBytes(slot, liveBytes - segment.LiveBytes);
            segment.OwnerRecords = reader.ReadCount(int.MaxValue);
            slot++;
        }
    }

    /// <summary>Writes the usage record of a group of consecutive slots.</summary>
    private void WriteUsage(int group)
    {
        int firstSlot = group * SlotsPerUsageRecord;
        int endSlot = Math.Min(firstSlot + SlotsPerUsageRecord, segments.All.Count);
        ByteWriter writer = _records.BeginValue();
        for (int slot = firstSlot; slot < endSlot; slot++)
        {
            Segment segment = segments[slot];
            writer.WriteVarInt(segment.LiveBytes);
            writer.WriteVarUInt((ulong)segment.OwnerRecords);
            segment.IsUsageDirty = false;
        }

        RecordKey key = _records.Key.Begin(RecordKind.SegmentUsage).Number((ulong)group);
        _records.Put(key);
    }

    /// <summary>Writes the new owners of all but this many segments.</summary>
    private void FlushOwners(int keptSegments)
    {
        while (_unwritten.Count > keptSegments)
        {
            Segment segment = _unwritten.Dequeue();
            WriteOwners(segment);
            segment.NewOwners = null;
        }
    }

    private void WriteOwners(Segment segment)
    {
        List<ChunkId>? owners = segment.NewOwners;
        if (owners is null || owners.Count == 0)
        {
            return;
        }

        ByteWriter writer = _records.BeginValue();
        ChunkIdCodec.Encode(CollectionsMarshal.AsSpan(owners), writer);
        int ordinal = segment.OwnerRecords;
        segment.OwnerRecords++;
        _records.Put(GetOwnersKey(segment, ordinal), isNew: true);

        owners.Clear();
        MarkDirty(segment);
    }

    private void MarkDirty(Segment segment)
    {
        if (!segment.IsUsageDirty)
        {
            segment.IsUsageDirty = true;
            _dirtyGroups.Add(segment.Slot / SlotsPerUsageRecord);
        }
    }

    private RecordKey GetOwnersKey(Segment segment, int ordinal) =>
        _records.Key.Begin(RecordKind.SegmentOwners).Number((ulong)segment.Slot).Number((ulong)ordinal);
}
