using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>Locates the object that an omap belongs to, closely enough to find its collection.</summary>
/// <param name="Keyspace">The object's keyspace, or 0 if the object is not countable.</param>
/// <param name="SortHash">The object's sort hash.</param>
internal readonly record struct OmapOwner(ulong Keyspace, uint SortHash)
{
    public bool IsCountable => Keyspace != 0;

    public static OmapOwner Of(Onode onode) =>
        new(UsageTable.IsCountable(onode.Id) ? onode.Keyspace : 0, onode.Id.SortHash);
}

/// <summary>The size of an omap's entries, together with the old values that it keeps for snapshot clones.</summary>
internal readonly record struct OmapSize(OmapOwner Owner, long Bytes);

/// <summary>
/// Stores the size of each omap, and charges it to the collection of the omap's object. Guarded by the store's lock.
/// </summary>
/// <remarks>
/// An omap that release 0.1 created has no size until an <see cref="OmapMeasurement"/> has added up its records. The
/// background count does not pass the omap's object before that, so no collection is charged for such an omap.
/// </remarks>
internal sealed class OmapSizeTable(IndexStore index, CollectionTable collections)
{
    private readonly RecordWriter _records = new(index);

    /// <summary>The measurement that is in progress, or null. It starts over after a restart.</summary>
    public OmapMeasurement? Measurement { get; private set; }

    /// <summary>Returns the bytes that a record of an omap's entry or of an old value counts for.</summary>
    public static long GetRecordBytes(ReadOnlySpan<byte> key, ReadOnlySpan<byte> record)
    {
        var fields = new RecordKeyReader(key);
        fields.ReadNumber(); // Skip the ID of the omap.
        return GetRecordBytes(fields.ReadText(), record);
    }

    /// <summary>Returns the bytes that the record of an omap key counts for. The value follows a marker byte.</summary>
    public static long GetRecordBytes(string omapKey, ReadOnlySpan<byte> record) =>
        MetadataSize.GetOmapEntryBytes(omapKey, valueBytes: record.Length - 1);

    /// <returns>Null if the omap has been released, or has not been measured yet.</returns>
    public OmapSize? Find(ulong omap)
    {
        if (!index.TryGet(GetKey(omap), out ReadOnlySpan<byte> value))
        {
            return null;
        }

        var reader = new ByteReader(value);
        ulong keyspace = reader.ReadVarUInt();
        uint sortHash = reader.ReadVarUInt32();
        long bytes = reader.ReadVarInt();
        return new OmapSize(new OmapOwner(keyspace, sortHash), bytes);
    }

    /// <summary>Records that an object has a new, empty omap.</summary>
    public void Create(Onode head) => Save(head.OmapId, new OmapSize(OmapOwner.Of(head), Bytes: 0), isNew: true);

    /// <summary>Records that a record of an object's omap has grown, or shrunk if the number is negative.</summary>
    public void OnRecordChanged(Onode head, ReadOnlySpan<byte> recordKey, long addedBytes)
    {
        OmapSize? size = Resize(head.OmapId, recordKey, addedBytes);
        if (size is not null)
        {
            UsageTable.AddMetadata(head, addedBytes);
        }
    }

    /// <summary>Records that an old value has been deleted in the background, where its object is not known.</summary>
    public void OnOldValueDeleted(ulong omap, ReadOnlySpan<byte> recordKey, long bytes)
    {
        OmapSize? size = Resize(omap, recordKey, -bytes);
        if (size is null || !size.Value.Owner.IsCountable)
        {
            return;
        }

        // There is no collection if it has been removed, and the object is waiting to be deleted.
        OmapOwner owner = size.Value.Owner;
        Collection? collection = collections.FindByKeyspace(owner.Keyspace, owner.SortHash);
        if (collection is not null)
        {
            UsageTable.AddMetadata(collection, owner.SortHash, -bytes);
        }
    }

    /// <summary>Stops counting an omap whose last user releases it. Its records are deleted later.</summary>
    public void Remove(Onode lastUser)
    {
        CancelMeasurementOf(lastUser.OmapId);
        OmapSize? size = Find(lastUser.OmapId);
        if (size is not null)
        {
            UsageTable.AddMetadata(lastUser, -size.Value.Bytes);
            index.Delete(GetKey(lastUser.OmapId));
        }
    }

    /// <summary>Charges the omap of an object that has been moved to the object's new name or collection.</summary>
    public void ChangeOwner(Onode original, Onode moved)
    {
        if (moved.OmapId == 0)
        {
            return;
        }

        CancelMeasurementOf(moved.OmapId);
        OmapSize? size = Find(moved.OmapId);

        // Several versions of an object may share the omap, which moves with the first of them.
        OmapOwner newOwner = OmapOwner.Of(moved);
        if (size is null || size.Value.Owner == newOwner)
        {
            return;
        }

        UsageTable.AddMetadata(original, -size.Value.Bytes);
        UsageTable.AddMetadata(moved, size.Value.Bytes);
        Save(moved.OmapId, size.Value with { Owner = newOwner });
    }

    /// <summary>Starts to measure an omap that has no size, unless a measurement is in progress already.</summary>
    public void StartMeasurement(Onode user) => Measurement ??= new OmapMeasurement(user.OmapId, OmapOwner.Of(user));

    /// <summary>Saves the result of the measurement if there is one and it is complete.</summary>
    public void SaveCompleteMeasurement()
    {
        if (Measurement is { IsComplete: true })
        {
            Save(Measurement.Omap, Measurement.Size, isNew: true);
            Measurement = null;
        }
    }

    /// <returns>The omap's new size, or null if nothing has changed or the omap has no size.</returns>
    private OmapSize? Resize(ulong omap, ReadOnlySpan<byte> recordKey, long addedBytes)
    {
        if (addedBytes == 0)
        {
            return null;
        }

        if (Measurement?.Omap == omap)
        {
            Measurement.OnRecordChanged(recordKey, addedBytes);
            return null;
        }

        OmapSize? size = Find(omap);
        if (size is null)
        {
            return null;
        }

        OmapSize resized = size.Value with { Bytes = size.Value.Bytes + addedBytes };
        Save(omap, resized);
        return resized;
    }

    private void CancelMeasurementOf(ulong omap)
    {
        if (Measurement?.Omap == omap)
        {
            Measurement = null;
        }
    }

    private void Save(ulong omap, OmapSize size, bool isNew = false)
    {
        ByteWriter writer = _records.BeginValue();
        writer.WriteVarUInt(size.Owner.Keyspace);
        writer.WriteVarUInt(size.Owner.SortHash);
        writer.WriteVarInt(size.Bytes);
        _records.Put(GetKey(omap), isNew);
    }

    private RecordKey GetKey(ulong omap) => _records.Key.Begin(RecordKind.OmapSize).Number(omap);
}
