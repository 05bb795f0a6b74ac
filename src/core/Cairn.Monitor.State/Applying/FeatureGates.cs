using Cairn.Maps;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// The feature levels that determine how a log entry is applied. A starting monitor replays thousands of entries written by older releases,
/// and must reproduce the same epochs, because OSDs and clients already have them. Any change to how an entry affects the map needs a new
/// level here, and the old behavior must be kept for older entries.
/// </summary>
public static class FeatureGates
{
    /// <summary>
    /// <c>pg_temp</c> entries are kept below min_size. Upmap items that violate the CRUSH rule are removed. A move in the hierarchy must
    /// end at the requested location. Only clients can be blocklisted.
    /// </summary>
    public const uint SafePlacement = 1;

    /// <summary>
    /// A hierarchy edit that produces an undecodable map is refused. New buckets are added to weight sets. PG mapping overrides must name
    /// existing OSDs, and an upmap must match the pool size. pgp_num cannot decrease.
    /// </summary>
    public const uint ValidatedEdits = 2;

    /// <summary>
    /// An OSD that is marked out and then in regains its previous weight, and one that is already in keeps its weight. The weight of a
    /// bucket cannot be set directly.
    /// </summary>
    public const uint PreservedWeights = 3;

    /// <summary>
    /// Each map records its parent and lists the removed pools. Monitor membership is part of the state. Blocklist entries, mutes and
    /// similar expire by cluster time, which wall clock jumps do not affect. Pools have scrub intervals.
    /// </summary>
    public const uint LinearHistory = 4;

    /// <summary>
    /// The map records the writers of each namespace and the namespaces in the trash. An OSD whose release would not enforce this can no
    /// longer come up.
    /// </summary>
    public const uint NamespaceWriters = 5;

    /// <summary>The map has snapshots of namespaces. An OSD whose release would not preserve them can no longer come up.</summary>
    public const uint Snapshots = FeatureLevel.Snapshots;

    /// <summary>
    /// The monitors store crash reports and a cluster log of commands and health changes. OSDs do not need to support this level.
    /// </summary>
    public const uint ClusterLog = FeatureLevel.ClusterLog;

    /// <summary>
    /// Individual OSDs can be flagged noout or be in maintenance. Pools have an autoscale mode, which setting pg_num manually turns off. An
    /// OSD's central configuration is removed with it. The map records which certificates are valid. Removing an OSD, monitor or client
    /// revokes its certificates, after which an OSD whose release would not enforce this can no longer come up.
    /// </summary>
    public const uint Operations = FeatureLevel.Operations;

    /// <summary>
    /// The monitors own the volume catalog and know who has a volume open. Once a pool has a catalog, an OSD whose release would not fence
    /// stale volume handles can no longer come up. New pools have identities.
    /// </summary>
    public const uint VolumeCatalog = FeatureLevel.VolumeCatalog;

    /// <summary>
    /// Long operations are part of the state, and a destructive change is applied only to the state for which its safety was checked. The
    /// cluster log records every change of an OSD's state. Clients can have roles, and a new CA must be signed by the current one.
    /// </summary>
    public const uint Administration = FeatureLevel.Administration;

    /// <summary>
    /// Volumes can be published to hosts, after which an OSD whose release would deny those hosts access can no longer come up. The removal
    /// of volumes and snapshots can be deferred until nothing depends on them.
    /// </summary>
    public const uint Publications = FeatureLevel.Publications;

    /// <summary>Erasure-coded pools can be created, after which an OSD whose release does not know them can no longer come up.</summary>
    public const uint ErasureCoding = FeatureLevel.ErasureCoding;

    /// <summary>
    /// One command adds grants to the clients of several hosts, removing a client always revokes its keys and unpublishes its volumes,
    /// hosts have a limit of join tokens, and more commands need confirmation if they could block open volumes (see
    /// <see cref="Keys.OpenVolumeGuard"/>). CRUSH names and times to live are bounded. OSDs do not need to support this level.
    /// </summary>
    public const uint HostGrants = FeatureLevel.HostGrants;

    /// <summary>
    /// The monitors store secrets. Once the map has encryption settings, an OSD whose release would ignore them can no longer come up.
    /// </summary>
    public const uint Encryption = FeatureLevel.Encryption;

    /// <summary>Once all OSDs support this level, the map says so, and an OSD of an older release can no longer come up.</summary>
    public const uint ObjectLeases = FeatureLevel.ObjectLeases;

    /// <summary>Volumes can be moved and mirrored, and there is a profile for backups. OSDs do not need to support this level.</summary>
    public const uint VolumeMoves = FeatureLevel.VolumeMoves;

    /// <summary>
    /// Clients can add records to the cluster log and change capabilities conditionally, and a move records the original IDs of snapshots.
    /// The leader salts the ID of a new volume. OSDs do not need to support this level.
    /// </summary>
    public const uint WebConsole = FeatureLevel.WebConsole;

    /// <summary>The monitors check the expected ID of a pool that is changed or removed. OSDs do not need to support this level.</summary>
    public const uint PoolPreconditions = FeatureLevel.PoolPreconditions;

    /// <summary>The highest feature level that this release can apply.</summary>
    public const uint Latest = FeatureLevel.Latest;

    /// <summary>Returns a short description of what a feature level added, for user-facing messages.</summary>
    public static string Describe(uint level) => level switch
    {
        LinearHistory => "map history verification, online monitor membership changes, clock-independent blocklist expiry",
        NamespaceWriters => "volumes, exclusive locks, the volume trash",
        Snapshots => "snapshots",
        ClusterLog => "the cluster log",
        Operations => "host maintenance, the PG autoscaler, certificate revocation",
        VolumeCatalog => "the volume catalog",
        Administration => "draining, replacing and removing OSDs, roles, CA rotation",
        Publications => "volumes for Kubernetes",
        ErasureCoding => "erasure-coded pools",
        HostGrants => "adding hosts",
        Encryption => "encrypted OSDs, secrets, changing the connection mode",
        ObjectLeases => "object locks, watches, binary omap keys",
        VolumeMoves => "moving and mirroring volumes, backup policies",
        WebConsole => "managing S3 and backups in the web console",
        PoolPreconditions => "protection against removing a pool that was renamed concurrently",
        _ => $"the features of level {level}",
    };

    /// <summary>
    /// Chooses the feature level for the next entry. Every monitor must support it, or that monitor could not apply the entry.
    /// </summary>
    /// <param name="current">The highest level in the log. The cluster cannot return to a lower one.</param>
    /// <param name="supported">The level that each monitor supports, or 0 for a monitor that has not reported one.</param>
    public static uint Negotiate(uint current, IEnumerable<uint> supported) =>
        Math.Max(current, supported.Min(static k => k == 0 ? FeatureLevel.Unannounced : k));

    /// <summary>
    /// Returns the level at which an entry is applied. A new leader that has not applied the entire log may underestimate the current level
    /// and write an entry at a lower one. The resulting map would not descend from the previous one, and no daemon would accept it.
    /// </summary>
    internal static uint GetEffectiveLevel(uint current, uint written) => current >= LinearHistory ? Math.Max(current, written) : written;
}
