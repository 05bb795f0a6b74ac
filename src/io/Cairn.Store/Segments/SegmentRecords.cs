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

    /// <summary>Bounds the work of a flush. Snapshots make each write add an owner to a different segment.</summary>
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
                index.Delete(GetOwnersKey(segment, --segment.OwnerRecords));
            }
        }
    }

    public void AddOwner(int slot, ChunkId owner)
    {
        Segment segment = segments[slot];
        if (segment.NewOwners is not { } owners)
        {
            segment.NewOwners = owners = [];
            _unwritten.Enqueue(segment);
        }

        if (owners.Count == 0 || owners[^1] != owner)
        {
            owners.Add(owner);
        }

        if (owners.Count == OwnersPerRecord)
        {
            WriteOwners(segment);
        }

        FlushOwners(MaxUnwrittenSegments);
    }

    /// <summary>
    /// Adds the owners in a range of a segment's records, and any that have not been written if the range is the last.
    /// </summary>
    /// <returns>Whether there are more records.</returns>
    public bool ReadOwners(Segment segment, int first, int count, List<ChunkId> owners)
    {
        for (int i = first; i < Math.Min(first + count, segment.OwnerRecords); i++)
        {
            index.TryGet(GetOwnersKey(segment, i), out ReadOnlySpan<byte> value, isExpected: true);
            ChunkIdCodec.Decode(new ByteReader(value), owners);
        }

        bool hasMore = first + count < segment.OwnerRecords;
        owners.AddRange(hasMore ? [] : segment.NewOwners ?? []);
        return hasMore;
    }

    /// <summary>Writes all changes, at the start of a checkpoint.</summary>
    public void Flush()
    {
        FlushOwners(0);
        foreach (int group in _dirtyGroups)
        {
            ByteWriter writer = _records.BeginValue();
            for (
                int slot = group * SlotsPerUsageRecord;
                slot < Math.Min((group + 1) * SlotsPerUsageRecord, segments.All.Count);
                slot++
            )
            {
                Segment segment = segments[slot];
                writer.WriteVarInt(segment.LiveBytes);
                writer.WriteVarUInt((ulong)segment.OwnerRecords);
                segment.IsUsageDirty = false;
            }

            _records.Put(_records.Key.Begin(RecordKind.SegmentUsage).Number((ulong)group));
        }

        _dirtyGroups.Clear();
    }

    public void LoadUsage(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        for (int slot = (int)new RecordKeyReader(key).ReadNumber() * SlotsPerUsageRecord; reader.Remaining > 0; slot++)
        {
            segments.AdjustLiveBytes(slot, reader.ReadVarInt() - segments[slot].LiveBytes);
            segments[slot].OwnerRecords = reader.ReadCount(int.MaxValue);
        }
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
        if (segment.NewOwners is [_, ..] owners)
        {
            ChunkIdCodec.Encode(CollectionsMarshal.AsSpan(owners), _records.BeginValue());
            _records.Put(GetOwnersKey(segment, segment.OwnerRecords++), isNew: true);
            owners.Clear();
            MarkDirty(segment);
        }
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
