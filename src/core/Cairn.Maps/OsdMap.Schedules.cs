using System.Collections.Immutable;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    /// <summary>The namespaces whose snapshots the monitors create and remove automatically.</summary>
    public ImmutableSortedDictionary<NamespaceId, SnapshotSchedule> SnapshotSchedules { get; init; } =
        ImmutableSortedDictionary<NamespaceId, SnapshotSchedule>.Empty;
}
