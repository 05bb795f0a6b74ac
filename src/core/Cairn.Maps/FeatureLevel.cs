namespace Cairn.Maps;

/// <summary>
/// The feature levels that releases support. Each daemon announces its level, and a new feature is enabled once all daemons that need it
/// support it, so a cluster can be upgraded one daemon at a time. <c>FeatureGates</c> in <c>Cairn.Monitor.State</c> defines what each level
/// means.
/// </summary>
public static class FeatureLevel
{
    /// <summary>The level that is assumed for releases that do not announce one.</summary>
    public const uint Unannounced = 3;

    /// <summary>Pools have their own scrub intervals: see <see cref="PoolOption.MinFeatureLevel"/>.</summary>
    public const uint ScrubIntervals = 4;

    /// <summary>Namespaces have snapshots.</summary>
    public const uint Snapshots = 6;

    /// <summary>The monitors store the cluster log.</summary>
    public const uint ClusterLog = 7;

    /// <summary>The map records which certificates are valid, which OSDs are in maintenance, and which pools are autoscaled.</summary>
    public const uint Operations = 8;

    /// <summary>The monitors own the volume catalog, and pools have identities that are never reused.</summary>
    public const uint VolumeCatalog = 9;

    /// <summary>The monitors run long operations, log every change of an OSD's state, and enforce roles.</summary>
    public const uint Administration = 10;

    /// <summary>Volumes can be published to hosts.</summary>
    public const uint Publications = 11;

    /// <summary>Pools can be erasure-coded.</summary>
    public const uint ErasureCoding = 12;

    /// <summary>The monitors add grants to the clients of several hosts in one step.</summary>
    public const uint HostGrants = 13;

    /// <summary>The monitors store secrets, and the map has the connection mode and the other encryption settings.</summary>
    public const uint Encryption = 14;

    /// <summary>Objects have locks, watches and binary omap keys, and the PG log stores the results of writes.</summary>
    public const uint ObjectLeases = 15;

    /// <summary>Volumes can be moved between pools, and mirrored to another cluster.</summary>
    public const uint VolumeMoves = 16;

    /// <summary>The cluster log records the changes that the web console makes in pools, and moved snapshots keep their first ID.</summary>
    public const uint WebConsole = 17;

    /// <summary>A command that names a pool can require that the name still refers to the same pool.</summary>
    public const uint PoolPreconditions = 18;

    /// <summary>The level that this release supports.</summary>
    public const uint Latest = PoolPreconditions;
}
