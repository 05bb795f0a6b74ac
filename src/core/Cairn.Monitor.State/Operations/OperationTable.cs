using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// The unfinished operations and the latest that have ended. Records are never modified; a change replaces them.
/// </summary>
public sealed class OperationTable
{
    /// <summary>The limit is for each kind, so that scheduled backups do not displace the record of a drain.</summary>
    private const int MaxEnded = 100;

    private readonly Dictionary<VolumeKey, OperationRecord> _byJob = [];
    private readonly HashSet<VolumeSnapshotKey> _pinned = [];

    public OperationTable(ImmutableSortedDictionary<ulong, OperationRecord> records)
    {
        Records = records;
        Active = [.. records.Values.Where(static record => !record.HasEnded)];
        foreach (OperationRecord operation in Active.Where(static record => record.HasJob))
        {
            _byJob.Add(GetKey(operation.Request.Volume), operation);
            if (operation.Request.Source is not null && operation.Checkpoint is not null)
            {
                VolumeKey source = GetKey(operation.Request.Source);
                _pinned.Add(new VolumeSnapshotKey(source, operation.Checkpoint.Snapshot));
                _pinned.Add(new VolumeSnapshotKey(source, operation.Checkpoint.BaseSnapshot));
            }
        }
    }

    public static OperationTable Empty { get; } = new(ImmutableSortedDictionary<ulong, OperationRecord>.Empty);

    public ImmutableSortedDictionary<ulong, OperationRecord> Records { get; }

    /// <summary>The operations that have not ended, oldest first.</summary>
    public IReadOnlyList<OperationRecord> Active { get; }

    /// <summary>The newest record is never dropped, so IDs are not reused.</summary>
    public ulong NextId => Math.Max(Records.Keys.LastOrDefault(), LastSkippedId) + 1;

    /// <summary>The IDs up to this one may have been used before the monitors were recovered.</summary>
    public ulong LastSkippedId { get; init; }

    public static VolumeKey GetKey(OperationVolume volume) => new(volume.Pool, volume.Id);

    /// <summary>Returns an operation's OSDs, except those that have been removed or replaced in the meantime.</summary>
    public static OsdId[] GetOsds(OsdMap map, OperationRecord operation)
    {
        List<OsdId> osds = [];
        foreach (OperationTarget target in operation.Targets)
        {
            OsdId osd = new(target.Osd);
            if (map.GetOsd(osd)?.Uuid == WireGuid.Read(target.Uuid))
            {
                osds.Add(osd);
            }
        }

        return [.. osds];
    }

    /// <summary>Returns the OSDs that an operation may stop at any moment.</summary>
    public IEnumerable<OsdId> GetStopping(OsdMap map) =>
        Active.Where(static r => r.Phase == OperationPhase.Stopping).SelectMany(r => GetOsds(map, r));

    public OperationRecord? Find(ulong id) => Records.GetValueOrDefault(id);

    /// <summary>Returns the operation that is responsible for a volume's job, or null.</summary>
    public OperationRecord? FindByJob(VolumeKey volume) => _byJob.GetValueOrDefault(volume);

    /// <summary>Whether an unfinished operation needs a snapshot in order to continue from its checkpoint.</summary>
    internal bool IsPinned(VolumeKey volume, ulong snapshot) =>
        _pinned.Contains(new VolumeSnapshotKey(volume, snapshot));

    /// <summary>Adds or replaces a record, and drops the oldest of the similar records that have ended.</summary>
    internal OperationTable With(OperationRecord operation)
    {
        ImmutableSortedDictionary<ulong, OperationRecord> records = Records.SetItem(operation.Id, operation);
        ulong newestId = records.Keys.Last();
        IEnumerable<OperationRecord> others = records.Values.Where(r => r.HasEnded && r.Id != operation.Id);

        // The kinds that the leader runs share one limit, as they did in release 0.1.
        IEnumerable<OperationRecord> oldestFirst = operation.IsRunByLeader
            ? others.Where(static record => record.IsRunByLeader)
            : others.Where(record => record.Kind == operation.Kind).OrderBy(static record => record.EndedUnixMs);
        IEnumerable<ulong> droppedIds = oldestFirst.SkipLast(MaxEnded - 1).Select(static record => record.Id);
        return new OperationTable(records.RemoveRange(droppedIds.Where(id => id != newestId)))
        {
            LastSkippedId = LastSkippedId,
        };
    }
}
