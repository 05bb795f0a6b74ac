using Cairn.Pg;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

/// <summary>
/// Derives a <see cref="Scenario"/> from a seed. Several optional features draw from generators of their own, so that
/// runs without those features are unaffected. Within one generator, reordering the draws changes every run.
/// </summary>
internal static class ScenarioGenerator
{
    // Each of these values is combined with the seed to give an independent generator.
    private const ulong ObjectsSalt = 0x5ce7a410;
    private const ulong LibrarySalt = 0x7012e5;
    private const ulong PoolTypeSalt = 0xe2a5;
    private const ulong ErasureCodingSalt = 0xec0de;
    private const ulong BadBlocksSalt = 0xbadb10c;
    private const ulong LateActivationSalt = 0x1a7e;
    private const ulong AuthFaultsSalt = 0x2e70ced;
    private const ulong SnapshotsSalt = 0x54a95407;
    private const ulong DuplicateCommandsSalt = 0xd0b1e;

    private const double ErasureShare = 0.15;
    private const double BadBlocksShare = 0.3;
    private const double LongOutageShare = 0.3;
    private const double DisasterShare = 0.06;
    private const double BusyShare = 0.15;
    private const double ShortLogShare = 0.15;
    private const double DuplicateCommandsShare = 0.25;

    /// <summary>The erasure code profiles. Those that are listed twice are picked twice as often.</summary>
    private static readonly ErasureProfile[] ErasureProfiles =
    [
        new(K: 2, M: 1),
        new(K: 2, M: 1),
        new(K: 2, M: 2),
        new(K: 4, M: 2),
        new(K: 4, M: 2),
        new(K: 8, M: 3),
    ];

    public static Scenario Generate(ulong seed, ScenarioOverrides limits)
    {
        if (limits.IsHalfErasure)
        {
            limits = ResolveHalfErasure(seed, limits);
        }

        var libraryRandom = new SeededRandom(seed ^ LibrarySalt);
        if (limits.Buckets && limits.Disaster == true)
        {
            return LibraryScenarioGenerator.CreateBucketLossScenario(libraryRandom, limits);
        }

        if (limits.Buckets)
        {
            return LibraryScenarioGenerator.CreateBucketScenario(libraryRandom, limits);
        }

        if (limits.Attachments)
        {
            return LibraryScenarioGenerator.CreateAttachmentScenario(libraryRandom, limits);
        }

        Scenario? library = limits.Leases
            ? LibraryScenarioGenerator.CreateLeaseScenario(libraryRandom, limits)
            : LibraryScenarioGenerator.DrawVolumeScenario(libraryRandom, limits);
        if (library is null)
        {
            return CreateObjectScenario(seed, limits);
        }

        if (!limits.Leases)
        {
            library = WithDuplicateCommands(library, seed, limits);
        }

        return UsesErasureCoding(seed, limits) ? WithErasureCoding(library, seed, limits) : library;
    }

    /// <summary>
    /// Draws options with short logs and small chunks, so that trimming, backfill and partial objects occur within a
    /// minute.
    /// </summary>
    public static PgOptions CreatePgOptions(SeededRandom random)
    {
        int entries = random.NextBool(0.5) ? (int)random.NextInRange(5, 30) : 200;
        return new PgOptions
        {
            MinLogEntries = entries,
            MaxLogEntries = entries * 3,
            LogTrimBatch = (int)random.NextInRange(1, 5),
            DupsTracked = entries * 3 + 1_000,
            RecoveryChunkBytes = 4 << 10,
            RecoveryOmapEntries = 3,
            RecoveryMaxActive = (int)random.NextInRange(1, 4),
            MaxBackfillScan = (int)random.NextInRange(2, 8),
            BackfillRetryMs = 2_000,
            BackfillCheckpointObjects = (int)random.NextInRange(1, 4),
            MaxPrimaryBehind = (int)random.NextInRange(0, 30),
        };
    }

    private static ScenarioOverrides ResolveHalfErasure(ulong seed, ScenarioOverrides limits)
    {
        if (seed % 2 != 0)
        {
            return limits with { Erasure = false };
        }

        // Volumes have no xattrs, so the erasure-coded half runs the object workload.
        return limits with
        {
            Erasure = true,
            Volumes = limits.Volumes ?? false,
        };
    }

    private static bool UsesErasureCoding(ulong seed, ScenarioOverrides limits)
    {
        if (limits.Erasure is not null)
        {
            return limits.Erasure.Value;
        }

        var random = new SeededRandom(seed ^ PoolTypeSalt);
        return limits.Osds is null && random.NextBool(ErasureShare);
    }

    private static Scenario CreateObjectScenario(ulong seed, ScenarioOverrides limits)
    {
        var random = new SeededRandom(seed ^ ObjectsSalt);
        Scenario scenario = CreateBasicScenario(random, limits);
        if (random.NextBool(ShortLogShare))
        {
            scenario = WithShortLog(scenario, random);
        }

        if (UsesErasureCoding(seed, limits))
        {
            scenario = WithErasureCoding(scenario, seed, limits);
        }

        scenario = WithLateActivations(scenario, seed, limits);

        ClusterOptions cluster = WithMapTrimming(scenario.Cluster, random);
        double resetShare = random.NextBool(0.6) ? 0.2 : 0;
        scenario = scenario with { Cluster = cluster with { ResetShare = resetShare } };
        if (scenario.IsDisaster)
        {
            return scenario;
        }

        var authRandom = new SeededRandom(seed ^ AuthFaultsSalt);
        IReadOnlyList<IFault> authFaults = FaultGenerator.CreateAuthFaults(authRandom, limits.Faults);
        SnapshotWorkload? snapshots = CreateSnapshotWorkload(seed, limits);
        scenario = scenario with { Faults = [.. scenario.Faults, .. authFaults], Snapshots = snapshots };
        return WithBadBlocks(scenario, seed, limits);
    }

    /// <summary>Adds bad blocks to some erasure-coded scenarios, unless bit rot already corrupts entire shards.</summary>
    private static Scenario WithBadBlocks(Scenario scenario, ulong seed, ScenarioOverrides limits)
    {
        // The default grace period is longer than a scenario, and other faults can make a block undecodable too.
        PgOptions pg = scenario.Cluster.Pg with { ReadErrorGraceMs = BadBlocksFault.ReadErrorGraceMs };
        scenario = scenario with { Cluster = scenario.Cluster with { Pg = pg } };

        var random = new SeededRandom(seed ^ BadBlocksSalt);
        bool isDrawn = random.NextBool(BadBlocksShare);
        bool isWanted = limits.Faults.Count > 0 ? limits.Faults.Contains(nameof(BadBlocksFault)) : isDrawn;
        if (!isWanted || scenario.Cluster.DataShards == 0 || scenario.Faults.OfType<BitRotFault>().Any())
        {
            return scenario;
        }

        var fault = new BadBlocksFault(meanGapUs: random.NextInRange(500_000, 3_000_000), random.NextBool(0.4));
        List<IFault> faults = [.. scenario.Faults, fault];
        bool isOutageDrawn = random.NextBool(LongOutageShare);
        if (limits.Faults.Count > 0 ? limits.Faults.Contains(nameof(LongOutageFault)) : isOutageDrawn)
        {
            faults.Add(new LongOutageFault(meanGapUs: random.NextInRange(2_000_000, 6_000_000)));
        }

        pg = pg with { DamageBlockBytes = StripeChecker.BlockBytes };
        return scenario with { Cluster = scenario.Cluster with { Pg = pg }, Faults = faults };
    }

    /// <summary>Adds duplicate commands to some volume scenarios, whose clients send the most commands.</summary>
    private static Scenario WithDuplicateCommands(Scenario scenario, ulong seed, ScenarioOverrides limits)
    {
        var random = new SeededRandom(seed ^ DuplicateCommandsSalt);
        bool isDrawn = random.NextBool(DuplicateCommandsShare);
        bool isWanted = limits.Faults.Count > 0 ? limits.Faults.Contains(nameof(DuplicateCommandFault)) : isDrawn;
        if (!isWanted)
        {
            return scenario;
        }

        var fault = new DuplicateCommandFault(meanGapUs: 300_000, sessionsPerEntity: (uint)random.NextInRange(1, 6));
        return scenario with { Faults = [.. scenario.Faults, fault] };
    }

    /// <summary>Creates a scenario with the object workload on a replicated pool, and no optional features.</summary>
    private static Scenario CreateBasicScenario(SeededRandom random, ScenarioOverrides limits)
    {
        // A value is drawn even if it is overridden, so that the override does not shift the later draws.
        int drawnOsdCount = (int)random.NextInRange(5, 9);
        int poolSize = random.NextBool(0.7) ? 3 : (int)random.NextInRange(2, 4);
        bool drawnDisaster = random.NextBool(DisasterShare);
        bool isDisaster = limits.Disaster ?? drawnDisaster;

        // A busy scenario directs many concurrent operations at a single PG.
        bool isBusy = random.NextBool(BusyShare);

        var cluster = new ClusterOptions
        {
            OsdCount = limits.Osds ?? drawnOsdCount,
            PoolSize = poolSize,
            PoolMinSize = isDisaster ? 1 : poolSize - 1,
            PgCount = isBusy ? 1 : (uint)random.NextInRange(1, 5),
            LateMapShare = random.NextBool(0.3) ? 0.3 : 0.05,
            DownOutIntervalUs = random.NextInRange(4_000_000, 20_000_000),
            Network = CreateNetworkOptions(random),
            Disk = CreateDiskOptions(random),
            Pg = CreatePgOptions(random),
        };
        ObjectWorkload workload = CreateObjectWorkload(random, isBusy);

        IReadOnlyList<IFault> faults;
        if (isDisaster)
        {
            faults = FaultGenerator.CreateDisasterFaults(random);
        }
        else
        {
            uint pgNumMax = (uint)random.NextInRange(4, 12);
            faults = FaultGenerator.CreateFaults(random, limits.Faults, pgNumMax, mayLoseDisks: poolSize > 2);
        }

        return new Scenario
        {
            Cluster = cluster,
            Workload = workload,
            Faults = faults,
            IsDisaster = isDisaster,
            FaultsUs = (limits.Seconds ?? 60) * 1_000_000L,
        };
    }

    private static NetworkOptions CreateNetworkOptions(SeededRandom random) =>
        new() { DelayMaxUs = random.NextInRange(200, 5_000), SlowShare = random.NextBool(0.3) ? 0.05 : 0.005 };

    private static DiskOptions CreateDiskOptions(SeededRandom random) =>
        new() { FlushMaxUs = random.NextInRange(1_000, 20_000), SlowShare = random.NextBool(0.3) ? 0.05 : 0.005 };

    private static ObjectWorkload CreateObjectWorkload(SeededRandom random, bool isBusy)
    {
        int clients = (int)random.NextInRange(2, 4);
        int objects = (int)random.NextInRange(8, 40);
        int outstanding = isBusy ? 8 : (int)random.NextInRange(1, 3);
        long thinkMaxUs = random.NextInRange(100_000, 600_000) * (isBusy ? 3 : 1);
        int readers = random.NextBool(0.5) ? (int)random.NextInRange(1, 2) : 0;
        return new ObjectWorkload(clients, objects, outstanding, thinkMaxUs, LargeBytes: 10_000) { Readers = readers };
    }

    /// <summary>Shortens the PG logs, so that PGs must reject requests that they may no longer remember.</summary>
    private static Scenario WithShortLog(Scenario scenario, SeededRandom random)
    {
        int entries = (int)random.NextInRange(3, 10);
        PgOptions pg = scenario.Cluster.Pg with
        {
            MinLogEntries = entries,
            MaxLogEntries = entries * 2,
            DupsTracked = entries * 2 + 30,
            ClientsTracked = random.NextBool(0.5) ? (int)random.NextInRange(0, 2) : 100,
        };
        ClusterOptions cluster = scenario.Cluster with { PgCount = 1, Pg = pg };

        var droppedReplies = new DroppedReplyFault(
            meanGapUs: random.NextInRange(2_000_000, 8_000_000),
            lengthMaxUs: random.NextInRange(2_000_000, 15_000_000)
        );
        var delayedRequests = new DelayedRequestFault(
            meanGapUs: random.NextInRange(1_000_000, 4_000_000),
            lengthMaxUs: random.NextInRange(5_000_000, 25_000_000)
        );
        return scenario with { Cluster = cluster, Faults = [.. scenario.Faults, droppedReplies, delayedRequests] };
    }

    /// <summary>
    /// Makes the main pool erasure-coded. Its stripe units are tiny, so that the objects of the workloads span several
    /// stripes.
    /// </summary>
    private static Scenario WithErasureCoding(Scenario scenario, ulong seed, ScenarioOverrides limits)
    {
        var random = new SeededRandom(seed ^ ErasureCodingSalt);
        ErasureProfile profile = random.Pick(ErasureProfiles);
        int poolSize = profile.K + profile.M;
        ClusterOptions cluster = scenario.Cluster with
        {
            OsdCount = limits.Osds ?? (poolSize + (int)random.NextInRange(1, 3)),
            PoolSize = poolSize,
            PoolMinSize = Math.Min(profile.K + 1, poolSize - 1),
            DataShards = profile.K,
            StripeUnitBytes = 1 << (int)random.NextInRange(2, 9),
            Pg = scenario.Cluster.Pg with { MinPendingObjectBytes = 1 << (int)random.NextInRange(0, 12) },
        };

        // Only the object workload gets a neighbor, because a volume workload adds its own replicated pool.
        ObjectWorkload? neighbor = null;
        if (scenario.Workload is ObjectWorkload)
        {
            neighbor = new ObjectWorkload(
                Clients: 2,
                Objects: 8,
                Outstanding: 1,
                ThinkMaxUs: 1_500_000,
                LargeBytes: 6_000
            );
        }

        // With a single parity shard, a write while one OSD is down has no redundancy, and may outlive a lost disk.
        bool mayLoseDisks = profile.M > 1 || scenario.IsDisaster;
        IReadOnlyList<IFault> faults = [.. scenario.Faults.Where(fault => mayLoseDisks || fault is not DiskLossFault)];

        return scenario with
        {
            Cluster = cluster,
            ReplicatedNeighbor = neighbor,
            Faults = faults,
        };
    }

    /// <summary>Adds late activations to some of the scenarios in which PGs both move and split.</summary>
    private static Scenario WithLateActivations(Scenario scenario, ulong seed, ScenarioOverrides limits)
    {
        var random = new SeededRandom(seed ^ LateActivationSalt);
        bool isWanted = limits.Faults.Contains(nameof(LateActivationFault));
        if (limits.Faults.Count == 0)
        {
            bool movesAndSplits =
                scenario.Faults.OfType<OsdAdminFault>().Any() && scenario.Faults.OfType<PgSplitFault>().Any();
            isWanted = movesAndSplits && random.NextBool(0.2);
        }

        if (!isWanted)
        {
            return scenario;
        }

        var fault = new LateActivationFault(meanGapUs: random.NextInRange(3_000_000, 10_000_000));
        return scenario with { Faults = [.. scenario.Faults, fault] };
    }

    /// <summary>
    /// Makes the OSDs, the monitors, or neither trim maps within a minute, as a real cluster does within weeks.
    /// </summary>
    private static ClusterOptions WithMapTrimming(ClusterOptions cluster, SeededRandom random)
    {
        uint keptMaps = (uint)random.NextInRange(5, 60);
        bool monitorsTrim = random.NextBool(0.5);
        return cluster with
        {
            ShardCount = (int)random.NextInRange(1, 3),
            OsdMapsMax = random.NextBool(0.5) ? (int)random.NextInRange(3, 30) : cluster.OsdMapsMax,
            MonitorMapsMin = monitorsTrim ? keptMaps : cluster.MonitorMapsMin,
            MonitorMapsMax = monitorsTrim && random.NextBool(0.5) ? keptMaps * 2 : cluster.MonitorMapsMax,
        };
    }

    /// <returns>Null if the scenario creates no snapshots.</returns>
    private static SnapshotWorkload? CreateSnapshotWorkload(ulong seed, ScenarioOverrides limits)
    {
        var random = new SeededRandom(seed ^ SnapshotsSalt);
        bool drawnWithout = random.NextBool(0.5);
        bool hasSnapshots = limits.Snapshots ?? !drawnWithout;
        if (!hasSnapshots)
        {
            return null;
        }

        return new SnapshotWorkload(
            writers: (int)random.NextInRange(1, 3),
            objects: (int)random.NextInRange(2, 8),
            meanGapUs: random.NextInRange(300_000, 4_000_000)
        );
    }

    /// <summary>The numbers of data shards (K) and parity shards (M) of an erasure-coded pool.</summary>
    private readonly record struct ErasureProfile(int K, int M);
}
