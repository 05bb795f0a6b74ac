using Cairn.Maps;

namespace Cairn.Objects.Transactions;

/// <summary>One change in a <see cref="StoreTransaction"/>.</summary>
public abstract record StoreOp;

/// <summary>Creates the PG's empty collection. Has no effect if it already exists.</summary>
public sealed record CreateCollection : StoreOp;

/// <summary>Removes the PG's collection, including any remaining objects, metadata and log entries.</summary>
public sealed record RemoveCollection : StoreOp;

/// <summary>
/// Moves every object whose <c>stable_mod(hash, PgNum)</c> equals the child's seed to <paramref name="Child"/>,
/// creating it if necessary. Metadata stays with the parent.
/// </summary>
public sealed record SplitCollection(PgId Child, uint PgNum) : StoreOp;

public abstract record PerObjectStoreOp(ObjectId Object) : StoreOp;

/// <summary>Creates an empty object if it does not exist.</summary>
public sealed record TouchObject(ObjectId Object) : PerObjectStoreOp(Object);

/// <summary>Writes data, creating the object and growing it as needed; a gap reads as zeroes.</summary>
public sealed record WriteData(ObjectId Object, ulong Offset, ReadOnlyMemory<byte> Data) : PerObjectStoreOp(Object);

/// <summary>
/// Like <see cref="WriteData"/>, with the data that <paramref name="Source"/> has in the same range, which is not
/// copied. The source must be the object's <see cref="ObjectId.PendingId"/>, and is left with a hole.
/// </summary>
public sealed record MoveData(ObjectId Object, ObjectId Source, ulong Offset, ulong Length) : PerObjectStoreOp(Object);

/// <summary>Zeroes a range and frees its space; grows the object if the range ends past its end.</summary>
public sealed record ZeroData(ObjectId Object, ulong Offset, ulong Length) : PerObjectStoreOp(Object);

/// <summary>
/// Records that the data of a range could not be rebuilt. Reading any part of the range then fails like reading corrupt
/// data, until that part is overwritten, zeroed or truncated. Grows the object if the range ends past its end.
/// </summary>
public sealed record MarkDataLost(ObjectId Object, ulong Offset, ulong Length) : PerObjectStoreOp(Object);

/// <summary>Sets the size. Creates the object if it does not exist.</summary>
public sealed record TruncateData(ObjectId Object, ulong Size) : PerObjectStoreOp(Object);

/// <summary>Removes the object with its xattrs and omap. Has no effect if it does not exist.</summary>
public sealed record RemoveObject(ObjectId Object) : PerObjectStoreOp(Object);

/// <summary>
/// Replaces <paramref name="Target"/> with a copy of <c>Object</c>, using copy-on-write if the store supports it.
/// </summary>
public sealed record CloneObject(ObjectId Object, ObjectId Target) : PerObjectStoreOp(Object);

/// <summary>
/// Replaces <paramref name="Target"/> and its clones with <c>Object</c> and its clones, without copying data.
/// <c>Object</c> must be the target's <see cref="ObjectId.TempId"/>. If there is no such copy, nothing changes.
/// </summary>
public sealed record RenameObject(ObjectId Object, ObjectId Target) : PerObjectStoreOp(Object);

/// <summary>Sets <see cref="ObjectStat.Since"/> and <see cref="ObjectStat.IsWhiteout"/> of the object's head.</summary>
public sealed record SetSnapshotInfo(ObjectId Object, ulong Since, bool IsWhiteout) : PerObjectStoreOp(Object);

/// <summary>Sets the version and modification time. Creates the object if it does not exist.</summary>
public sealed record SetVersion(ObjectId Object, Eversion Version, long ModifiedUnixMs) : PerObjectStoreOp(Object);

public sealed record SetXattr(ObjectId Object, string Name, ReadOnlyMemory<byte> Value) : PerObjectStoreOp(Object);

public sealed record RemoveXattr(ObjectId Object, string Name) : PerObjectStoreOp(Object);

public sealed record ClearXattrs(ObjectId Object) : PerObjectStoreOp(Object);

public sealed record SetOmap(ObjectId Object, string Key, ReadOnlyMemory<byte> Value) : PerObjectStoreOp(Object);

public sealed record RemoveOmap(ObjectId Object, string Key) : PerObjectStoreOp(Object);

public sealed record ClearOmap(ObjectId Object) : PerObjectStoreOp(Object);

/// <summary>
/// Sets an entry of the PG's metadata (info, past intervals, missing set). Keys are ASCII and sorted in ordinal order.
/// </summary>
public sealed record SetMeta(string Key, ReadOnlyMemory<byte> Value) : StoreOp;

public sealed record RemoveMeta(string Key) : StoreOp;

/// <summary>
/// Removes metadata keys from <paramref name="From"/> (inclusive) to <paramref name="To"/> (exclusive).
/// </summary>
public sealed record RemoveMetaRange(string From, string To) : StoreOp;

/// <summary>Sets one entry of the PG's log, which is sorted by version. Most entries are appended at the end.</summary>
public sealed record SetLog(Eversion Version, ReadOnlyMemory<byte> Value) : StoreOp;

/// <summary>Removes one log entry. Has no effect if it does not exist.</summary>
public sealed record RemoveLog(Eversion Version) : StoreOp;

/// <summary>Removes the log's entries up to and including <paramref name="Through"/>.</summary>
public sealed record TrimLog(Eversion Through) : StoreOp;

public sealed record ClearLog : StoreOp;
