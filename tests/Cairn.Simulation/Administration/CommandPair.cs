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
    private static readonly Case[] Cases = ListCases();

    /// <summary>
    /// This many consecutive seeds run every pair on the same OSD and on different ones, both at once and staggered.
    /// </summary>
    public static int CaseCount => Cases.Length;

    public bool Force { get; init; }

    public static CommandPair FromSeed(ulong seed)
    {
        var random = new SeededRandom(seed ^ 0x9a125);
        Case chosen = Cases[seed % (ulong)Cases.Length];
        bool keepsOrder = random.NextBool(0.5);
        DestructiveCommand first = keepsOrder ? chosen.A : chosen.B;
        DestructiveCommand second = keepsOrder ? chosen.B : chosen.A;
        ClusterOptions cluster = CreateCluster(random);

        int firstOsd = random.NextBelow(cluster.OsdCount);
        int secondOsd = firstOsd;
        if (!chosen.IsSameOsd)
        {
            int distance = 1 + random.NextBelow(cluster.OsdCount - 1);
            secondOsd = (firstOsd + distance) % cluster.OsdCount;
        }

        long gapUs = 0;
        if (chosen.IsStaggered)
        {
            int maxGapUs = random.Pick([100_000, 500_000, 2_000_000]);
            gapUs = random.NextInRange(1, maxGapUs);
        }

        var pair = new CommandPair(cluster, first, firstOsd, second, secondOsd, gapUs, FailedOsd: null);
        return pair with { FailedOsd = pair.PickFailedOsd(random) };
    }

    public override string ToString()
    {
        string failure = FailedOsd is null ? "" : $", osd.{FailedOsd} has failed";
        return $"'{First.Name}' for osd.{FirstOsd} and, {GapUs} us later, '{Second.Name}' for osd.{SecondOsd}; "
            + $"{Cluster.OsdCount} OSDs, {Cluster.OsdsPerHost} per host, size {Cluster.PoolSize}{failure}";
    }

    private static Case[] ListCases()
    {
        IReadOnlyList<DestructiveCommand> commands = DestructiveCommand.All;
        List<Case> cases = [];
        for (int i = 0; i < commands.Count; i++)
        {
            for (int j = i; j < commands.Count; j++)
            {
                cases.Add(new Case(commands[i], commands[j], IsSameOsd: true, IsStaggered: true));
                cases.Add(new Case(commands[i], commands[j], IsSameOsd: true, IsStaggered: false));
                cases.Add(new Case(commands[i], commands[j], IsSameOsd: false, IsStaggered: true));
                cases.Add(new Case(commands[i], commands[j], IsSameOsd: false, IsStaggered: false));
            }
        }

        return [.. cases];
    }

    private int? PickFailedOsd(SeededRandom random)
    {
        if (AppliesOnlyToDownOsd(First) && random.NextBool(0.7))
        {
            return FirstOsd;
        }

        if (AppliesOnlyToDownOsd(Second) && random.NextBool(0.7))
        {
            return SecondOsd;
        }

        return random.NextBool(0.2) ? random.NextBelow(Cluster.OsdCount) : null;
    }

    private static bool AppliesOnlyToDownOsd(DestructiveCommand command) => command.Name is "osd rm" or "osd destroy";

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

    private readonly record struct Case(DestructiveCommand A, DestructiveCommand B, bool IsSameOsd, bool IsStaggered);
}
