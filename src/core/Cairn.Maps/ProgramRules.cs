namespace Cairn.Maps;

/// <summary>
/// Versions of what programs understand of the cluster's rules. Daemons announce theirs, and what is new applies once all that
/// need to know it do: so a cluster can be upgraded one daemon at a time. <c>Cairn.Monitor.State</c> says in
/// <c>Applying/Rules.cs</c> what each version means.
/// </summary>
public static class ProgramRules
{
    /// <summary>The version that is assumed for programs that announce none.</summary>
    public const uint Unannounced = 3;

    /// <summary>Pools have their own scrub intervals: see <see cref="PoolOption.Since"/>.</summary>
    public const uint ScrubIntervals = 4;

    /// <summary>Namespaces have snapshots.</summary>
    public const uint Snapshots = 6;

    /// <summary>The monitors keep the cluster's log.</summary>
    public const uint ClusterLog = 7;

    /// <summary>The map says which certificates are valid, which OSDs are in maintenance, and which pools are autoscaled.</summary>
    public const uint Operations = 8;

    /// <summary>The version that this release understands.</summary>
    public const uint Newest = Operations;
}
