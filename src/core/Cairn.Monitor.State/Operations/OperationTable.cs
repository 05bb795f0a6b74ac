using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// The long operations in progress and the latest that have ended. Records are never modified; a change replaces them.
/// </summary>
public sealed record OperationTable(ImmutableSortedDictionary<ulong, OperationRecord> Records)
{
    private const int MaxEnded = 100;

    public static OperationTable Empty { get; } = new(ImmutableSortedDictionary<ulong, OperationRecord>.Empty);

    public IEnumerable<OperationRecord> Active => Records.Values.Where(static r => r.Phase < OperationPhase.Completed);

    /// <summary>The newest record is never dropped, so IDs are not reused.</summary>
    public ulong NextId => Records.Keys.LastOrDefault() + 1;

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

    /// <summary>Adds or replaces a record, and drops the oldest of the other records that have ended.</summary>
    internal OperationTable With(OperationRecord operation)
    {
        ImmutableSortedDictionary<ulong, OperationRecord> records = Records.SetItem(operation.Id, operation);
        IEnumerable<ulong> otherEndedIds = records
            .Values.Where(record => record.Phase >= OperationPhase.Completed && record.Id != operation.Id)
            .Select(static record => record.Id);
        IEnumerable<ulong> droppedIds = otherEndedIds.SkipLast(MaxEnded - 1);
        return new OperationTable(records.RemoveRange(droppedIds));
    }
}
