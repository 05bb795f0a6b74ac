using System.Text.Json;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Hosting.Certificates;

namespace Cairn.Cluster.Tests;

/// <summary>Problems that need an administrator are reported by name until they are resolved.</summary>
[Soak]
public sealed class HealthTests
{
    [Fact]
    public async Task Without_a_leader_no_OSD_is_omitted_from_the_versions_and_a_wait_times_out()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 1);
        await cluster.DevAsync("kill", "mon.b", "mon.c");
        await Hang.UntilAsync(
            () => cluster.TryCairnAsync("versions"),
            static run => run.Output.Split('\n').Any(static line => line.Split(' ') is ["unreachable", .., "osd.0"])
        );
        await cluster.DevAsync("kill", "mon.a");
        ErrorAssert.Printed(
            ErrorCode.TimedOut,
            (await cluster.TryCairnAsync("wait", "feature-level", "--timeout", "1s")).Error
        );
    }

    [Fact]
    public async Task An_expiring_certificate_and_a_failed_daemon_are_reported_until_they_are_fixed()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        string tls = Path.Combine(cluster.DataDirectory, "tls");
        await cluster.DevAsync("stop", "osd.1", "osd.2");

        // The key of an OSD that is up cannot simply be replaced.
        await cluster.WaitForAsync("two OSDs down", static s => s.OsdsUp == 1);
        using (ClusterCa ca = ClusterCa.Open(tls))
        {
            // The CA expires in ten days, and so does everything that it issues.
            ca.Renew(tls, new PastTimeProvider(TimeSpan.FromDays((20 * 365) - 10)));
        }

        await cluster.CairnAsync("auth", "issue", "osd.1");
        // With the CA key available, the monitors would renew the certificate immediately, and there would be no
        // warning.
        string key = Path.Combine(tls, "ca.key");
        File.Move(key, key + ".away");
        // Simulate a disk that is not mounted.
        string store = Path.Combine(cluster.DataDirectory, "osd.2");
        Directory.Move(store, store + ".away");
        await cluster.DevAsync("start", "osd.1");
        await cluster.DevAsync("start", "osd.2", "--no-wait");
        await WaitForCheckAsync(cluster, "DAEMON_CERTIFICATE_EXPIRING", "osd.1: certificate expires in");
        await WaitForCheckAsync(cluster, "CA_CERTIFICATE_EXPIRING", "osd.1: certificate expires in");
        await WaitForCheckAsync(cluster, "FAILED_DAEMON", $"no store found in {store}");

        // The next leader also knows about it.
        string leader = await cluster.GetLeaderAsync();
        await ClusterWaits.WaitForLogAsync(
            Path.Combine(cluster.DataDirectory, "log", $"{leader}.log"),
            "(FAILED_DAEMON)"
        );
        await cluster.DevAsync("kill", leader);
        await WaitForCheckAsync(cluster, "FAILED_DAEMON", "no store found in");

        Directory.Move(store + ".away", store);
        File.Move(key + ".away", key);
        await cluster.CairnAsync("auth", "renew-ca");
        await cluster.CairnAsync("auth", "issue", "osd.1", "--keep-old");
        await cluster.DevAsync("stop", "osd.1");
        await cluster.DevAsync("start", "all");
        await cluster.WaitForAsync("all three checks to clear", static s =>
            s.Health.Checks.All(static c =>
                c.Code is not ("FAILED_DAEMON" or "DAEMON_CERTIFICATE_EXPIRING" or "CA_CERTIFICATE_EXPIRING")
            )
        );
    }

    private static async Task WaitForCheckAsync(TestCluster cluster, string code, string detail)
    {
        await cluster.WaitForAsync(code, s => s.Health.Checks.Any(c => c.Code == code));
        // After an election, the check is missing until the OSDs have reported to the new leader.
        using JsonDocument health = JsonDocument.Parse(
            await Hang.UntilAsync(
                () => cluster.CairnAsync("health", "detail", "--format", "json"),
                json => json.Contains($"\"{code}\"", StringComparison.Ordinal),
                code
            )
        );
        JsonElement check = health
            .RootElement.GetProperty("checks")
            .EnumerateArray()
            .Single(c => c.GetProperty("code").GetString() == code);
        Assert.Contains(detail, check.GetProperty("detail").ToString(), StringComparison.Ordinal);
        Assert.NotEqual(0, check.GetProperty("since_unix_ms").GetInt64());
    }
}
