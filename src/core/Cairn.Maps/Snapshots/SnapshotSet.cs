using Cairn.Common;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>
/// The immutable set of live snapshots of a namespace, in ascending order. The map lists only existing snapshots, not
/// removed ones, so it stays small regardless of turnover and does not depend on what a client has seen before.
/// </summary>
public sealed class SnapshotSet
{
    private const int MsPerSecond = 1000;

    private readonly ulong[] _ids;
    private readonly long[] _createdUnixS;
    private byte[]? _encoding;

    /// <param name="ids">The IDs, in ascending order.</param>
    /// <param name="createdUnixS">The creation time of each snapshot.</param>
    internal SnapshotSet(ulong[] ids, long[] createdUnixS)
    {
        Invariant.Require(ids.Length == createdUnixS.Length, "every snapshot must have a creation time");
        _ids = ids;
        _createdUnixS = createdUnixS;
    }

    public static SnapshotSet Empty { get; } = new([], []);

    public int Count => _ids.Length;

    public bool IsEmpty => _ids.Length == 0;

    /// <summary>The ID of the newest snapshot, or 0 if there is none.</summary>
    public ulong Newest => _ids.Length == 0 ? 0 : _ids[^1];

    public IEnumerable<Snapshot> All => _ids.Select((id, i) => new Snapshot(id, _createdUnixS[i] * MsPerSecond));

    internal ReadOnlySpan<ulong> Ids => _ids;

    internal ReadOnlySpan<long> CreatedUnixS => _createdUnixS;

    /// <summary>Returns the number of bytes that this set adds to the map.</summary>
    public int GetEncodedSize(NamespaceId id) => GetEncoding(id).Length;

    public bool Contains(ulong snapshot) => Array.BinarySearch(_ids, snapshot) >= 0;

    /// <summary>
    /// Whether any snapshot is newer than <paramref name="since"/> and not newer than <paramref name="upTo"/>.
    /// </summary>
    public bool HasAnyInRange(ulong since, ulong upTo)
    {
        int first = FindFirstAfter(since);
        return first < _ids.Length && _ids[first] <= upTo;
    }

    /// <param name="snapshot">The snapshot to add, which must be newer than all others.</param>
    public SnapshotSet With(Snapshot snapshot)
    {
        Invariant.Require(snapshot.Id > Newest, "snapshots must be added in ascending order");
        return new SnapshotSet([.. _ids, snapshot.Id], [.. _createdUnixS, snapshot.CreatedUnixMs / MsPerSecond]);
    }

    public SnapshotSet Without(IReadOnlySet<ulong> snapshots)
    {
        int[] keptIndexes = [.. Enumerable.Range(0, _ids.Length).Where(i => !snapshots.Contains(_ids[i]))];
        if (keptIndexes.Length == _ids.Length)
        {
            return this;
        }

        if (keptIndexes.Length == 0)
        {
            return Empty;
        }

        ulong[] ids = [.. keptIndexes.Select(i => _ids[i])];
        long[] createdUnixS = [.. keptIndexes.Select(i => _createdUnixS[i])];
        return new SnapshotSet(ids, createdUnixS);
    }

    /// <summary>
    /// Returns the index of the first snapshot with a higher ID, or <see cref="Count"/> if there is none.
    /// </summary>
    internal int FindFirstAfter(ulong snapshot)
    {
        int index = Array.BinarySearch(_ids, snapshot);
        return index >= 0 ? index + 1 : ~index;
    }

    /// <summary>
    /// Returns this set's part of the map encoding. It is cached, because an epoch changes only a few of thousands of
    /// sets.
    /// </summary>
    internal byte[] GetEncoding(NamespaceId id) => _encoding ??= SnapshotSetCodec.Encode(id, this);
}
