using System.Runtime.CompilerServices;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// A compound operation on one object. Its steps are applied in order and atomically. Pass it to
/// <see cref="PoolContext.OperateAsync"/>, and do not modify its buffers until that call completes.
/// </summary>
public sealed class ObjectOperation
{
    private readonly List<ObjectOp> _steps = [];

    internal IReadOnlyList<ObjectOp> Steps => _steps;

    /// <summary>Creates the object.</summary>
    /// <param name="exclusive">Whether to fail if the object already exists.</param>
    /// <returns>This operation, so that calls can be chained.</returns>
    public ObjectOperation Create(bool exclusive) => Add(new CreateOp(exclusive));

    /// <summary>Writes at an offset, creating and growing the object as needed. Any gap reads as zeros.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Write(long offset, ReadOnlyMemory<byte> data) =>
        Add(new WriteOp(RequireNonNegative(offset), data));

    /// <summary>
    /// Fills a range with copies of a pattern, which is sent only once. One operation can fill 16 MiB.
    /// </summary>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="length">The number of bytes to fill: a multiple of the pattern's length.</param>
    /// <param name="pattern">The bytes to repeat.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation WriteSame(long offset, long length, ReadOnlyMemory<byte> pattern) =>
        Add(new WriteSameOp(RequireNonNegative(offset), RequireNonNegative(length), pattern));

    /// <summary>Replaces all of the object's data. Its xattrs and omap are kept.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation WriteFull(ReadOnlyMemory<byte> data) => Add(new WriteFullOp(data));

    /// <summary>Appends data at the end of the object.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Append(ReadOnlyMemory<byte> data) => Add(new AppendOp(data));

    /// <summary>Sets the object's size. This does not create a missing object.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Truncate(long size) => Add(new TruncateOp(RequireNonNegative(size)));

    /// <summary>Zeroes a range. The object does not grow.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Zero(long offset, long length) =>
        Add(new ZeroOp(RequireNonNegative(offset), RequireNonNegative(length)));

    /// <summary>Removes the object, which must exist.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Remove() => Add(new RemoveOp());

    /// <summary>Sets an xattr.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation SetXattr(string name, ReadOnlyMemory<byte> value) =>
        Add(new SetXattrOp(RequireNotNull(name), value));

    /// <summary>Removes an xattr if it exists.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation RemoveXattr(string name) => Add(new RemoveXattrOp(RequireNotNull(name)));

    /// <summary>Sets omap entries. Other entries are unchanged.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation SetOmap(IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries) =>
        Add(new OmapSetOp([.. RequireNotNull(entries)]));

    /// <summary>Rolls the object back to a snapshot. If it did not exist then, it is removed.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Restore(long snapshot) => Add(new RollbackOp(RequireNonNegative(snapshot)));

    /// <summary>Removes omap entries. Missing keys are ignored.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation RemoveOmapKeys(IEnumerable<string> keys) =>
        Add(new OmapRemoveKeysOp([.. RequireNotNull(keys)]));

    /// <summary>
    /// Removes the omap keys in a range. More than 1,024 entries or 8 MiB fail with <see cref="CairnStatus.TooLarge"/>.
    /// </summary>
    /// <param name="from">The first key.</param>
    /// <param name="to">The first key after the range, or null if it has no end.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation RemoveOmapRange(string from, string? to) =>
        Add(new OmapRemoveRangeOp(RequireNotNull(from), to));

    /// <summary>
    /// Adds to a signed 64-bit little-endian value, and returns the sum in that format. A missing key counts as 0.
    /// </summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AddOmap(string key, long delta) => Add(new OmapAddOp(RequireNotNull(key), delta));

    /// <summary>Removes all omap entries.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation ClearOmap() => Add(new OmapClearOp());

    /// <summary>Reads data. A read past the end returns fewer bytes, or none.</summary>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="length">The number of bytes to read, or null to read to the end.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Read(long offset = 0, long? length = null) => Add(CreateReadStep(offset, length));

    /// <summary>Computes checksums on the OSD, and returns them in little-endian order, one for each chunk.</summary>
    /// <param name="algorithm">The algorithm.</param>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="length">
    /// The positive number of bytes, or null for all. The range ends where the object does.
    /// </param>
    /// <param name="chunkSize">
    /// The size of each chunk except the last, or null for one chunk. There can be up to 65,536 chunks.
    /// </param>
    /// <param name="seed">The seed for each chunk.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Checksum(
        ChecksumAlgorithm algorithm,
        long offset = 0,
        long? length = null,
        int? chunkSize = null,
        ulong seed = 0
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(length ?? 1, nameof(length));
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(chunkSize ?? 1, nameof(chunkSize));

        ulong start = RequireNonNegative(offset);
        return Add(new ChecksumOp((ChecksumKind)algorithm, start, (ulong)(length ?? 0), chunkSize ?? 0, seed));
    }

    /// <summary>Reads the object's size, modification time and version.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Stat() => Add(new StatOp());

    /// <summary>Reads an xattr, which must exist.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetXattr(string name) => Add(new GetXattrOp(RequireNotNull(name)));

    /// <summary>Reads all xattrs.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetXattrs() => Add(new GetXattrsOp());

    /// <summary>Reads omap entries by key. Missing keys are omitted.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetOmapKeys(IEnumerable<string> keys) => Add(new OmapGetKeysOp([.. RequireNotNull(keys)]));

    /// <summary>Reads omap entries in the order of their keys' UTF-8 bytes.</summary>
    /// <param name="after">The key to start after, or null to start at the first key.</param>
    /// <param name="max">The maximum number of entries to return. The OSD may return fewer.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    [OverloadResolutionPriority(1)]
    public ObjectOperation GetOmapRange(string? after, int max) => Add(new OmapGetRangeOp(after, max));

    /// <summary>Reads the first omap entries that a query selects.</summary>
    /// <param name="query">The entries to read, and their order.</param>
    /// <param name="max">The maximum number of entries to return. The OSD may return fewer.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetOmapRange(OmapQuery query, int max)
    {
        ArgumentNullException.ThrowIfNull(query);
        OmapGetRangeOp step = new(query.After, max)
        {
            Prefix = RequireNotNull(query.Prefix),
            IsReverse = query.Reverse,
            KeysOnly = query.KeysOnly,
        };
        return Add(step);
    }

    /// <summary>
    /// Fails the operation with <see cref="LockLostException"/> unless this lock on the same object is held. Only this
    /// step keeps a former holder from writing: locks are otherwise advisory.
    /// </summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertLock(IObjectLock held) => Add(new AssertLockOp(RequireNotNull(held).Id));

    /// <summary>Fails the operation unless the object exists.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertExists() => Add(new AssertExistsOp());

    /// <summary>Fails the operation unless the object has this version.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertVersion(ObjectVersion version) => Add(new AssertVersionOp(version.ToEversion()));

    /// <summary>
    /// Fails the operation unless comparing the xattr with the value succeeds. A missing xattr is treated as empty.
    /// </summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareXattr(string name, ValueComparison comparison, ReadOnlyMemory<byte> value) =>
        Add(new CompareXattrOp(RequireNotNull(name), (Comparison)comparison, value));

    /// <summary>
    /// Fails the operation unless the object has this data at the offset. Bytes past the end are treated as zeros.
    /// </summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareExtent(long offset, ReadOnlyMemory<byte> data) =>
        Add(new CompareExtentOp(RequireNonNegative(offset), data));

    /// <summary>
    /// Fails the operation unless comparing the omap entry with the value succeeds. A missing entry is treated as
    /// empty.
    /// </summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareOmap(string key, ValueComparison comparison, ReadOnlyMemory<byte> value) =>
        Add(new OmapCompareOp(RequireNotNull(key), (Comparison)comparison, value));

    /// <summary>Lists the kinds of the steps, for logs and tests.</summary>
    /// <returns>A text such as "assert-lock, append".</returns>
    public override string ToString() => string.Join(", ", _steps.Select(static s => s.Kind));

    /// <summary>
    /// Creates a read step. On the wire, a length of 0 means the entire object, so a zero-length read becomes an
    /// existence check.
    /// </summary>
    internal static ObjectOp CreateReadStep(long offset, long? length) =>
        length == 0 ? new AssertExistsOp() : new ReadOp(RequireNonNegative(offset), RequireNonNegative(length ?? 0));

    internal static ulong RequireNonNegative(long value, [CallerArgumentExpression(nameof(value))] string? name = null)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(value, name);
        return (ulong)value;
    }

    private static T RequireNotNull<T>(T value, [CallerArgumentExpression(nameof(value))] string? name = null)
        where T : class
    {
        ArgumentNullException.ThrowIfNull(value, name);
        return value;
    }

    internal ObjectOperation Add(ObjectOp step)
    {
        _steps.Add(step);
        return this;
    }
}
