using Cairn.Monitor.State.Liveness;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Remedies;

/// <summary>The definition of a history with an administrator: a cluster, and what happens to it.</summary>
public sealed record RemedyScenario
{
    public required ClusterOptions Cluster { get; init; }

    /// <summary>The incidents, in the order in which they occur.</summary>
    public required IReadOnlyList<Incident> Incidents { get; init; }

    /// <summary>The longest time between two incidents.</summary>
    public long IncidentGapMaxUs { get; init; }

    /// <summary>The fraction of the fullest disk that is used at first, or 0 if the disks have no limit.</summary>
    public double UsedRatio { get; init; }

    /// <summary>The probability of a mistake whenever the administrator sees an intact OSD that is down.</summary>
    public double MistakeShare { get; init; }

    /// <summary>
    /// Whether the administrator gives up lost disks without waiting for the intact ones, and accepts a loss as soon as
    /// the last of those is up, without looking at health again.
    /// </summary>
    public bool AcceptsLossHastily { get; init; }

    public int HostCount => Cluster.OsdCount / Cluster.OsdsPerHost;

    public string PoolProfile =>
        Cluster.DataShards > 0
            ? $"erasure {Cluster.DataShards}+{Cluster.PoolSize - Cluster.DataShards}"
            : $"replicated {Cluster.PoolSize}";

    public static RemedyScenario FromSeed(ulong seed)
    {
        var random = new SeededRandom(seed ^ 0xad31);
        ClusterOptions cluster = CreateCluster(random);
        int incidentCount = random.Pick([1, 2, 2, 3, 3, 4, 5]);
        return new RemedyScenario
        {
            Cluster = cluster,
            Incidents = [.. Enumerable.Range(0, incidentCount).Select(_ => PickIncident(random))],
            IncidentGapMaxUs = random.Pick([1_000, 2_000_000, 6_000_000, 15_000_000]),
            UsedRatio = random.Pick([0, 0, 0, 0, 0.3, 0.55, 0.8, 0.96]),
            MistakeShare = random.Pick([0, 0, 0.3]),
            AcceptsLossHastily = random.NextBool(0.5),
        };
    }

    public override string ToString() =>
        $"{HostCount} host(s) with {Cluster.OsdsPerHost} OSD(s) each, {PoolProfile}, {string.Join(", ", Incidents)}";

    private static ClusterOptions CreateCluster(SeededRandom random)
    {
        int hosts = random.Pick([1, 3, 4, 7]);
        int osdsPerHost = hosts switch
        {
            1 => random.Pick([2, 3, 4, 5]),
            7 => random.Pick([1, 1, 1, 2]),
            _ => random.Pick([1, 2]),
        };

        // On a single host, the failure domain is the disk.
        int domains = hosts == 1 ? osdsPerHost : hosts;
        Profile[] all = [new(0, 2), new(0, 3), new(0, 3), new(2, 3), new(2, 4), new(3, 5), new(4, 6)];
        Profile profile = random.Pick(Array.FindAll(all, profile => profile.Size <= domains));
        return new ClusterOptions
        {
            OsdCount = hosts * osdsPerHost,
            OsdsPerHost = osdsPerHost,
            PoolSize = profile.Size,
            DataShards = profile.DataShards,
            StripeUnitBytes = profile.DataShards > 0 ? 64 : 0,
            PoolMinSize = 0, // The monitors choose their default.
            PgCount = random.Pick([4u, 8u]),
            HasClockErrors = false,
            ReportsPgStats = true,
            ReportIntervalUs = 1_000_000,
            Liveness = new LivenessOptions
            {
                DownOutIntervalMs = random.Pick([6_000, 300_000]),
                ReportLifetimeMs = 6_000,
                ReportTimeoutMs = 6_000,
            },
            // The administrator waits for seconds where a remedy asks for minutes, so the grace period is shorter too.
            Pg = ScenarioGenerator.CreatePgOptions(random) with { ReadErrorGraceMs = 1000 },
        };
    }

    private static Incident PickIncident(SeededRandom random) =>
        random.NextBelow(20) switch
        {
            < 5 => Incident.DiskLoss,
            < 8 => Incident.HostLoss,
            < 11 => Incident.OsdCrash,
            < 14 => Incident.HostOutage,
            < 17 => Incident.Corruption,
            17 => Incident.BrokenLinks,
            18 => Incident.ForgottenFlag,
            _ => Incident.NeedlessMarkOut,
        };

    private readonly record struct Profile(int DataShards, int Size);
}
