using Cairn.Admin.Monitors;
using Cairn.Maps.Stats;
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
    /// <summary>The kinds of services that have registered instances.</summary>
    public IReadOnlyList<ServiceCount> Services { get; init; } = [];

    internal static ClusterStatus From(StatusReply reply) =>
        new(
            new Guid(reply.Fsid.Span, bigEndian: true),
            ClusterHealth.From(reply.Health),
            QuorumStatus.From(reply.Monitors),
            new OsdCounts(reply.Epoch, reply.Osds, reply.OsdsUp, reply.OsdsIn, [.. reply.Flags]),
            GetDataSummary(reply),
            GetIoRates(reply),
            GetRecoveryProgress(reply)
        )
        {
            Services = [.. reply.Services.Select(static s => new ServiceCount(s.Kind.GetName(), s.Running, s.Down))],
        };

    private static DataSummary GetDataSummary(StatusReply reply) =>
        new(
            reply.Pools,
            reply.Pgs,
            reply.PgStates.ToDictionary(static s => s.State, static s => s.Pgs),
            reply.Objects,
            reply.Bytes,
            reply.ObjectCopies,
            reply.ObjectsDegraded,
            reply.ObjectsMisplaced,
            reply.ObjectsUnfound,
            reply.CapacityBytes,
            reply.UsedBytes,
            reply.AvailableBytes
        );

    private static IoRates GetIoRates(StatusReply reply) =>
        new(
            reply.ReadBytesPerSecond,
            reply.WriteBytesPerSecond,
            reply.ReadOpsPerSecond,
            reply.WriteOpsPerSecond,
            reply.RecoveredBytesPerSecond,
            reply.RecoveredObjectsPerSecond
        );

    private static RecoveryProgress? GetRecoveryProgress(StatusReply reply)
    {
        if (reply.Recovery is null)
        {
            return null;
        }

        double? secondsLeft = reply.Recovery.MsLeft > 0 ? reply.Recovery.MsLeft / 1000.0 : null;
        return new RecoveryProgress(reply.Recovery.BytesLeft, secondsLeft);
    }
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
/// <param name="Bytes">The data stored, including snapshots and metadata, and excluding replication.</param>
/// <param name="MetadataBytes">The part of the stored bytes that is object names, xattrs and omaps.</param>
/// <param name="UsedBytes">The raw space used, including replication.</param>
/// <param name="AvailableBytes">The data that can still be stored before the first OSD is full.</param>
public sealed record PoolUsage(
    long Id,
    string Name,
    uint Pgs,
    ulong Objects,
    ulong Bytes,
    ulong SnapshotBytes,
    ulong MetadataBytes,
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
)
{
    /// <summary>The registered services. They have no feature level, because they are clients.</summary>
    public IReadOnlyList<ServiceVersion> Services { get; init; } = [];
}

/// <summary>The release of one daemon.</summary>
/// <param name="Version">Empty if the daemon has not reported it.</param>
/// <param name="FeatureLevel">0 if the daemon is unreachable.</param>
public sealed record DaemonVersion(string Name, string Version, uint FeatureLevel);
