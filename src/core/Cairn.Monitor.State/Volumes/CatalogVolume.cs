using System.Collections.Immutable;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// A volume in the catalog. Its protobuf messages are never modified; a change replaces them with copies.
/// </summary>
public sealed record CatalogVolume(long Pool, VolumeRecord Record)
{
    public VolumeKey Key => new(Pool, Record.Id);

    /// <summary>The snapshots that have metadata, by ID. The map determines which snapshots exist.</summary>
    public ImmutableSortedDictionary<ulong, SnapshotRecord> Snapshots { get; private init; } =
        ImmutableSortedDictionary<ulong, SnapshotRecord>.Empty;

    /// <summary>The IDs of the snapshots that are kept only for their clones.</summary>
    public ImmutableSortedSet<ulong> RemovedSnapshots { get; private init; } = [];

    public ImmutableArray<Attachment> Attachments { get; init; } = [];

    /// <summary>See <see cref="VolumeState.LeaseEndsMs"/>.</summary>
    public long LeaseEndsMs { get; init; }

    /// <summary>See <see cref="VolumeState.ReaderLeaseEndsMs"/>.</summary>
    public long ReaderLeaseEndsMs { get; init; }

    /// <summary>See <see cref="VolumeState.LastRevocation"/>.</summary>
    public string LastRevocation { get; init; } = "";

    /// <summary>The attachments that a running process serves, and that therefore count as open.</summary>
    public IEnumerable<Attachment> Attended => Attachments.Where(static h => !h.Unattended);

    /// <summary>The restrictions of a move that is in progress, or null.</summary>
    public VolumeMovePace? Pace => Attended.FirstOrDefault(static h => h.Pace is not null)?.Pace;

    /// <summary>The encoded size of the volume's record and of its snapshot records.</summary>
    public long Bytes => Record.CalculateSize() + SnapshotBytes;

    private long SnapshotBytes { get; init; }

    public static CatalogVolume FromWire(VolumeState wire) =>
        new(wire.Pool, wire.Record)
        {
            Snapshots = wire.Snapshots.ToImmutableSortedDictionary(static s => s.Snapshot, static s => s),
            RemovedSnapshots = [.. wire.Snapshots.Where(static s => s.Removed).Select(static s => s.Snapshot)],
            SnapshotBytes = wire.Snapshots.Sum(GetBytes),
            Attachments = [.. wire.Attachments],
            LeaseEndsMs = wire.LeaseEndsMs,
            ReaderLeaseEndsMs = wire.ReaderLeaseEndsMs,
            LastRevocation = wire.LastRevocation,
        };

    public VolumeState ToWire() =>
        new()
        {
            Pool = Pool,
            Record = Record,
            Snapshots = { Snapshots.Values },
            Attachments = { Attachments },
            LeaseEndsMs = LeaseEndsMs,
            ReaderLeaseEndsMs = ReaderLeaseEndsMs,
            LastRevocation = LastRevocation,
        };

    /// <summary>Returns the record of a snapshot, or an empty record if the snapshot has no metadata.</summary>
    public SnapshotRecord GetSnapshot(ulong id) =>
        Snapshots.GetValueOrDefault(id) ?? new SnapshotRecord { Snapshot = id };

    /// <summary>Whether the snapshot is the target, the base or the undo snapshot of an unfinished job.</summary>
    public bool IsUsedByJob(ulong snapshot) =>
        Record.Job is not null && (Record.Job.Snapshot == snapshot || Record.Job.UndoSnapshot == snapshot);

    /// <param name="change">Modifies a copy of the snapshot's record.</param>
    public CatalogVolume WithSnapshot(ulong id, Action<SnapshotRecord> change)
    {
        SnapshotRecord record = GetSnapshot(id).Clone();
        change(record);

        long addedBytes = GetBytes(record) - GetBytes(Snapshots.GetValueOrDefault(id));
        return this with
        {
            Snapshots = Snapshots.SetItem(id, record),
            RemovedSnapshots = record.Removed ? RemovedSnapshots.Add(id) : RemovedSnapshots,
            SnapshotBytes = SnapshotBytes + addedBytes,
        };
    }

    public CatalogVolume WithoutSnapshots(IReadOnlyCollection<ulong> ids)
    {
        long removedBytes = ids.Distinct().Sum(id => GetBytes(Snapshots.GetValueOrDefault(id)));
        return this with
        {
            Snapshots = Snapshots.RemoveRange(ids),
            RemovedSnapshots = RemovedSnapshots.Except(ids),
            SnapshotBytes = SnapshotBytes - removedBytes,
        };
    }

    private static long GetBytes(SnapshotRecord? snapshot) => snapshot?.CalculateSize() ?? 0;
}
