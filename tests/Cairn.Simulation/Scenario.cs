using Cairn.Pg;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

/// <summary>The definition of a simulation: a cluster, its workloads, and its faults.</summary>
public sealed partial record Scenario
{
    public required ClusterOptions Cluster { get; init; }

    public required IWorkload Workload { get; init; }

    /// <summary>A workload that writes to objects while snapshots are created, or null.</summary>
    public SnapshotWorkload? Snapshots { get; init; }

    /// <summary>
    /// The workload of a replicated pool that shares the OSDs of an erasure-coded main pool, or null.
    /// </summary>
    public ObjectWorkload? ReplicatedNeighbor { get; init; }

    public required IReadOnlyList<IFault> Faults { get; init; }

    /// <summary>The simulated duration of the fault phase, in microseconds.</summary>
    public long FaultsUs { get; init; } = 60_000_000;

    /// <summary>
    /// The time after the last fault is healed within which all PGs must be clean and all operations answered.
    /// </summary>
    public long CleanWithinUs { get; init; } = 120_000_000;

    /// <summary>
    /// Whether disks are lost with the only replica of some data. Acknowledged writes may then be lost, but the cluster
    /// must still recover.
    /// </summary>
    public bool IsDisaster { get; init; }

    /// <summary>Derives a scenario from a seed: sizes, speeds and a mix of faults.</summary>
    public static Scenario FromSeed(ulong seed) => FromSeed(seed, ScenarioOverrides.None);

    public static Scenario FromSeed(ulong seed, ScenarioOverrides limits)
    {
        if (limits.IsHalfErasure)
        {
            // Volumes have no xattrs, so the erasure-coded half runs the object workload.
            limits =
                seed % 2 == 0
                    ? limits with
                    {
                        Erasure = true,
                        Volumes = limits.Volumes ?? false,
                    }
                    : limits with
                    {
                        Erasure = false,
                    };
        }

        bool isErasure = limits.Erasure ?? (limits.Osds is null && new SeededRandom(seed ^ 0xe2a5).NextBool(0.15));
        var libraryRandom = new SeededRandom(seed ^ 0x7012e5);
        if (limits.Buckets)
        {
            return CreateBucketScenario(libraryRandom, limits);
        }

        if (
            (
                limits.Leases ? CreateLeaseScenario(libraryRandom, limits) : CreateVolumeScenario(libraryRandom, limits)
            ) is
            { } library
        )
        {
            return isErasure ? WithErasureCoding(library, new SeededRandom(seed ^ 0xec0de), limits) : library;
        }

        var random = new SeededRandom(seed ^ 0x5ce7a410);
        int drawnOsds = (int)random.NextInRange(5, 9);
        int osds = limits.Osds ?? drawnOsds;
        int size = random.NextBool(0.7) ? 3 : (int)random.NextInRange(2, 4);
        bool drawnDisaster = random.NextBool(0.06);
        bool isDisaster = limits.Disaster ?? drawnDisaster;
        bool isBusy = random.NextBool(0.15);
        var scenario = new Scenario
        {
            Cluster = new ClusterOptions
            {
                OsdCount = osds,
                PoolSize = size,
                PoolMinSize =
                    size == 2 || isDisaster ? 1
                    : size == 4 ? 3
                    : 2,
                PgCount = isBusy ? 1 : (uint)random.NextInRange(1, 5),
                LateMapShare = random.NextBool(0.3) ? 0.3 : 0.05,
                DownOutIntervalUs = random.NextInRange(4_000_000, 20_000_000),
                Network = new NetworkOptions
                {
                    DelayMaxUs = random.NextInRange(200, 5_000),
                    SlowShare = random.NextBool(0.3) ? 0.05 : 0.005,
                },
                Disk = new DiskOptions
                {
                    FlushMaxUs = random.NextInRange(1_000, 20_000),
                    SlowShare = random.NextBool(0.3) ? 0.05 : 0.005,
                },
                Pg = CreatePgOptions(random),
            },
            Workload = new ObjectWorkload(
                Clients: (int)random.NextInRange(2, 4),
                Objects: (int)random.NextInRange(8, 40),
                Outstanding: isBusy ? 8 : (int)random.NextInRange(1, 3),
                ThinkMaxUs: random.NextInRange(100_000, 600_000) * (isBusy ? 3 : 1),
                LargeBytes: 10_000
            )
            {
                Readers = random.NextBool(0.5) ? (int)random.NextInRange(1, 2) : 0,
            },
            Faults = isDisaster
                ? CreateDisasterFaults(random)
                : CreateFaults(random, limits.Faults, (uint)random.NextInRange(4, 12), mayLoseDisks: size > 2),
            IsDisaster = isDisaster,
            FaultsUs = (limits.Seconds ?? 60) * 1_000_000L,
        };
        scenario = random.NextBool(0.15) ? WithShortLog(scenario, random) : scenario;
        scenario = isErasure ? WithErasureCoding(scenario, new SeededRandom(seed ^ 0xec0de), limits) : scenario;
        scenario = WithLateActivations(scenario, new SeededRandom(seed ^ 0x1a7e), limits);
        return scenario with
        {
            Cluster = WithMapTrimming(scenario.Cluster, random) with { ResetShare = random.NextBool(0.6) ? 0.2 : 0 },
            Faults = isDisaster
                ? scenario.Faults
                : [.. scenario.Faults, .. CreateAuthFaults(new SeededRandom(seed ^ 0x2e70ced), limits)],
            Snapshots = CreateSnapshotWorkload(new SeededRandom(seed ^ 0x54a95407), isDisaster, limits),
        };
    }

    /// <summary>The units are tiny, so that the objects of the workloads span several stripes.</summary>
    private static Scenario WithErasureCoding(Scenario scenario, SeededRandom random, ScenarioOverrides limits)
    {
        (int k, int m) = random.Pick<(int, int)>([(2, 1), (2, 1), (2, 2), (4, 2), (4, 2), (8, 3)]);
        return scenario with
        {
            Cluster = scenario.Cluster with
            {
                OsdCount = limits.Osds ?? (k + m + (int)random.NextInRange(1, 3)),
                PoolSize = k + m,
                PoolMinSize = Math.Min(k + 1, k + m - 1),
                DataShards = k,
                StripeUnitBytes = 1 << (int)random.NextInRange(2, 9),
                Pg = scenario.Cluster.Pg with { MinPendingObjectBytes = 1 << (int)random.NextInRange(0, 12) },
            },

            // A volume workload adds its own replicated pool.
            ReplicatedNeighbor =
                scenario.Workload is ObjectWorkload
                    ? new ObjectWorkload(
                        Clients: 2,
                        Objects: 8,
                        Outstanding: 1,
                        ThinkMaxUs: 1_500_000,
                        LargeBytes: 6_000
                    )
                    : null,

            // With a single parity shard, a write while one OSD is down has no redundancy, and may outlive a lost disk.
            Faults = [.. scenario.Faults.Where(f => m > 1 || scenario.IsDisaster || f is not DiskLossFault)],
        };
    }

    /// <summary>
    /// Makes the OSDs, the monitors, or neither trim maps within a minute, as a real cluster does within weeks.
    /// </summary>
    private static ClusterOptions WithMapTrimming(ClusterOptions cluster, SeededRandom random)
    {
        uint kept = (uint)random.NextInRange(5, 60);
        bool monitorsTrim = random.NextBool(0.5);
        return cluster with
        {
            ShardCount = (int)random.NextInRange(1, 3),
            OsdMapsMax = random.NextBool(0.5) ? (int)random.NextInRange(3, 30) : cluster.OsdMapsMax,
            MonitorMapsMin = monitorsTrim ? kept : cluster.MonitorMapsMin,
            MonitorMapsMax = monitorsTrim && random.NextBool(0.5) ? kept * 2 : cluster.MonitorMapsMax,
        };
    }

    /// <summary>Adds late activations to some of the scenarios in which PGs both move and split.</summary>
    private static Scenario WithLateActivations(Scenario scenario, SeededRandom random, ScenarioOverrides limits)
    {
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

        var fault = new LateActivationFault(random.NextInRange(3_000_000, 10_000_000));
        return scenario with { Faults = [.. scenario.Faults, fault] };
    }

    /// <summary>These faults use a separate generator, so that runs without them are unaffected.</summary>
    private static IEnumerable<IFault> CreateAuthFaults(SeededRandom random, ScenarioOverrides limits)
    {
        IFault[] faults =
        [
            new KeyRevocationFault(random.NextInRange(2_000_000, 5_000_000)),
            new CapabilityRemovalFault(random.NextInRange(2_000_000, 5_000_000)),
        ];
        return faults.Where(f =>
            limits.Faults.Count == 0 ? random.NextBool(0.08) : limits.Faults.Contains(f.GetType().Name)
        );
    }

    private static SnapshotWorkload? CreateSnapshotWorkload(
        SeededRandom random,
        bool isDisaster,
        ScenarioOverrides limits
    )
    {
        bool drawnWithout = random.NextBool(0.5);
        bool hasSnapshots = limits.Snapshots ?? !drawnWithout;
        if (isDisaster || !hasSnapshots)
        {
            return null;
        }

        return new SnapshotWorkload(
            writers: (int)random.NextInRange(1, 3),
            objects: (int)random.NextInRange(2, 8),
            meanGapUs: random.NextInRange(300_000, 4_000_000)
        );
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
        };
        return scenario with
        {
            Cluster = scenario.Cluster with { PgCount = 1, Pg = pg },
            Faults =
            [
                .. scenario.Faults,
                new DroppedReplyFault(
                    random.NextInRange(2_000_000, 8_000_000),
                    random.NextInRange(2_000_000, 15_000_000)
                ),
            ],
        };
    }

    // Use short logs and small chunks, so that trimming, backfill and partial objects occur within a minute.
    private static PgOptions CreatePgOptions(SeededRandom random)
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

    private static IReadOnlyList<IFault> CreateDisasterFaults(SeededRandom random) =>
        [
            new DiskLossFault(random.NextInRange(3_000_000, 12_000_000), isDisaster: true),
            new OsdKillFault(
                random.NextInRange(2_000_000, 10_000_000),
                random.NextInRange(2_000_000, 8_000_000),
                allShare: 0
            ),
            new OsdAdminFault(random.NextInRange(2_000_000, 10_000_000)),
            new SlowDiskFault(random.NextInRange(2_000_000, 8_000_000), random.NextInRange(1_000_000, 10_000_000)),
            new MarkUnfoundLostFault(),
        ];

    private static IReadOnlyList<IFault> CreateFaults(
        SeededRandom random,
        IReadOnlyList<string> only,
        uint pgNumMax,
        bool mayLoseDisks
    )
    {
        var faults = new List<IFault>();
        void MaybeAdd(double share, Func<IFault> create)
        {
            if (only.Count == 0 ? random.NextBool(share) : share > 0)
            {
                IFault fault = create();
                faults.AddRange(only.Count == 0 || only.Contains(fault.GetType().Name) ? [fault] : []);
            }
        }

        // If OSDs fail, a corrupt replica may be the last one, and then there are no guarantees.
        bool isQuiet = only.Count == 0 ? random.NextBool(0.08) : only.Contains(nameof(BitRotFault));
        double busy = isQuiet ? 0 : 1;
        MaybeAdd(0.7 * busy, () =>
            new OsdKillFault(
                random.NextInRange(2_000_000, 15_000_000),
                random.NextInRange(3_000_000, 25_000_000),
                random.NextBool(0.3) ? 0.2 : 0
            )
        );
        MaybeAdd(0.4 * busy, () =>
            new OsdPauseFault(random.NextInRange(3_000_000, 15_000_000), random.NextInRange(1_000_000, 10_000_000))
        );
        MaybeAdd(0.5 * busy, () =>
            new PartitionFault(random.NextInRange(3_000_000, 15_000_000), random.NextInRange(1_000_000, 12_000_000))
        );
        MaybeAdd(0.4, () => new ConnectionResetFault(random.NextInRange(100_000, 3_000_000)));
        MaybeAdd(0.3, () =>
            new SlowDiskFault(random.NextInRange(3_000_000, 15_000_000), random.NextInRange(1_000_000, 10_000_000))
        );
        MaybeAdd(0.5 * busy, () => new OsdAdminFault(random.NextInRange(2_000_000, 10_000_000)));
        MaybeAdd(0.25 * busy, () =>
            new StalePrimaryFault(random.NextInRange(3_000_000, 12_000_000), random.NextInRange(2_000_000, 10_000_000))
        );
        MaybeAdd(0.25 * busy, () =>
            new InterruptedRecoveryFault(
                random.NextInRange(2_000_000, 10_000_000),
                random.NextInRange(1_000_000, 5_000_000)
            )
        );
        MaybeAdd(0.2, () =>
            new QuorumLossFault(random.NextInRange(8_000_000, 20_000_000), random.NextInRange(1_000_000, 8_000_000))
        );
        MaybeAdd(0.3, () => new PgSplitFault(random.NextInRange(8_000_000, 20_000_000), pgNumMax));
        MaybeAdd(isQuiet ? 0.8 : 0, () => new BitRotFault(random.NextInRange(1_000_000, 6_000_000)));
        // A disk is lost only when all other replicas have its data, but they may be down while it is backfilled.
        MaybeAdd(mayLoseDisks && !faults.Any(static f => f is BitRotFault) ? 0.3 : 0, () =>
            new DiskLossFault(random.NextInRange(5_000_000, 15_000_000), isDisaster: false)
        );
        MaybeAdd(0.2, () =>
            new FullDiskFault(random.NextInRange(4_000_000, 15_000_000), random.NextInRange(1_000_000, 10_000_000))
        );
        MaybeAdd(0.15 * busy, () =>
            new HostOutageFault(random.NextInRange(8_000_000, 20_000_000), random.NextInRange(5_000_000, 25_000_000))
        );
        MaybeAdd(0.3, () => new ClockSkewFault(random.NextInRange(2_000_000, 15_000_000)));
        MaybeAdd(0.2, () => new BlocklistFault(random.NextInRange(10_000_000, 40_000_000)));
        MaybeAdd(0.1, () =>
            new PoolRemovalFault(random.NextInRange(5_000_000, 20_000_000), random.NextInRange(3_000_000, 12_000_000))
        );
        MaybeAdd(0.1, () =>
            new MissingPoolFault(random.NextInRange(5_000_000, 20_000_000), random.NextInRange(100_000, 5_000_000))
        );
        MaybeAdd(0.2, () =>
            new MonitorRollbackFault(
                random.NextInRange(5_000_000, 20_000_000),
                random.NextInRange(1_000_000, 8_000_000)
            )
        );
        return faults;
    }
}
