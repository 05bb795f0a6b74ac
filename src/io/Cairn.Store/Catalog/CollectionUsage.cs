using System.Runtime.InteropServices;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Catalog;

/// <summary>
/// The part of a collection's counts of allocated bytes that is kept in memory. See <see cref="UsageTable"/>.
/// </summary>
internal sealed class CollectionUsage
{
    /// <summary>The number after the highest sort hash.</summary>
    public const ulong EndOfHashes = 1UL << 32;

    /// <summary>The ID under which the counts are stored in the index, or 0 if none has been stored.</summary>
    public ulong TableId { get; set; }

    /// <summary>The counts cover exactly the objects whose sort hash is below this one.</summary>
    public ulong CountedUpTo { get; set; }

    public bool IsComplete => CountedUpTo == EndOfHashes;

    /// <summary>
    /// The lowest sort hash at which an object that is not covered has changed since the current step of the count
    /// began. It is not stored.
    /// </summary>
    public ulong LowestUncountedChange { get; set; } = EndOfHashes;

    /// <inheritdoc cref="IObjectCatalog.GetMetadataBytes"/>
    public long MetadataBytes { get; set; }

    /// <summary>What must be added to the counts in the index. No value is 0.</summary>
    public Dictionary<UsageKey, long> Changes { get; } = [];

    public static CollectionUsage Decode(ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        ulong tableId = reader.ReadVarUInt();
        ulong countedUpTo = reader.ReadVarUInt();
        long metadataBytes = reader.ReadVarInt();
        CollectionUsage usage = new()
        {
            TableId = tableId,
            CountedUpTo = countedUpTo,
            MetadataBytes = metadataBytes,
        };
        while (reader.Remaining > 0)
        {
            UsageEntry change = UsageEntry.Decode(ref reader);
            usage.Changes[change.Key] = change.Bytes;
        }

        return usage;
    }

    public void Encode(ByteWriter writer)
    {
        writer.WriteVarUInt(TableId);
        writer.WriteVarUInt(CountedUpTo);
        writer.WriteVarInt(MetadataBytes);
        foreach ((UsageKey key, long bytes) in Changes)
        {
            new UsageEntry(key, bytes).Encode(writer);
        }
    }

    /// <summary>Whether the background count has passed an object, so that the counts include it.</summary>
    public bool HasCounted(ObjectId id) => id.SortHash < CountedUpTo;

    /// <summary>
    /// Adds bytes to the count of the heads or of one snapshot's clones, and to the namespace's total.
    /// </summary>
    public void Add(string nspace, ulong snapshot, long bytes)
    {
        AddChange(new UsageKey(nspace, snapshot), bytes);
        AddChange(new UsageKey(nspace, UsageKey.Total), bytes);
    }

    public void AddChange(UsageKey key, long bytes)
    {
        ref long change = ref CollectionsMarshal.GetValueRefOrAddDefault(Changes, key, out _);
        change += bytes;
        if (change == 0)
        {
            Changes.Remove(key);
        }
    }
}
