using Cairn.Objects.Binary;

namespace Cairn.Objects.Transactions;

/// <summary>Identifies a count of the bytes that a PG has allocated in a namespace.</summary>
/// <param name="Namespace">The namespace.</param>
/// <param name="Snapshot">
/// The snapshot ID of the clones that own the bytes, <see cref="ObjectId.Head"/>, or <see cref="Total"/>. Each byte is
/// owned by the newest version of its object that contains it.
/// </param>
public readonly record struct UsageKey(string Namespace, ulong Snapshot)
{
    /// <summary>Stands for all clones and heads together. Real snapshot IDs count up from 1.</summary>
    public const ulong Total = 0;
}

/// <summary>A count of allocated bytes.</summary>
public readonly record struct UsageEntry(UsageKey Key, long Bytes)
{
    public static UsageEntry Decode(ref ByteReader reader)
    {
        string nspace = reader.ReadOmapKey();
        ulong snapshot = reader.ReadVarUInt();
        long bytes = reader.ReadVarInt();
        return new UsageEntry(new UsageKey(nspace, snapshot), bytes);
    }

    public void Encode(ByteWriter writer)
    {
        writer.WriteOmapKey(Key.Namespace);
        writer.WriteVarUInt(Key.Snapshot);
        writer.WriteVarInt(Bytes);
    }
}

/// <summary>Selects counts of allocated bytes. They are listed by namespace, and then by snapshot.</summary>
/// <param name="Namespace">The namespace, or the start of several.</param>
/// <param name="IsPrefix">
/// If set, the query selects the total of each namespace that starts with <paramref name="Namespace"/>. Otherwise it
/// selects the counts of the clones and of the heads in that one namespace.
/// </param>
public sealed record UsageQuery(string Namespace, bool IsPrefix)
{
    /// <summary>The last key of the previous page, or null.</summary>
    public UsageKey? After { get; init; }

    public bool Covers(string nspace) =>
        IsPrefix ? nspace.StartsWith(Namespace, StringComparison.Ordinal) : nspace == Namespace;
}
