using Cairn.Pg;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Administration;

/// <summary>Two destructive commands, and the cluster in which they race.</summary>
/// <param name="GapUs">
/// The time between the commands. If it is zero, both are checked against one state and proposed in one entry.
/// </param>
/// <param name="FailedOsd">An OSD that fails and is marked out shortly before the commands, or null.</param>
public sealed record CommandPair(
    ClusterOptions Cluster,
    DestructiveCommand First,
    int FirstOsd,
    DestructiveCommand Second,
    int SecondOsd,
    long GapUs,
    int? FailedOsd
)
{
    private static readonly (DestructiveCommand A, DestructiveCommand B, bool IsSameOsd, bool IsStaggered)[] Cases =
    [
        .. from a in DestructiveCommand.All.Index()
        from b in DestructiveCommand.All.Skip(a.Index)
        from isSameOsd in (bool[])[true, false]
        from isStaggered in (bool[])[true, false]
        select (a.Item, b, isSameOsd, isStaggered),
    ];

    /// <summary>
    /// This many consecutive seeds run every pair on the same OSD and on different ones, both at once and staggered.
    /// </summary>
    public static int CaseCount => Cases.Length;

    public bool Force { get; init; }

    public static CommandPair FromSeed(ulong seed)
    {
        var random = new SeededRandom(seed ^ 0x9a125);
        (DestructiveCommand a, DestructiveCommand b, bool isSameOsd, bool isStaggered) = Cases[
            seed % (ulong)Cases.Length
        ];
        (a, b) = random.NextBool(0.5) ? (a, b) : (b, a);
        ClusterOptions cluster = CreateCluster(random);
        int first = random.NextBelow(cluster.OsdCount);
        int second = isSameOsd ? first : (first + 1 + random.NextBelow(cluster.OsdCount - 1)) % cluster.OsdCount;
        long gapUs = isStaggered ? random.NextInRange(1, random.Pick([100_000, 500_000, 2_000_000])) : 0;

        // These two commands apply only to an OSD that is down.
        int? failed =
            a.Name is "osd rm" or "osd destroy" && random.NextBool(0.7) ? first
            : b.Name is "osd rm" or "osd destroy" && random.NextBool(0.7) ? second
            : random.NextBool(0.2) ? random.NextBelow(cluster.OsdCount)
            : null;
        return new CommandPair(cluster, a, first, b, second, gapUs, failed);
    }

    public override string ToString() =>
        $"'{First.Name}' for osd.{FirstOsd} and, {GapUs} us later, '{Second.Name}' for osd.{SecondOsd}; {Cluster.OsdCount} OSDs, "
        + $"{Cluster.OsdsPerHost} per host, size {Cluster.PoolSize}{(FailedOsd is { } osd ? $", osd.{osd} has failed" : "")}";

    // Recovery is slow, so that the second command often arrives while the first is still moving data.
    private static ClusterOptions CreateCluster(SeededRandom random)
    {
        (int hosts, int perHost) = random.Pick([(3, 1), (4, 1), (4, 1), (5, 1), (3, 2)]);
        int size = random.NextBool(0.75) ? 3 : 2;
        int logEntries = random.NextBool(0.5) ? 2 : 200; // A short log forces backfill.
        return new ClusterOptions
        {
            OsdCount = hosts * perHost,
            OsdsPerHost = perHost,
            PoolSize = size,
            PoolMinSize = size - 1,
            PgCount = 4,
            ShardCount = 1,
            ReportsPgStats = true,
            ProposeMinUs = 2_000,
            ProposeMaxUs = random.Pick([10_000, 100_000]),
            Disk = new DiskOptions { ReadMaxUs = 200_000 },
            Pg = new PgOptions
            {
                MinLogEntries = logEntries,
                MaxLogEntries = logEntries,
                LogTrimBatch = 1,
                RecoveryMaxActive = 1,
            },
        };
    }
}
