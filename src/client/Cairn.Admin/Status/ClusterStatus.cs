using Cairn.Admin.Monitors;
using Cairn.Maps;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Status;

/// <summary>An overview of the cluster.</summary>
/// <param name="Recovery">Null if no data is waiting to be copied.</param>
public sealed record ClusterStatus(
    Guid Fsid,
    ClusterHealth Health,
    QuorumStatus Monitors,
    OsdCounts Osds,
    DataSummary Data,
    IoRates Io,
    RecoveryProgress? Recovery
)
{
    internal static ClusterStatus From(StatusReply r) =>
        new(
            new Guid(r.Fsid.Span, bigEndian: true),
            ClusterHealth.From(r.Health),
            QuorumStatus.From(r.Monitors),
            new OsdCounts(r.Epoch, r.Osds, r.OsdsUp, r.OsdsIn, [.. r.Flags]),
            new DataSummary(
                r.Pools,
                r.Pgs,
                r.PgStates.ToDictionary(static s => s.State, static s => s.Pgs),
                r.Objects,
                r.Bytes,
                r.ObjectCopies,
                r.ObjectsDegraded,
                r.ObjectsMisplaced,
                r.ObjectsUnfound,
                r.CapacityBytes,
                r.UsedBytes,
                r.AvailableBytes
            ),
            new IoRates(
                r.ReadBytesPerSecond,
                r.WriteBytesPerSecond,
                r.ReadOpsPerSecond,
                r.WriteOpsPerSecond,
                r.RecoveredBytesPerSecond,
                r.RecoveredObjectsPerSecond
            ),
            r.Recovery is { } left
                ? new RecoveryProgress(left.BytesLeft, left.MsLeft > 0 ? left.MsLeft / 1000.0 : null)
                : null
        );
}

/// <summary>The number of OSDs in a map epoch, and the cluster flags that are set.</summary>
public sealed record OsdCounts(uint Epoch, uint Total, uint Up, uint In, IReadOnlyList<string> Flags);

/// <summary>The totals of all pools.</summary>
/// <param name="PgStates">The number of PGs in each state, by the state's display name.</param>
/// <param name="Bytes">The data stored, excluding replication.</param>
/// <param name="ObjectCopies">
/// The number of replicas that all objects should have. Degraded and misplaced objects count replicas.
/// </param>
public sealed record DataSummary(
    uint Pools,
    uint Pgs,
    IReadOnlyDictionary<string, uint> PgStates,
    ulong Objects,
    ulong Bytes,
    ulong ObjectCopies,
    ulong ObjectsDegraded,
    ulong ObjectsMisplaced,
    ulong ObjectsUnfound,
    ulong CapacityBytes,
    ulong UsedBytes,
    ulong AvailableBytes
);

/// <summary>The rates of client I/O and recovery over the last few seconds.</summary>
public sealed record IoRates(
    double ReadBytesPerSecond,
    double WriteBytesPerSecond,
    double ReadOpsPerSecond,
    double WriteOpsPerSecond,
    double RecoveredBytesPerSecond,
    double RecoveredObjectsPerSecond
);

/// <summary>The remaining work of recovery and backfill.</summary>
/// <param name="SecondsLeft">
/// The estimated time remaining, or null if recovery has only just started or is stalled.
/// </param>
public sealed record RecoveryProgress(ulong BytesLeft, double? SecondsLeft);

/// <summary>The raw space of the cluster, and the usage of each pool.</summary>
public sealed record SpaceUsage(
    ulong CapacityBytes,
    ulong UsedBytes,
    ulong AvailableBytes,
    IReadOnlyList<PoolUsage> Pools
);

/// <summary>The usage of one pool.</summary>
/// <param name="Bytes">The data stored, including snapshots and excluding replication.</param>
/// <param name="UsedBytes">The raw space used, including replication.</param>
/// <param name="AvailableBytes">The data that can still be stored before the first OSD is full.</param>
public sealed record PoolUsage(
    long Id,
    string Name,
    uint Pgs,
    ulong Objects,
    ulong Bytes,
    ulong SnapshotBytes,
    ulong UsedBytes,
    ulong AvailableBytes
)
{
    /// <summary>
    /// The data in one stripe of an erasure-coded pool, and otherwise 0. Smaller objects save less space.
    /// </summary>
    public uint StripeBytes { get; init; }
}

/// <summary>The releases that the daemons run.</summary>
/// <param name="FeatureLevel">The feature level that the monitors use.</param>
/// <param name="OsdFeatureLevel">The highest feature level that all OSDs support.</param>
/// <param name="Waiting">One sentence for each feature that is disabled until older daemons are upgraded.</param>
public sealed record ClusterVersions(
    IReadOnlyList<DaemonVersion> Daemons,
    uint FeatureLevel,
    uint OsdFeatureLevel,
    IReadOnlyList<string> Waiting
);

/// <summary>The release of one daemon.</summary>
/// <param name="Version">Empty if the release is too old to report it.</param>
/// <param name="FeatureLevel">0 if the daemon is unreachable.</param>
public sealed record DaemonVersion(string Name, string Version, uint FeatureLevel);
