using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// A compound operation on one object. Its steps are applied in order and atomically. Pass it to <see cref="PoolContext.OperateAsync"/>,
/// and do not modify its buffers until that call completes.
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
    public ObjectOperation Write(long offset, ReadOnlyMemory<byte> data) => Add(new WriteOp(RequireNonNegative(offset), data));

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
    public ObjectOperation Zero(long offset, long length) => Add(new ZeroOp(RequireNonNegative(offset), RequireNonNegative(length)));

    /// <summary>Removes the object, which must exist.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Remove() => Add(new RemoveOp());

    /// <summary>Sets an xattr.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation SetXattr(string name, ReadOnlyMemory<byte> value) => Add(new SetXattrOp(RequireNotNull(name), value));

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
    public ObjectOperation RemoveOmapKeys(IEnumerable<string> keys) => Add(new OmapRemoveKeysOp([.. RequireNotNull(keys)]));

    /// <summary>Removes all omap entries.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation ClearOmap() => Add(new OmapClearOp());

    /// <summary>Reads data. A read past the end returns fewer bytes, or none.</summary>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="length">The number of bytes to read, or null to read to the end.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Read(long offset = 0, long? length = null) => Add(CreateReadStep(offset, length));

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
    public ObjectOperation GetOmapRange(string? after, int max) => Add(new OmapGetRangeOp(after, max));

    /// <summary>Fails the operation unless the object exists.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertExists() => Add(new AssertExistsOp());

    /// <summary>Fails the operation unless the object has this version.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertVersion(ObjectVersion version) => Add(new AssertVersionOp(version.ToEversion()));

    /// <summary>Fails the operation unless comparing the xattr with the value succeeds. A missing xattr is treated as empty.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareXattr(string name, ValueComparison comparison, ReadOnlyMemory<byte> value) =>
        Add(new CompareXattrOp(RequireNotNull(name), (Comparison)comparison, value));

    /// <summary>Fails the operation unless the object has this data at the offset. Bytes past the end are treated as zeros.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareExtent(long offset, ReadOnlyMemory<byte> data) =>
        Add(new CompareExtentOp(RequireNonNegative(offset), data));

    /// <summary>Fails the operation unless comparing the omap entry with the value succeeds. A missing entry is treated as empty.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareOmap(string key, ValueComparison comparison, ReadOnlyMemory<byte> value) =>
        Add(new OmapCompareOp(RequireNotNull(key), (Comparison)comparison, value));

    /// <summary>
    /// Creates a read step. On the wire, a length of 0 means the entire object, so a zero-length read becomes an existence check.
    /// </summary>
    internal static ObjectOp CreateReadStep(long offset, long? length) =>
        length == 0 ? new AssertExistsOp() : new ReadOp(RequireNonNegative(offset), RequireNonNegative(length ?? 0));

    internal static ulong RequireNonNegative(
        long value, [System.Runtime.CompilerServices.CallerArgumentExpression(nameof(value))] string? name = null)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(value, name);
        return (ulong)value;
    }

    private static T RequireNotNull<T>(
        T value, [System.Runtime.CompilerServices.CallerArgumentExpression(nameof(value))] string? name = null)
        where T : class
    {
        ArgumentNullException.ThrowIfNull(value, name);
        return value;
    }

    private ObjectOperation Add(ObjectOp step)
    {
        _steps.Add(step);
        return this;
    }
}
