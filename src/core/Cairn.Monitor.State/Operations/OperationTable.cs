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
    public static OsdId[] GetOsds(OsdMap map, OperationRecord operation) =>
        [
            .. operation
                .Targets.Where(t => map.GetOsd(new OsdId(t.Osd))?.Uuid == WireGuid.Read(t.Uuid))
                .Select(static t => new OsdId(t.Osd)),
        ];

    /// <summary>Returns the OSDs that an operation may stop at any moment.</summary>
    public IEnumerable<OsdId> GetStopping(OsdMap map) =>
        Active.Where(static r => r.Phase == OperationPhase.Stopping).SelectMany(r => GetOsds(map, r));

    internal OperationTable With(OperationRecord operation)
    {
        ImmutableSortedDictionary<ulong, OperationRecord> all = Records.SetItem(operation.Id, operation);
        IEnumerable<OperationRecord> ended = all.Values.Where(r =>
            r.Phase >= OperationPhase.Completed && r.Id != operation.Id
        );
        return new(all.RemoveRange(ended.SkipLast(MaxEnded - 1).Select(static r => r.Id)));
    }
}
