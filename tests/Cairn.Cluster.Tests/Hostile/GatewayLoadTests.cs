using System.Diagnostics;
using System.Globalization;
using System.Net;
using Amazon.Runtime;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.S3;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>
/// An anonymous attacker and a hostile user do their worst to a gateway with default options. Another user must keep half
/// of its rate and get no error, the gateway must stay under 300 MiB, and health must name both attackers.
/// </summary>
/// <remarks>Only <c>scripts/soak hostile</c> checks the rates, which need an idle host.</remarks>
[Soak]
public sealed class GatewayLoadTests
{
    private const long MaxGatewayBytes = 300 << 20;
    private const int Port = 7480;
    private const int TenantConnections = 8;
    private const string AnonymousAddress = "127.0.0.66";
    private const string HostileAddress = "127.0.0.67";

    private static readonly string? SoakSeconds = Environment.GetEnvironmentVariable("CAIRN_HOSTILE_SECONDS");

    private readonly List<string> _failures = [];
    private readonly HashSet<string> _unnamed = ["user mallory", $"address {AnonymousAddress}"];

    [Fact]
    public async Task Attackers_cannot_starve_another_user_or_exhaust_a_gateway()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("s3", pgs: 4);
        await cluster.CreatePoolAsync("s3-data", pgs: 4);
        await cluster.CairnAsync("s3", "setup");
        ImmutableCredentials tenantKey = await CreateUserAsync(cluster, "tenant");
        ImmutableCredentials hostileKey = await CreateUserAsync(cluster, "mallory");

        await using GatewayProcess gateway = new(cluster, Port);
        await gateway.StartAsync();
        IPEndPoint address = new(IPAddress.Parse(cluster.Address), Port);
        GatewayAttacker anonymous = new(IPAddress.Parse(AnonymousAddress), address, user: null);
        GatewayAttacker hostile = new(IPAddress.Parse(HostileAddress), address, hostileKey);
        await hostile.PrepareAsync();

        (string Name, Func<GatewayAttacker, CancellationToken, Task> Run)[] phases =
        [
            ("small requests", static (attacker, stop) => attacker.FloodWithSmallRequestsAsync(stop)),
            ("forged signatures", (attacker, stop) => attacker.ForgeSignaturesAsync(tenantKey.AccessKey, stop)),
            ("listings", static (attacker, stop) => attacker.ListAsync(stop)),
            ("deletions", static (attacker, stop) => attacker.DeleteAsync(stop)),
            ("large documents", static (attacker, stop) => attacker.SendLargeDocumentsAsync(stop)),
            ("wildcards", static (attacker, stop) => attacker.MatchWildcardsAsync(stop)),
            ("configuration changes", static (attacker, stop) => attacker.ChangeConfigurationAsync(stop)),
            ("large transfers", static (attacker, stop) => attacker.TransferAsync(stop)),
            ("slow transfers", static (attacker, stop) => attacker.TransferSlowlyAsync(stop)),
            ("silent connections", static (attacker, stop) => attacker.HoldConnectionsAsync(stop)),
            ("unfinished credentials", static (attacker, stop) => attacker.WithholdCredentialsAsync(stop)),
            ("several kinds at once", static (attacker, stop) => attacker.CombineAttacksAsync(stop)),
        ];
        TimeSpan phaseTime =
            TimeSpan.FromSeconds(double.Parse(SoakSeconds ?? "75", CultureInfo.InvariantCulture)) / phases.Length;

        // The first measurement only warms up the daemons.
        await ExchangeAsync(address, [RawHttpRequest.Create(tenantKey, "PUT", "/tenant")], TimeSpan.Zero);
        await MeasureTenantAsync(address, tenantKey, phaseTime / 4);
        double baseline = await MeasureTenantAsync(address, tenantKey, phaseTime / 2);
        Console.WriteLine($"s3-gateway: baseline: {baseline:0} requests per second, {gateway.PeakMemory >> 20} MiB");

        foreach ((string name, Func<GatewayAttacker, CancellationToken, Task> run) in phases)
        {
            using CancellationTokenSource stop = new();
            TimeSpan cpuBefore = Environment.CpuUsage.TotalTime;
            Task attack = Task.WhenAll(run(anonymous, stop.Token), run(hostile, stop.Token));
            double rate = await MeasureTenantAsync(address, tenantKey, phaseTime);
            double ownCores = (Environment.CpuUsage.TotalTime - cpuBefore) / phaseTime;
            await CheckHealthAsync(cluster);
            await stop.CancelAsync();
            await attack;

            // The speed of a shared host drifts, so each attack is compared with the rates just before and after it.
            double rateAfter = await MeasureTenantAsync(address, tenantKey, phaseTime / 2);
            CheckPhase(name, rate / ((baseline + rateAfter) / 2), gateway.PeakMemory, ownCores);
            Console.WriteLine($"s3-gateway: baseline: {rateAfter:0} requests per second");
            baseline = rateAfter;
        }

        Assert.True(_failures.Count == 0, string.Join('\n', _failures));
        Assert.True(_unnamed.Count == 0, $"health has not named {string.Join(" and ", _unnamed)}");
    }

    private static async Task<ImmutableCredentials> CreateUserAsync(TestCluster cluster, string name)
    {
        AWSCredentials credentials = await GatewayProcess.CreateUserAsync(cluster, name);
        return await credentials.GetCredentialsAsync();
    }

    /// <summary>Returns the rate per second of 4 KiB writes and reads, on new connections.</summary>
    private static async Task<double> MeasureTenantAsync(
        IPEndPoint gateway,
        ImmutableCredentials key,
        TimeSpan duration
    )
    {
        double[] rates = await Task.WhenAll(Enumerable.Range(0, TenantConnections).Select(WriteAndReadAsync));
        return rates.Sum();

        Task<double> WriteAndReadAsync(int number)
        {
            RawHttpRequest write = RawHttpRequest.Create(key, "PUT", $"/tenant/{number}", new byte[4096]);
            RawHttpRequest read = RawHttpRequest.Create(key, "GET", $"/tenant/{number}");
            return ExchangeAsync(gateway, [write, read], duration);
        }
    }

    /// <summary>Sends requests on one connection, at least once, and returns their rate per second. All must succeed.</summary>
    private static async Task<double> ExchangeAsync(IPEndPoint gateway, RawHttpRequest[] requests, TimeSpan duration)
    {
        Stopwatch watch = Stopwatch.StartNew();
        using RawHttpConnection connection = new();
        await connection.ConnectAsync(IPAddress.Loopback, gateway, CancellationToken.None);
        int count = 0;
        do
        {
            foreach (RawHttpRequest request in requests)
            {
                int status = await connection.ExchangeAsync(request, CancellationToken.None).WaitAsync(Hang.Limit);
                Assert.Equal((int)HttpStatusCode.OK, status);
                count++;
            }
        } while (watch.Elapsed < duration);

        return count / watch.Elapsed.TotalSeconds;
    }

    private async Task CheckHealthAsync(TestCluster cluster)
    {
        string health = (await cluster.TryCairnAsync("health", "detail")).Output;
        _unnamed.RemoveWhere(IsNamed);
        if (IsNamed("user tenant") || IsNamed($"address {IPAddress.Loopback}"))
        {
            _failures.Add($"health blames the tenant:\n{health}");
        }

        bool IsNamed(string party) => health.Contains($"{party} keeps exceeding", StringComparison.Ordinal);
    }

    /// <param name="ownCores">The CPU usage of this process, which the daemons cannot use.</param>
    private void CheckPhase(string phase, double share, long peakBytes, double ownCores)
    {
        string figures =
            $"s3-gateway: {phase}: the tenant keeps {share:P0} of its rate; peak so far: {peakBytes >> 20} MiB; "
            + $"attackers and tenant use {ownCores:0.0} cores; {_unnamed.Count} attacker(s) not named so far";
        Console.WriteLine(figures);

        bool isStarved = SoakSeconds is not null && share < 0.5;
        if (isStarved || peakBytes > MaxGatewayBytes)
        {
            _failures.Add(figures);
        }
    }
}
