using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// A compound operation on one object. Its steps are applied in order, and either all of them or none. Pass it to
/// <see cref="PoolContext.OperateAsync"/>, and leave its buffers unchanged until that completes.
/// </summary>
public sealed class ObjectOperation
{
    private readonly List<ObjectOp> _steps = [];

    internal IReadOnlyList<ObjectOp> Steps => _steps;

    /// <summary>Creates the object.</summary>
    /// <param name="exclusive">Fail if the object already exists.</param>
    /// <returns>This operation, so that calls can be chained. All methods here return it.</returns>
    public ObjectOperation Create(bool exclusive) => Add(new CreateOp(exclusive));

    /// <summary>Writes at an offset, creating the object and growing it as needed; a gap reads as zeroes.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Write(long offset, ReadOnlyMemory<byte> data) => Add(new WriteOp(Positive(offset), data));

    /// <summary>Replaces the whole data; xattrs and omap stay.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation WriteFull(ReadOnlyMemory<byte> data) => Add(new WriteFullOp(data));

    /// <summary>Appends data at the end of the object.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Append(ReadOnlyMemory<byte> data) => Add(new AppendOp(data));

    /// <summary>Sets the object's size. This does not create a missing object.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Truncate(long size) => Add(new TruncateOp(Positive(size)));

    /// <summary>Makes a range read as zeroes. The object does not grow.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Zero(long offset, long length) => Add(new ZeroOp(Positive(offset), Positive(length)));

    /// <summary>Removes the object, which must exist.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Remove() => Add(new RemoveOp());

    /// <summary>Sets an xattr.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation SetXattr(string name, ReadOnlyMemory<byte> value) => Add(new SetXattrOp(NotNull(name), value));

    /// <summary>Removes an xattr, if it is there.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation RemoveXattr(string name) => Add(new RemoveXattrOp(NotNull(name)));

    /// <summary>Sets omap entries; others stay.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation SetOmap(IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries) =>
        Add(new OmapSetOp([.. NotNull(entries)]));

    /// <summary>
    /// Like <see cref="SetOmap"/>, for entries that record a pending removal. Up to 4 KiB are accepted even in a full cluster.
    /// </summary>
    internal ObjectOperation SetOmapToMakeRoom(IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries) =>
        Add(new OmapSetOp([.. NotNull(entries)]) { IsToMakeRoom = true });

    /// <summary>Removes omap entries. Missing keys are ignored.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation RemoveOmapKeys(IEnumerable<string> keys) => Add(new OmapRemoveKeysOp([.. NotNull(keys)]));

    /// <summary>Removes all omap entries.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation ClearOmap() => Add(new OmapClearOp());

    /// <summary>Reads data. A read past the end returns fewer bytes, or none.</summary>
    /// <param name="offset">The first byte.</param>
    /// <param name="length">How many bytes to read. Null reads to the end.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Read(long offset = 0, long? length = null) => Add(ReadStep(offset, length));

    /// <summary>Reads size, time and version.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation Stat() => Add(new StatOp());

    /// <summary>Reads an xattr, which must exist.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetXattr(string name) => Add(new GetXattrOp(NotNull(name)));

    /// <summary>Reads all xattrs.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetXattrs() => Add(new GetXattrsOp());

    /// <summary>Reads omap entries by key. Missing keys are left out.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetOmapKeys(IEnumerable<string> keys) => Add(new OmapGetKeysOp([.. NotNull(keys)]));

    /// <summary>Reads omap entries in the order of their keys' UTF-8 bytes.</summary>
    /// <param name="after">Start after this key. Null starts at the first key.</param>
    /// <param name="max">The most entries to return. The OSD may return fewer.</param>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation GetOmapRange(string? after, int max) => Add(new OmapGetRangeOp(after, max));

    /// <summary>Continues only if the object exists.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertExists() => Add(new AssertExistsOp());

    /// <summary>Continues only if the object has this version.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation AssertVersion(ObjectVersion version) => Add(new AssertVersionOp(version.ToEversion()));

    /// <summary>Continues only if the comparison of the xattr with the value holds. A missing xattr counts as empty.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareXattr(string name, ValueComparison comparison, ReadOnlyMemory<byte> value) =>
        Add(new CompareXattrOp(NotNull(name), (Comparison)comparison, value));

    /// <summary>Continues only if the object has this data at the offset. Bytes past the end count as zeroes.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareExtent(long offset, ReadOnlyMemory<byte> data) => Add(new CompareExtentOp(Positive(offset), data));

    /// <summary>Continues only if the comparison of the omap entry with the value holds. A missing entry counts as empty.</summary>
    /// <inheritdoc cref="Create" path="/returns"/>
    public ObjectOperation CompareOmap(string key, ValueComparison comparison, ReadOnlyMemory<byte> value) =>
        Add(new OmapCompareOp(NotNull(key), (Comparison)comparison, value));

    /// <summary>On the wire a length of 0 means everything. So a read of no bytes becomes a check that the object exists.</summary>
    internal static ObjectOp ReadStep(long offset, long? length) =>
        length == 0 ? new AssertExistsOp() : new ReadOp(Positive(offset), Positive(length ?? 0));

    internal static ulong Positive(
        long value, [System.Runtime.CompilerServices.CallerArgumentExpression(nameof(value))] string? name = null)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(value, name);
        return (ulong)value;
    }

    private static T NotNull<T>(T value, [System.Runtime.CompilerServices.CallerArgumentExpression(nameof(value))] string? name = null)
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
