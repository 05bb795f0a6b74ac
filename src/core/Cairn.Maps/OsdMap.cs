using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;
using Cairn.Maps.Monitors;

namespace Cairn.Maps;

/// <summary>
/// The cluster map of one epoch, which determines where data is stored. It is immutable; applying an
/// <see cref="OsdMapIncremental"/> produces the next one.
/// </summary>
public sealed partial record OsdMap
{
    public required Guid Fsid { get; init; }

    public Epoch Epoch { get; init; }

    /// <summary>When the leader created this epoch, in milliseconds since the Unix epoch.</summary>
    public long ModifiedUnixMs { get; init; }

    public OsdMapFlags Flags { get; init; }

    /// <summary>The OSD states, indexed by ID. An unused ID has a null entry.</summary>
    public ImmutableArray<OsdState?> Osds { get; init; } = [];

    public ImmutableSortedDictionary<long, Pool> Pools { get; init; } = ImmutableSortedDictionary<long, Pool>.Empty;

    /// <summary>
    /// The random identity of each pool that has one. Unlike an ID, it is not assigned again by monitors that were
    /// restored from a backup.
    /// </summary>
    public ImmutableSortedDictionary<long, ulong> PoolIdentities { get; init; } =
        ImmutableSortedDictionary<long, ulong>.Empty;

    /// <summary>The highest pool ID ever assigned. IDs are never reused within one map history.</summary>
    public long MaxPoolId { get; init; }

    public required CrushMap Crush { get; init; }

    public ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>> PgTemp { get; init; } =
        ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>>.Empty;

    public ImmutableSortedDictionary<PgId, OsdId> PrimaryTemp { get; init; } =
        ImmutableSortedDictionary<PgId, OsdId>.Empty;

    public ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>> PgUpmap { get; init; } =
        ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>>.Empty;

    public ImmutableSortedDictionary<PgId, ImmutableArray<(OsdId From, OsdId To)>> PgUpmapItems { get; init; } =
        ImmutableSortedDictionary<PgId, ImmutableArray<(OsdId From, OsdId To)>>.Empty;

    /// <summary>
    /// The blocklisted clients (by entity, or by entity and incarnation), each with its expiry in cluster time.
    /// </summary>
    public ImmutableSortedDictionary<string, long> Blocklist { get; init; } =
        ImmutableSortedDictionary.Create<string, long>(StringComparer.Ordinal);

    /// <summary>The client capabilities, by entity.</summary>
    public ImmutableSortedDictionary<string, ClientCaps> Auth { get; init; } =
        ImmutableSortedDictionary.Create<string, ClientCaps>(StringComparer.Ordinal);

    /// <summary>The certificate revocations, trusted CAs and join tokens.</summary>
    public RevocationList Revocations { get; init; } = RevocationList.Empty;

    /// <summary>The losses of data that administrators have accepted.</summary>
    public LossTable Losses { get; init; } = LossTable.Empty;

    /// <summary>The monitors from which newer maps can be requested.</summary>
    public MonitorMap Monitors { get; init; } = MonitorMap.None;

    public ImmutableSortedDictionary<string, ImmutableSortedDictionary<string, string>> ErasureProfiles { get; init; } =
        ImmutableSortedDictionary.Create<string, ImmutableSortedDictionary<string, string>>(StringComparer.Ordinal);

    /// <summary>
    /// The fractions of an OSD's capacity above which it rejects writes, raises a warning, or rejects backfill.
    /// </summary>
    public double FullRatio { get; init; } = 0.95;

    public double NearfullRatio { get; init; } = 0.85;

    public double BackfillfullRatio { get; init; } = 0.90;

    /// <summary>The feature level that clients can rely on in every OSD. An OSD with a lower one cannot boot.</summary>
    public uint RequiredOsdLevel => Math.Max(Revocations.RequiredOsdLevel, FeatureLevel.Oldest);

    public OsdState? GetOsd(OsdId id) => id.Value >= 0 && id.Value < Osds.Length ? Osds[id.Value] : null;

    public bool IsUp(OsdId id) => GetOsd(id) is { Up: true };

    /// <summary>Whether the monitors have found an OSD's disk to be much slower than the others.</summary>
    public bool IsSlow(OsdId id) => GetOsd(id) is { IsSlow: true };

    /// <summary>Returns the ID of the CRUSH bucket that contains an OSD, or the OSD's own if there is none.</summary>
    public int GetHostId(OsdId id)
    {
        ImmutableArray<int> parents = Crush.Tree.GetParents(id.Value);
        return parents.IsEmpty ? id.Value : parents[0];
    }

    /// <summary>
    /// Returns the generation for a certificate that is issued now. The certificate is valid until the entity's keys
    /// are next revoked.
    /// </summary>
    public uint GetNextCertGeneration(string entity) =>
        Math.Max(Epoch.Value, Revocations.Generations.GetValueOrDefault(entity));

    public IEnumerable<PgId> EnumeratePgs() => Pools.Values.SelectMany(EnumeratePoolPgs);

    public Pool? FindPool(string name) => Pools.Values.FirstOrDefault(p => p.Name == name);

    /// <summary>Returns the pool with this ID, unless it has another identity.</summary>
    public Pool? FindPool(long id, ulong identity) =>
        GetPoolIdentity(id) == identity ? Pools.GetValueOrDefault(id) : null;

    /// <summary>Returns a pool's entry in <see cref="PoolIdentities"/>, or 0 if it has none.</summary>
    public ulong GetPoolIdentity(long pool) => PoolIdentities.GetValueOrDefault(pool);

    private static IEnumerable<PgId> EnumeratePoolPgs(Pool pool) =>
        Enumerable.Range(0, (int)pool.PgNum).Select(seed => new PgId(pool.Id, (uint)seed));
}
