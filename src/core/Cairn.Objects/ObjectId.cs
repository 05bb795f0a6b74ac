using System.Numerics;
using Cairn.Maps;

namespace Cairn.Objects;

/// <summary>
/// Identifies an object by pool, namespace, name and snapshot. The sort order is the same as in Ceph: by bit-reversed
/// hash, so that splitting a PG yields two contiguous ranges, then by namespace, name and snapshot.
/// </summary>
public sealed class ObjectId : IEquatable<ObjectId>, IComparable<ObjectId>
{
    /// <summary>The snapshot id of the head, the current version of an object.</summary>
    public const ulong Head = ulong.MaxValue;

    /// <summary>The snapshot id of a <see cref="PendingId"/>. Real ones count up from 1.</summary>
    private const ulong Pending = Head - 1;

    /// <summary>
    /// What the namespace of a <see cref="TempId"/> starts with. It is longer than any namespace that a client can
    /// name, so the two never collide.
    /// </summary>
    private static readonly string TempPrefix = "temp".PadRight(ObjectLimits.MaxNamespaceBytes + 1, '.');

    public ObjectId(long pool, string nspace, string name, ulong snapshot = Head)
        : this(pool, nspace, name, snapshot, ObjectHash.Compute(nspace, name)) { }

    /// <summary>
    /// Creates an id from a precomputed hash, for decoders. The hash must match the namespace and name.
    /// </summary>
    public ObjectId(long pool, string nspace, string name, ulong snapshot, uint hash)
    {
        Pool = pool;
        Namespace = nspace;
        Name = name;
        Snapshot = snapshot;
        Hash = hash;
    }

    /// <summary>
    /// Returns a cursor that sorts before all objects with this hash. It does not identify an object.
    /// </summary>
    public static ObjectId CreateCursorBefore(long pool, uint hash) => new(pool, "", "", 0, hash);

    public long Pool { get; }

    public string Namespace { get; }

    public string Name { get; }

    public ulong Snapshot { get; }

    /// <summary>
    /// The id of the object's head. A PG treats the head and its clones as one unit: they share log entries, versions,
    /// an operation queue and a missing item, and are backfilled and scrubbed together. They have the same hash and
    /// sort next to each other, with the head last.
    /// </summary>
    public ObjectId HeadId => AtSnapshot(Head);

    /// <summary>
    /// The hidden object that holds the data of this object's pending write on a shard. It is not a clone.
    /// </summary>
    public ObjectId PendingId => AtSnapshot(Pending);

    /// <summary>Whether this is a <see cref="PendingId"/>.</summary>
    public bool IsPending => Snapshot == Pending;

    /// <summary>
    /// The hidden object in which recovery assembles a new copy of this one, with its clones. Its hash is unrelated to
    /// this object's, so it must be renamed or removed before the PG is split.
    /// </summary>
    public ObjectId TempId => new(Pool, TempPrefix + Namespace, Name);

    /// <summary>Whether this is a <see cref="TempId"/> or one of its clones. Listings omit them.</summary>
    public bool IsTemp => Namespace.StartsWith(TempPrefix, StringComparison.Ordinal);

    /// <summary>Returns the id of the same object at a snapshot, or of its head.</summary>
    public ObjectId AtSnapshot(ulong snapshot) =>
        Snapshot == snapshot ? this : new ObjectId(Pool, Namespace, Name, snapshot, Hash);

    /// <summary>The rjenkins hash of the namespace and name, which determines the object's PG.</summary>
    public uint Hash { get; }

    public uint SortHash => GetSortHash(Hash);

    public bool Equals(ObjectId? other) =>
        other is not null
        && Hash == other.Hash
        && Pool == other.Pool
        && Snapshot == other.Snapshot
        && Name == other.Name
        && Namespace == other.Namespace;

    public override bool Equals(object? obj) => Equals(obj as ObjectId);

    /// <summary>
    /// Returns the placement hash. It is the same in every process, so no order depends on a random seed.
    /// </summary>
    public override int GetHashCode() => (int)Hash;

    /// <summary>Orders by pool, bit-reversed hash, namespace, name and snapshot. Null sorts first.</summary>
    public int CompareTo(ObjectId? other)
    {
        if (other is null)
        {
            return 1;
        }

        if (Pool != other.Pool)
        {
            return Pool.CompareTo(other.Pool);
        }

        // SortHash is Hash with its bits reversed, so it needs to be computed only if the hashes differ.
        if (Hash != other.Hash)
        {
            return SortHash.CompareTo(other.SortHash);
        }

        int byNamespace = Utf8Order.Instance.Compare(Namespace, other.Namespace);
        if (byNamespace != 0)
        {
            return byNamespace;
        }

        int byName = Utf8Order.Instance.Compare(Name, other.Name);
        if (byName != 0)
        {
            return byName;
        }

        return Snapshot.CompareTo(other.Snapshot);
    }

    public override string ToString()
    {
        string namespacePrefix = Namespace.Length == 0 ? "" : Namespace + "/";
        string snapshotSuffix = Snapshot == Head ? "" : $"@{Snapshot:x}";
        return $"{Pool}:{namespacePrefix}{Name}{snapshotSuffix}";
    }

    /// <summary>Returns the sort key for a hash: the hash with its bits reversed.</summary>
    public static uint GetSortHash(uint hash) => ReverseBits(hash);

    /// <summary>Swaps adjacent bits, then pairs of bits, nibbles, bytes and finally the two halves.</summary>
    private static uint ReverseBits(uint value)
    {
        value = ((value >> 1) & 0x55555555) | ((value & 0x55555555) << 1);
        value = ((value >> 2) & 0x33333333) | ((value & 0x33333333) << 2);
        value = ((value >> 4) & 0x0f0f0f0f) | ((value & 0x0f0f0f0f) << 4);
        value = ((value >> 8) & 0x00ff00ff) | ((value & 0x00ff00ff) << 8);
        return BitOperations.RotateLeft(value, 16);
    }
}
