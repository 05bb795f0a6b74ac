using System.Text.Json;
using Cairn.Cluster.Tests.Harness;
using Cairn.Hosting.Certificates;

namespace Cairn.Cluster.Tests;

/// <summary>What needs a person is told by name while it lasts, and then no more.</summary>
public sealed class HealthTests
{
    [Fact]
    public async Task A_certificate_that_ends_and_a_daemon_that_gave_up_stand_in_health_until_they_are_mended()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        string tls = Path.Combine(cluster.Folder, "tls");
        await cluster.DevAsync("stop", "osd.1", "osd.2");
        using (ClusterCa ca = ClusterCa.Open(tls))
        {
            ca.Renew(tls, new TimeAgo(TimeSpan.FromDays((20 * 365) - 10))); // It ends in ten days, and with it all that it issues.
        }

        await cluster.CairnAsync("auth", "issue", "osd.1");
        // With the CA's key the monitors would renew the certificate at once, and there would be nothing to warn of.
        string key = Path.Combine(tls, "ca.key");
        File.Move(key, key + ".away");
        // As if its disk was not mounted.
        string store = Path.Combine(cluster.Folder, "osd.2");
        Directory.Move(store, store + ".away");
        await cluster.DevAsync("start", "osd.1");
        await cluster.DevAsync("start", "osd.2", "--no-wait");
        await WaitForCheckAsync(cluster, "DAEMON_CERTIFICATE_ENDS", "osd.1: it ends in");
        await WaitForCheckAsync(cluster, "CA_CERTIFICATE_ENDS", "osd.1: it ends in");
        await WaitForCheckAsync(cluster, "FAILED_DAEMON", $"there is no store in {store}: is its disk mounted?");

        // The next leader knows it too.
        string leader = await cluster.LeaderAsync();
        await ClusterWaiting.WaitForLogAsync(Path.Combine(cluster.Folder, "log", $"{leader}.log"), "health: FAILED_DAEMON");
        await cluster.DevAsync("kill", leader);
        await WaitForCheckAsync(cluster, "FAILED_DAEMON", "there is no store in");

        Directory.Move(store + ".away", store);
        File.Move(key + ".away", key);
        await cluster.CairnAsync("auth", "renew-ca");
        await cluster.CairnAsync("auth", "issue", "osd.1", "--keep-old");
        await cluster.DevAsync("stop", "osd.1");
        await cluster.DevAsync("start", "all");
        await cluster.WaitForAsync("none of them", static s => s.Health.Checks.All(
            static c => c.Code is not ("FAILED_DAEMON" or "DAEMON_CERTIFICATE_ENDS" or "CA_CERTIFICATE_ENDS")));
    }

    private static async Task WaitForCheckAsync(TestCluster cluster, string code, string detail)
    {
        await cluster.WaitForAsync(code, s => s.Health.Checks.Any(c => c.Code == code));
        using JsonDocument health = JsonDocument.Parse(await cluster.CairnAsync("health", "detail", "--format", "json"));
        JsonElement check = health.RootElement.GetProperty("checks").EnumerateArray()
            .Single(c => c.GetProperty("code").GetString() == code);
        Assert.Contains(detail, check.GetProperty("detail").ToString(), StringComparison.Ordinal);
        Assert.NotEqual(0, check.GetProperty("since_unix_ms").GetInt64());
    }
}
