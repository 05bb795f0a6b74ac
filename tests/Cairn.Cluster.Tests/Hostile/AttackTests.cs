using System.Diagnostics;
using System.Globalization;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Objects;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// One client attacks the cluster while the others must still be served. Here, all attacks run together briefly against
/// low limits. <c>scripts/soak hostile transport</c> runs each one separately against the default limits, and prints
/// its impact on other clients.
/// </summary>
[Soak]
public sealed class AttackTests
{
    private const long MonitorGrowthMax = 256 << 20;

    /// <summary>The default osd_memory_target plus 25 %.</summary>
    private const long OsdMemoryMax = 640 << 20;

    private static readonly string? SoakSeconds = Environment.GetEnvironmentVariable("CAIRN_HOSTILE_SECONDS");

    /// <summary>The cluster has no osd.9.</summary>
    public static TheoryData<string> Entities =>
        SoakSeconds is null ? ["osd.9"] : ["client.none", "client.reader", "osd.9"];

    [Fact]
    public async Task A_client_that_exhausts_resources_does_not_lock_others_out_and_is_named_in_health()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1,
            osds: 1,
            "ms_max_connections=64",
            "ms_max_control_connections=16"
        );
        await using CairnClient other = await PrepareAsync(cluster);
        using Attacker attacker = CreateAttacker(
            cluster,
            other,
            "client.reader",
            connectionCount: 50,
            other.Config.MonitorHosts[0]
        );
        using CancellationTokenSource stop = new();
        // Skip silent connections, which occupy each slot for a second. With so few slots and so many of them, getting
        // a slot would be a matter of luck.
        Task attacks = Task.WhenAll(
            attacker.Attacks.Where(static a => a.Name != "silent connections").Select(a => a.Run(stop.Token))
        );
        try
        {
            string[] shortages = ["data connections", "gRPC connections", "gRPC calls"];
            HashSet<string> reported = [];
            await Hang.UntilAsync(
                () => cluster.CairnAsync("health", "detail"),
                health =>
                {
                    reported.UnionWith(
                        shortages.Where(s =>
                            health.Contains(
                                $"{s} from clients has been reached; top consumer: client.reader",
                                StringComparison.Ordinal
                            )
                        )
                    );
                    return reported.Count == shortages.Length;
                }
            );

            await using CairnClient newcomer = await cluster.ConnectAsync();
            await (await newcomer.OpenPoolAsync("p")).WriteFullAsync("o", new byte[1 << 20]).WaitAsync(Hang.Limit);
            RequireBoundedMemory(cluster, monitorBefore: 128 << 20);
        }
        finally
        {
            await stop.CancelAsync();
            await attacks;
        }
    }

    [Theory]
    [MemberData(nameof(Entities))]
    public async Task Each_attack_is_survived_individually(string entity)
    {
        await using TestCluster cluster = await (
            SoakSeconds is null
                ? TestCluster.StartAsync(mons: 1, osds: 1)
                : TestCluster.StartAsync(mons: 3, osds: 1, "mon_election_timeout=300ms", "ms_connect_timeout=5s")
        );
        await using CairnClient other = await PrepareAsync(cluster);
        PoolContext pool = await other.OpenPoolAsync("p");
        string leader = await cluster.GetLeaderAsync();
        HostPort at = HostPort.Parse(other.Map.Monitors.FindMember(leader["mon.".Length..])!.Address);
        using Attacker attacker = CreateAttacker(
            cluster,
            other,
            entity,
            connectionCount: SoakSeconds is null ? 10 : 2500,
            at
        );
        TimeSpan each =
            TimeSpan.FromSeconds(double.Parse(SoakSeconds ?? "1", CultureInfo.InvariantCulture))
            / attacker.Attacks.Count();
        long before = cluster.GetPeakMemory("mon.");
        Console.WriteLine($"{entity, -14} {"no attack", -20} {await MeasureAsync(pool, each)}");
        foreach ((string name, Func<CancellationToken, Task> run) in attacker.Attacks)
        {
            using CancellationTokenSource stop = new();
            Task attack = run(stop.Token);
            string figures = await MeasureAsync(pool, each);
            await using (CairnClient newcomer = await cluster.ConnectAsync())
            {
                await (await newcomer.OpenPoolAsync("p")).WriteFullAsync("o", new byte[1 << 20]).WaitAsync(Hang.Limit);
            }

            await stop.CancelAsync();
            await attack;
            Console.WriteLine(
                $"{entity, -14} {name, -20} {figures}, OSD peak {cluster.GetPeakMemory("osd.") >> 20} MiB, "
                    + $"monitor peak +{(cluster.GetPeakMemory("mon.") - before) >> 20} MiB"
            );
            Assert.Equal(leader, await cluster.GetLeaderAsync());
        }

        RequireBoundedMemory(cluster, before);
        await cluster.WaitForAsync("the warning to clear", static s =>
            s.Health.Checks.All(static c => c.Code != "CLIENT_CONNECTIONS_REJECTED")
        );
    }

    private static async Task<CairnClient> PrepareAsync(TestCluster cluster)
    {
        await cluster.CreatePoolAsync("p", size: 1, pgs: 1);
        await cluster.CairnAsync("auth", "add", "client.reader", "mon", "allow r", "osd", "allow r pool=p");
        CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("p");
        await pool.WriteFullAsync("large", new byte[4 << 20]);
        await pool.WriteFullAsync("small", new byte[4096]);
        await pool.SetOmapAsync(
            "omap",
            Enumerable
                .Range(0, 1000)
                .Select(static i => KeyValuePair.Create($"k{i}", (ReadOnlyMemory<byte>)new byte[1]))
        );
        return client;
    }

    private static Attacker CreateAttacker(
        TestCluster cluster,
        CairnClient client,
        string entity,
        int connectionCount,
        HostPort monitor
    )
    {
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, entity);
        using ClusterCa ca = ClusterCa.Open(config.TlsDirectory);
        ca.Issue(config.TlsDirectory, config.Entity, TimeProvider.System);
        ObjectId large = new(client.Map.FindPool("p")!.Id, "", "large");
        return new Attacker(config, client.Map, large, monitor, connectionCount);
    }

    /// <summary>Measures the latency of sequential 4 KiB reads.</summary>
    private static async Task<string> MeasureAsync(PoolContext pool, TimeSpan duration)
    {
        List<double> ms = [];
        for (Stopwatch all = Stopwatch.StartNew(); ms.Count == 0 || all.Elapsed < duration; )
        {
            long start = Stopwatch.GetTimestamp();
            await pool.ReadAsync("small").WaitAsync(Hang.Limit);
            ms.Add(Stopwatch.GetElapsedTime(start).TotalMilliseconds);
        }

        ms.Sort();
        return FormattableString.Invariant(
            $"{ms.Count, 7} reads, p99 {ms[ms.Count * 99 / 100], 7:0.00} ms, slowest {ms[^1], 5:0} ms"
        );
    }

    private static void RequireBoundedMemory(TestCluster cluster, long monitorBefore)
    {
        Assert.InRange(cluster.GetPeakMemory("osd."), 0, OsdMemoryMax);
        Assert.InRange(cluster.GetPeakMemory("mon.") - monitorBefore, long.MinValue, MonitorGrowthMax);
    }
}
