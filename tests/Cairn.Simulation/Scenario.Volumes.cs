using Cairn.Simulation.Buckets;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;
using Cairn.Simulation.Volumes;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation;

// This part of the class derives the scenarios of the libraries. Their clusters are small, because their subject is not
// the PGs.
public sealed partial record Scenario
{
    private const double VolumeShare = 0.3;

    private static Scenario CreateLeaseScenario(SeededRandom random, ScenarioOverrides limits)
    {
        Scenario basis = CreateVolumeScenario(random, limits with { Volumes = true, Seconds = limits.Seconds ?? 25 })!;
        return basis with
        {
            Workload = new LeaseWorkload((int)random.NextInRange(2, 4), random.NextInRange(2_000_000, 12_000_000)),
            Faults =
            [
                .. basis.Faults.Where(static f => f is not MonitorRecoveryFault),
                .. CreateFaults(random, limits.Faults, pgNumMax: 4, mayLoseDisks: false)
                    .Where(f =>
                        f is OsdKillFault or OsdAdminFault or StalePrimaryFault
                        && basis.Faults.All(b => b.GetType() != f.GetType())
                    ),
            ],
        };
    }

    private static Scenario CreateBucketScenario(SeededRandom random, ScenarioOverrides limits)
    {
        Scenario basis = CreateLeaseScenario(random, limits with { Seconds = limits.Seconds ?? 15 });
        IFault[] faults = random.NextBool(0.5) ? [] : [.. basis.Faults.Where(static f => f is not FullDiskFault)];
        return basis with
        {
            Workload = new BucketWorkload(
                (int)random.NextInRange(2, 3),
                isVersioned: random.NextBool(0.5),
                faults.Length > 0,
                random.NextInRange(500_000, 4_000_000)
            ),
            Faults = faults,
        };
    }

    /// <returns>Null if the seed is not one of a volume scenario.</returns>
    private static Scenario? CreateVolumeScenario(SeededRandom random, ScenarioOverrides limits)
    {
        bool drawnVolumes = random.NextBool(VolumeShare);
        if (!(limits.Volumes ?? (drawnVolumes && limits.Disaster != true)))
        {
            return null;
        }

        // The faults that are left out make a guest's I/O fail for good.
        double share = random.NextBool(0.4) ? 0.6 : 0.2;
        IFault[] faults =
        [
            .. CreateFaults(random, limits.Faults, pgNumMax: 4, mayLoseDisks: false)
                .Where(static f => f is not (BlocklistFault or PoolRemovalFault or MissingPoolFault or BitRotFault))
                .Where(_ => limits.Faults.Count > 0 || random.NextBool(share)),
        ];
        bool isLong = random.NextBool(0.25); // Only then can a frozen process outlive its handles.
        if (
            limits.Faults.Count > 0
                ? limits.Faults.Contains(nameof(MonitorRecoveryFault))
                : random.NextBool(isLong ? 0.4 : 0.1)
        )
        {
            // Each recovery suspends the destructive commands for at least 15 seconds.
            faults =
            [
                .. faults,
                new MonitorRecoveryFault(isLong ? 25_000_000 : 10_000_000, random.Pick([1_000_000L, 12_000_000L])),
            ];
        }

        return new Scenario
        {
            Cluster = new ClusterOptions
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
                Pg = CreatePgOptions(random) with { RecoveryChunkBytes = 16 << 10 },
            },
            Workload = new VolumeWorkload(
                hosts: (int)random.NextInRange(2, 3),
                meanGapUs: random.NextInRange(700_000, 1_500_000) * (isLong ? 2 : 1),
                hasSecondPool: random.NextBool(0.4),
                hasFullDisks: faults.Any(static f => f is FullDiskFault),
                hasServers: random.NextBool(0.35)
            ),
            Faults = faults,
            FaultsUs = (limits.Seconds ?? (isLong ? 60 : 18)) * 1_000_000L,
        };
    }
}
