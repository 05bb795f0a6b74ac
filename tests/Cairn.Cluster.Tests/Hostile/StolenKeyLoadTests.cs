using System.Globalization;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Security;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// With each kind of key, an attacker sends the most expensive requests that it may. Another tenant must keep half of its
/// rate, no daemon may exceed its memory target by more than 25 %, and health must name the attacker.
/// </summary>
/// <remarks>Only <c>scripts/soak hostile</c> tries every kind and checks the rates, which need an idle host.</remarks>
[Soak]
public sealed class StolenKeyLoadTests
{
    /// <summary>The default osd_memory_target plus 25 %. Monitors have no target, and get the same limit.</summary>
    private const long MaxDaemonBytes = 640 << 20;

    private const int ObjectBytes = 4 << 20;
    private const int Connections = 500;

    private static readonly string? SoakSeconds = Environment.GetEnvironmentVariable("CAIRN_HOSTILE_SECONDS");

    private readonly List<string> _failures = [];
    private bool _wasNamed;

    public static TheoryData<string> Kinds => [.. GetKindNames()];

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task A_key_cannot_starve_another_tenant_or_exhaust_a_daemon(string kindName)
    {
        KeyKind? kind = KeyKind.All.FirstOrDefault(kind => kind.Name == kindName);
        Assert.True(
            kind is not null,
            $"unknown kind; expected {string.Join(", ", KeyKind.All.Select(static k => k.Name))}"
        );

        bool needsSpareOsd = kind.Entity == KeyKind.SpareOsd;
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: needsSpareOsd ? 4 : 3);
        if (needsSpareOsd)
        {
            await cluster.CairnAsync("osd", "out", KeyKind.SpareOsd);
        }

        await using CairnClient admin = await cluster.ConnectAsync();
        ObjectId large = await PrepareAttackerAsync(cluster, admin, kind);
        await using CairnClient tenantClient = await PrepareTenantAsync(cluster);
        Tenant tenant = new(
            await tenantClient.OpenPoolAsync(Tenant.Pool),
            await VolumePool.OpenAsync(tenantClient, Tenant.Pool)
        );

        // The attacker calls the leader directly, and through another monitor.
        string leaderName = await cluster.GetLeaderAsync();
        HostPort leader = GetMonitorAddress(admin.Map, name => name == leaderName);
        HostPort follower = GetMonitorAddress(admin.Map, name => name != leaderName);
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, kind.Entity);
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        using MonitorAttacker direct = new(leader, identity, kind, large.Pool);
        using MonitorAttacker forwarded = new(follower, identity, kind, large.Pool);
        using Attacker raw = new(config, admin.Map, large, leader, Connections);

        List<(string Name, Func<CancellationToken, Task> Run)> phases =
        [
            // A monitor delays the connections of a key that also sends much data, so these are first tried alone.
            ("idle connections", raw.OpenIdleConnectionsAsync),
            ("held resources", raw.HoldResourcesAsync),
            ("OSD work", stop => AttackOsdsAsync(cluster, kind, raw, stop)),
            ("monitor queries", stop => Task.WhenAll(direct.QueryAsync(stop), forwarded.QueryAsync(stop))),
            ("monitor state", stop => Task.WhenAll(direct.GrowStateAsync(stop), forwarded.GrowStateAsync(stop))),
        ];
        if (UsesClientLibrary(kind))
        {
            phases.Add(("bulk data", stop => TransferDataAsync(cluster, kind, stop)));
        }

        TimeSpan phaseTime =
            TimeSpan.FromSeconds(double.Parse(SoakSeconds ?? "40", CultureInfo.InvariantCulture)) / phases.Count;

        // The first measurement only warms up the daemons.
        await tenant.MeasureAsync(phaseTime / 2);
        (double Io, double Commands) baseline = await tenant.MeasureAsync(phaseTime / 2);
        Console.WriteLine($"{kind.Name}: baseline: {baseline.Io:0} I/O and {baseline.Commands:0} commands per second");

        foreach ((string name, Func<CancellationToken, Task> run) in phases)
        {
            using CancellationTokenSource stop = new();
            TimeSpan cpuBefore = Environment.CpuUsage.TotalTime;
            Task attack = run(stop.Token);
            (double io, double commands) = await tenant.MeasureAsync(phaseTime);
            double ownCores = (Environment.CpuUsage.TotalTime - cpuBefore) / phaseTime;
            await CheckHealthAsync(cluster, kind.Entity);
            await stop.CancelAsync();
            await attack;

            CheckPhase(cluster, $"{kind.Name}: {name}", io / baseline.Io, commands / baseline.Commands, ownCores);
        }

        Assert.True(_failures.Count == 0, string.Join('\n', _failures));
        Assert.True(_wasNamed, $"health has not named {kind.Entity}");
    }

    private static IEnumerable<string> GetKindNames()
    {
        if (SoakSeconds is null)
        {
            return ["operator"];
        }

        string? selection = Environment.GetEnvironmentVariable("CAIRN_HOSTILE_KINDS");
        return string.IsNullOrEmpty(selection) ? KeyKind.All.Select(static kind => kind.Name) : selection.Split(' ');
    }

    private static HostPort GetMonitorAddress(OsdMap map, Func<string, bool> isWanted) =>
        HostPort.Parse(map.Monitors.Members.First(member => isWanted($"mon.{member.Name}")).Address);

    /// <summary>Creates the attacker's key, pool and volume, and returns a large object that it may be able to read.</summary>
    private static async Task<ObjectId> PrepareAttackerAsync(TestCluster cluster, CairnClient admin, KeyKind kind)
    {
        string[] redundancy = kind.IsErasureCoded ? ["--erasure", "2+1", "--force"] : [];
        await cluster.CairnAsync(["pool", "create", KeyKind.Pool, "--pg-num", "1", .. redundancy]);
        if (kind.Entity.StartsWith("client.", StringComparison.Ordinal))
        {
            await AddClientAsync(cluster, kind.Entity, kind.MonCaps, kind.OsdCaps);
        }

        if (kind.User is not null)
        {
            await cluster.CairnAsync("auth", "add", kind.User, "mon", "profile operator");
        }

        VolumePool volumes = await VolumePool.OpenAsync(admin, KeyKind.Pool);
        VolumeInfo info = await volumes.CreateAsync(KeyKind.Volume, ObjectBytes);
        await using (Volume volume = await volumes.OpenAsync(KeyKind.Volume))
        {
            await volume.WriteAsync(0, RandomData());
        }

        if (kind.OsdCaps == "profile volume-host")
        {
            await cluster.CairnAsync("volume", "publish", $"{KeyKind.Pool}/{KeyKind.Volume}", kind.Entity);
        }

        PoolContext pool = await admin.OpenPoolAsync(KeyKind.Pool);
        await pool.WriteFullAsync("large", RandomData());
        long poolId = admin.Map.FindPool(KeyKind.Pool)!.Id;
        return kind.Data == DataAccess.Volume
            ? new ObjectId(poolId, VolumeNamespace.GetName(info.Id), VolumeNamespace.GetObjectName(0))
            : new ObjectId(poolId, "", "large");

        static byte[] RandomData() => System.Security.Cryptography.RandomNumberGenerator.GetBytes(ObjectBytes);
    }

    private static async Task<CairnClient> PrepareTenantAsync(TestCluster cluster)
    {
        const string Caps = $"profile pool-owner pool={Tenant.Pool}";
        await cluster.CreatePoolAsync(Tenant.Pool);
        await cluster.CairnAsync("volume", "create", $"{Tenant.Pool}/{Tenant.Volume}", "1M");
        await AddClientAsync(cluster, Tenant.Entity, Caps, Caps);
        return await CairnClient.ConnectAsync(CairnClientOptions.FromFile(cluster.ConfPath, Tenant.Entity));
    }

    private static async Task AddClientAsync(TestCluster cluster, string entity, string monCaps, string osdCaps)
    {
        string[] mon = monCaps.Length > 0 ? ["mon", monCaps] : [];
        string[] osd = osdCaps.Length > 0 ? ["osd", osdCaps] : [];
        await cluster.CairnAsync(["auth", "add", entity, .. mon, .. osd]);
        await cluster.CairnAsync("auth", "issue", entity);
    }

    /// <summary>Whether the key can access data through the client library, which does not accept that of an OSD.</summary>
    private static bool UsesClientLibrary(KeyKind kind) =>
        kind.Data != DataAccess.None && kind.Entity.StartsWith("client.", StringComparison.Ordinal);

    private static Task TransferDataAsync(TestCluster cluster, KeyKind kind, CancellationToken stop)
    {
        CairnClientOptions options = CairnClientOptions.FromFile(cluster.ConfPath, kind.Entity);
        Func<CairnClientOptions, CancellationToken, Task> transfer =
            kind.Data == DataAccess.Volume ? DataAttacker.TransferVolumeAsync : DataAttacker.TransferObjectsAsync;
        return AttackLoop.RunConcurrentlyAsync(1, token => transfer(options, token), stop);
    }

    private static Task AttackOsdsAsync(TestCluster cluster, KeyKind kind, Attacker raw, CancellationToken stop)
    {
        if (!UsesClientLibrary(kind))
        {
            return raw.SendSmallReadsAsync(stop);
        }

        CairnClientOptions options = CairnClientOptions.FromFile(cluster.ConfPath, kind.Entity);
        Func<CairnClientOptions, CancellationToken, Task> write =
            kind.Data == DataAccess.Volume ? DataAttacker.WriteVolumeAsync : DataAttacker.WriteObjectsAsync;
        Task writes = AttackLoop.RunConcurrentlyAsync(1, token => write(options, token), stop);
        return Task.WhenAll(writes, raw.SendSmallReadsAsync(stop));
    }

    private async Task CheckHealthAsync(TestCluster cluster, string attacker)
    {
        string health = (await cluster.TryCairnAsync("health", "detail")).Output;
        _wasNamed |= health.Contains($"{attacker} keeps exceeding", StringComparison.Ordinal);
        if (health.Contains($"{Tenant.Entity} keeps exceeding", StringComparison.Ordinal))
        {
            _failures.Add($"health blames the tenant:\n{health}");
        }
    }

    /// <param name="ownCores">The CPU usage of this process, which the daemons and the tenant cannot use.</param>
    private void CheckPhase(TestCluster cluster, string phase, double ioShare, double commandShare, double ownCores)
    {
        long osdBytes = cluster.GetPeakMemory("osd.");
        long monitorBytes = cluster.GetPeakMemory("mon.");
        string figures =
            $"{phase}: the tenant keeps {ioShare:P0} of its I/O and {commandShare:P0} of its commands; "
            + $"peaks so far: OSD {osdBytes >> 20} MiB, monitor {monitorBytes >> 20} MiB; "
            + $"attacker and tenant use {ownCores:0.0} cores; named so far: {_wasNamed}";
        Console.WriteLine(figures);

        bool isStarved = SoakSeconds is not null && Math.Min(ioShare, commandShare) < 0.5;
        if (isStarved || Math.Max(osdBytes, monitorBytes) > MaxDaemonBytes)
        {
            _failures.Add(figures);
        }
    }
}
