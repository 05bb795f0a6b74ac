using Cairn.Simulation.Attachments;
using Cairn.Simulation.Buckets;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;
using Cairn.Simulation.Volumes;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

/// <summary>
/// Derives the scenarios that test the client libraries: volumes, locks and watches, and S3 buckets. Their clusters are
/// small, because their subject is not the PGs.
/// </summary>
internal static class LibraryScenarioGenerator
{
    private const double VolumeShare = 0.3;
    private const uint PgNumMax = 4;

    /// <summary>Every attachment scenario draws from these commands.</summary>
    private static readonly DiskCommand[] AttachmentCommands =
    [
        DiskCommand.Move,
        DiskCommand.Synchronize,
        DiskCommand.FailOver,
        DiskCommand.Publish,
        DiskCommand.Unpublish,
        DiskCommand.BreakLock,
        DiskCommand.Flatten,
        DiskCommand.Snapshot,
        DiskCommand.Grow,
    ];

    /// <summary>Only half of the scenarios also draw from these, because they make races among the others rarer.</summary>
    private static readonly DiskCommand[] OtherDiskCommands =
    [
        .. Enum.GetValues<DiskCommand>().Except(AttachmentCommands),
    ];

    /// <returns>Null if the seed is not one of a volume scenario.</returns>
    public static Scenario? DrawVolumeScenario(SeededRandom random, ScenarioOverrides limits)
    {
        bool drawnVolumes = random.NextBool(VolumeShare);
        bool isVolumeScenario = limits.Volumes ?? (drawnVolumes && limits.Disaster != true);
        if (!isVolumeScenario)
        {
            return null;
        }

        List<IFault> faults = CreateVolumeFaults(random, limits);

        // Only in a long scenario can a frozen process outlive its handles.
        bool isLong = random.NextBool(0.25);
        if (HasMonitorRecovery(random, limits, isLong))
        {
            // Each recovery suspends the destructive commands for at least 15 seconds.
            long meanGapUs = isLong ? 25_000_000 : 10_000_000;
            long loadMaxUs = random.Pick([1_000_000L, 12_000_000L]);
            faults.Add(new MonitorRecoveryFault(meanGapUs, loadMaxUs));
        }

        ClusterOptions cluster = CreateSmallCluster(random, limits);
        var workload = new VolumeWorkload(
            hosts: (int)random.NextInRange(2, 3),
            meanGapUs: random.NextInRange(700_000, 1_500_000) * (isLong ? 2 : 1),
            hasSecondPool: random.NextBool(0.4),
            hasFullDisks: faults.Any(static fault => fault is FullDiskFault),
            hasServers: random.NextBool(0.35)
        );

        int defaultSeconds = isLong ? 60 : 18;
        return new Scenario
        {
            Cluster = cluster,
            Workload = workload,
            Faults = faults,
            FaultsUs = (limits.Seconds ?? defaultSeconds) * 1_000_000L,
        };
    }

    /// <summary>
    /// Creates a scenario of locks and watches. It has the cluster and the faults of a volume scenario, with no monitor
    /// recovery and with a second chance for the faults that change primaries.
    /// </summary>
    public static Scenario CreateLeaseScenario(SeededRandom random, ScenarioOverrides limits)
    {
        ScenarioOverrides volumeLimits = limits with { Volumes = true, Seconds = limits.Seconds ?? 25 };
        Scenario basis = DrawVolumeScenario(random, volumeLimits)!;
        var workload = new LeaseWorkload(
            clients: (int)random.NextInRange(2, 4),
            meanInterruptionUs: random.NextInRange(2_000_000, 12_000_000)
        );

        List<IFault> faults = [.. basis.Faults.Where(static fault => fault is not MonitorRecoveryFault)];
        foreach (IFault candidate in FaultGenerator.CreateFaults(random, limits.Faults, PgNumMax, mayLoseDisks: false))
        {
            bool changesPrimaries = candidate is OsdKillFault or OsdAdminFault or StalePrimaryFault;
            bool isInBasis = basis.Faults.Any(fault => fault.GetType() == candidate.GetType());
            if (changesPrimaries && !isInBasis)
            {
                faults.Add(candidate);
            }
        }

        return basis with
        {
            Workload = workload,
            Faults = faults,
        };
    }

    /// <summary>
    /// Creates a scenario of S3 gateways. It has either no cluster faults, or those of a lease scenario except for full
    /// disks.
    /// </summary>
    public static Scenario CreateBucketScenario(SeededRandom random, ScenarioOverrides limits)
    {
        Scenario basis = CreateLeaseScenario(random, limits with { Seconds = limits.Seconds ?? 15 });
        bool omitsFaults = random.NextBool(0.5);
        IFault[] faults = omitsFaults ? [] : [.. basis.Faults.Where(static fault => fault is not FullDiskFault)];

        var workload = new BucketWorkload(
            gateways: (int)random.NextInRange(2, 3),
            isVersioned: random.NextBool(0.5),
            hasFaults: faults.Length > 0,
            meanInterruptionUs: random.NextInRange(500_000, 4_000_000)
        );
        return basis with { Workload = workload, Faults = faults };
    }

    /// <summary>Creates a scenario of S3 gateways in a cluster that permanently loses data.</summary>
    public static Scenario CreateBucketLossScenario(SeededRandom random, ScenarioOverrides limits)
    {
        bool drawnErasure = random.NextBool(0.3);
        ClusterOptions cluster = CreateSmallCluster(random, limits) with
        {
            OsdCount = limits.Osds ?? (int)random.NextInRange(3, 5),
            ReportsPgStats = true,
            ReportIntervalUs = 1_000_000,
            DownOutIntervalUs = 600_000_000,
        };
        if (limits.Erasure ?? drawnErasure)
        {
            cluster = cluster with { OsdCount = limits.Osds ?? 5, DataShards = 2, PoolSize = 4, PoolMinSize = 2 };
        }

        PermanentLossFault fault = new(meanGapUs: 4_000_000);
        uint indexPgs = random.Pick([1u, 4u, 4u, 8u]);
        return new Scenario
        {
            Cluster = cluster,
            Workload = new BucketLossWorkload(fault, indexPgs, isVersioned: random.NextBool(0.4)),
            Faults = [fault],
            FaultsUs = (limits.Seconds ?? 30) * 1_000_000L,
            IsDisaster = true,
        };
    }

    /// <summary>
    /// Creates a scenario of takeovers, moves, mirrors and publications. It has the cluster and the faults of a volume
    /// scenario, and often lasts long enough for a frozen process to outlive its handles.
    /// </summary>
    public static Scenario CreateAttachmentScenario(SeededRandom random, ScenarioOverrides limits)
    {
        int seconds = limits.Seconds ?? random.Pick([25, 70]);
        Scenario basis = DrawVolumeScenario(random, limits with { Volumes = true, Seconds = seconds })!;

        List<DiskCommand> commands = random.PickSome(AttachmentCommands, random.Pick([0.2, 0.5]));
        commands.Add(random.Pick([DiskCommand.Move, DiskCommand.FailOver, DiskCommand.Publish]));

        bool hasServers = random.NextBool(0.5);
        if (hasServers && random.NextBool(0.6))
        {
            // These commands evict nobody, so they excuse no failure of a guest.
            commands = [DiskCommand.Flatten, random.Pick([DiskCommand.Move, DiskCommand.Snapshot])];
        }

        int guests = (int)random.NextInRange(1, 3);
        long meanGapUs = random.NextInRange(2_000_000, 6_000_000);
        bool isClone = random.NextBool(0.4);
        int servers = hasServers ? (int)random.NextInRange(1, 3) : 0;
        bool hasStrictLock = random.NextBool(0.25);
        if (random.NextBool(0.5))
        {
            commands.AddRange(random.PickSome(OtherDiskCommands, random.Pick([0.2, 0.5])));
        }

        // A restore is allowed on a demoted copy, where it causes a split brain that only a person can resolve.
        if (commands.Contains(DiskCommand.FailOver))
        {
            commands.Remove(DiskCommand.Restore);
        }

        // A standby gets the new name of its source only with the next transfer, but the workload finds it by name.
        if (commands.Contains(DiskCommand.FailOver) || commands.Contains(DiskCommand.Synchronize))
        {
            commands.Remove(DiskCommand.Rename);
        }

        var workload = new AttachmentWorkload(commands, guests, meanGapUs, isClone)
        {
            Servers = servers,
            HasStrictLock = hasStrictLock,
        };

        // The final audit waits for handles to expire, and then for the old data of a move to be purged.
        return basis with
        {
            Workload = workload,
            CleanWithinUs = 240_000_000,
        };
    }

    private static List<IFault> CreateVolumeFaults(SeededRandom random, ScenarioOverrides limits)
    {
        double keptShare = random.NextBool(0.4) ? 0.6 : 0.2;
        IReadOnlyList<IFault> drawn = FaultGenerator.CreateFaults(random, limits.Faults, PgNumMax, mayLoseDisks: false);
        List<IFault> tolerable = [.. drawn.Where(static fault => !FailsGuestIoPermanently(fault))];
        if (limits.Faults.Count > 0)
        {
            return tolerable;
        }

        return random.PickSome(tolerable, keptShare);
    }

    private static bool FailsGuestIoPermanently(IFault fault) =>
        fault is BlocklistFault or PoolRemovalFault or MissingPoolFault or BitRotFault;

    private static bool HasMonitorRecovery(SeededRandom random, ScenarioOverrides limits, bool isLong)
    {
        if (limits.Faults.Count > 0)
        {
            return limits.Faults.Contains(nameof(MonitorRecoveryFault));
        }

        return random.NextBool(isLong ? 0.4 : 0.1);
    }

    private static ClusterOptions CreateSmallCluster(SeededRandom random, ScenarioOverrides limits) =>
        new()
        {
            OsdCount = limits.Osds ?? 3,
            PoolSize = 2,
            PoolMinSize = 1,
            PgCount = (uint)random.NextInRange(1, 3),
            ShardCount = 1,
            ProposeMinUs = 2_000,
            ProposeMaxUs = random.NextBool(0.5) ? 40_000 : 300_000,
            LateMapShare = random.Pick([0.02, 0.1, 0.5]),
            ResetShare = random.NextBool(0.5) ? 0.2 : 0,
            DownOutIntervalUs = random.NextInRange(4_000_000, 20_000_000),
            Network = new NetworkOptions
            {
                DelayMaxUs = random.NextInRange(200, 5_000),
                SlowShare = random.Pick([0.005, 0.05]),
            },
            Disk = new DiskOptions
            {
                FlushMaxUs = random.NextInRange(1_000, 20_000),
                SlowShare = random.Pick([0.005, 0.05]),
            },
            Pg = ScenarioGenerator.CreatePgOptions(random) with { RecoveryChunkBytes = 16 << 10 },
        };
}
