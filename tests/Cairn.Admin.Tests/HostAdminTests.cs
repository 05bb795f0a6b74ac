using Cairn.Admin.Auth;
using Cairn.Client;
using Cairn.Control;
using Cairn.Volumes;

namespace Cairn.Admin.Tests;

/// <summary>Tests the addition and the maintenance of hosts, and the safety checks that precede an outage.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class HostAdminTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task A_host_in_maintenance_is_reported_and_not_relied_on_although_its_OSD_still_runs()
    {
        await CreatePoolOnAllHostsAsync("maintained");

        await Cluster.CairnAsync("host", "maintenance", "enter", "host1");
        string error = await Cluster.AssertRefusedAsync(
            ErrorCode.UnsafeToStop,
            ["host", "maintenance", "enter", "host2"]
        );
        ErrorAssert.Mentions(error, "host1", "$ cairn host maintenance exit host1");
        Assert.Matches(@"host1 .* maintenance +1\n", await Cluster.CairnAsync("host", "ls"));
        string health = await Cluster.CairnAsync("health", "detail");
        ErrorAssert.Mentions(health, "HOST_IN_MAINTENANCE", "maintenance exit host1");

        await Cluster.CairnAsync("host", "maintenance", "exit", "host1");
        await Cluster.CairnAsync("host", "maintenance", "enter", "host2");
        await Cluster.CairnAsync("host", "maintenance", "exit", "host2");
        Assert.DoesNotContain("HOST_IN_MAINTENANCE", await Cluster.CairnAsync("health", "detail"));
    }

    [Fact]
    public async Task One_of_three_hosts_may_stop_but_none_may_be_destroyed_or_removed()
    {
        await CreatePoolOnAllHostsAsync("guarded");

        Assert.Equal("safe to stop osd.0\n", await Cluster.CairnAsync("osd", "ok-to-stop", "0"));
        await AssertUnsafeAsync(ErrorCode.UnsafeToStop, "osd", "ok-to-stop", "0", "host1");
        await AssertUnsafeAsync(ErrorCode.OsdHasPgs, "osd", "safe-to-destroy", "0");
        await AssertUnsafeAsync(ErrorCode.QuorumAtRisk, "mon", "ok-to-stop", "a");
        await Cluster.AssertRefusedAsync(ErrorCode.InsufficientCapacity, "host", "rm", "host2");
        string error = await Cluster.AssertRefusedAsync(ErrorCode.InsufficientCapacity, "osd", "replace", "2");
        ErrorAssert.Mentions(error, "[reduces redundancy]", "$ cairn osd replace osd.2 --now");
    }

    [Fact]
    public async Task Adding_a_host_again_needs_confirmation_while_it_has_volumes_open()
    {
        await Cluster.CreatePoolAsync("vms");
        await Cluster.CairnAsync("volume", "create", "vms/db", "8M");

        // A join keeps an existing configuration, so the host gets the cluster's long timeouts.
        DirectoryInfo hostDirectory = Directory.CreateDirectory(Path.Combine(Cluster.DataDirectory, "host"));
        string conf = Path.Combine(hostDirectory.FullName, "cairn.conf");
        File.Copy(Cluster.ConfPath, conf);
        await AddAndJoinAsync(conf, "other", "--pool", "vms");
        await using CairnClient host = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(conf, "client.other")
        );
        VolumePool pool = await VolumePool.OpenAsync(host, "vms");
        await using Volume volume = await pool.OpenAsync("db");

        string error = await Cluster.AssertRefusedAsync(
            ErrorCode.ConfirmationRequired,
            ["host", "add", "third", "other", "--pool", "secret"]
        );
        ErrorAssert.Mentions(error, "vms/db");
        Assert.DoesNotContain("secret", await Cluster.CairnAsync("auth", "get", "client.other"));
        Assert.DoesNotContain("third", await Cluster.CairnAsync("auth", "ls", "--format", "json"));

        await AddAndJoinAsync(conf, "other", "--pool", "secret", "--yes-i-really-mean-it");
        Assert.Contains("secret", await Cluster.CairnAsync("auth", "get", "client.other"));
    }

    [Fact]
    public async Task A_running_host_gets_a_monitor_token_without_confirmation_while_it_has_volumes_open()
    {
        // All daemons of the cluster share one address, so another host must be named after the existing monitor.
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 2);
        await cluster.CreatePoolAsync("vms");
        await cluster.CairnAsync("volume", "create", "vms/db", "8M");
        await cluster.CairnAsync("osd", "crush", "rename-bucket", "host0", "a");
        await cluster.CairnAsync("host", "add", "host1", "--pool", "vms");
        await cluster.CairnAsync("auth", "issue", "client.host1");
        await using CairnClient host = await cluster.ConnectAsync("client.host1");
        VolumePool pool = await VolumePool.OpenAsync(host, "vms");
        await using Volume volume = await pool.OpenAsync("db");

        await cluster.AssertRefusedAsync(ErrorCode.ConfirmationRequired, "host", "add", "host1");
        string token = GetToken(await cluster.CairnAsync("host", "add", "host1", "--monitor"));

        // Joining as that host is refused on another machine, and the host itself keeps its key.
        string otherConf = Path.Combine(cluster.DataDirectory, "other", "cairn.conf");
        AdminException refusal = await Assert.ThrowsAsync<AdminException>(() =>
            AuthAdmin.JoinAsync(token, otherConf, "client.host1")
        );
        ErrorAssert.Mentions(refusal.Message, "cairn host add host1 --monitor --yes-i-really-mean-it");
        Assert.False(File.Exists(otherConf));

        string certificates = await cluster.CairnAsync("auth", "get", "client.host1");
        JoinResult joined = await AuthAdmin.JoinAsync(token, cluster.ConfPath, "client.host1");
        Assert.Equal(["mon.host1"], joined.Daemons);
        Assert.Equal(certificates, await cluster.CairnAsync("auth", "get", "client.host1"));

        string confirmed = await cluster.CairnAsync("host", "add", "host1", "--monitor", "--yes-i-really-mean-it");
        await AuthAdmin.JoinAsync(GetToken(confirmed), otherConf, "client.host1");
    }

    [Fact]
    public async Task A_monitor_token_is_revoked_under_its_name_and_a_host_with_a_revoked_key_gets_a_new_one()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 2);
        await cluster.CairnAsync("osd", "crush", "rename-bucket", "host0", "a");
        await cluster.CairnAsync("host", "add", "host1");
        await cluster.CairnAsync("auth", "issue", "client.host1");
        string token = GetToken(await cluster.CairnAsync("host", "add", "host1", "--monitor"));
        string otherConf = Path.Combine(cluster.DataDirectory, "other", "cairn.conf");

        string[] words = (await cluster.CairnAsync("auth", "get", "mon.host1")).Split([' ', '\n', ',', ':']);
        string id = words.Single(static word => word.Length == 16 && word.All(char.IsAsciiHexDigit));
        await cluster.CairnAsync("auth", "revoke", "mon.host1", "--token", id);

        Exception refusal = await Assert.ThrowsAnyAsync<Exception>(() => AuthAdmin.JoinAsync(token, otherConf));
        ErrorAssert.Mentions(refusal.Message, "was revoked");

        await cluster.CairnAsync("auth", "revoke", "client.host1");
        token = GetToken(await cluster.CairnAsync("host", "add", "host1", "--monitor"));
        JoinResult joined = await AuthAdmin.JoinAsync(token, otherConf, "client.host1");
        Assert.True(File.Exists(Path.Combine(joined.TlsDirectory, "client.host1.key")));
    }

    [Fact]
    public async Task A_token_comes_with_a_warning_while_the_CA_key_is_missing_and_works_once_the_key_is_back()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        await cluster.CairnAsync("osd", "crush", "rename-bucket", "host0", "a");
        Assert.DoesNotContain("CA key", (await cluster.TryCairnAsync("host", "add", "first")).Error);
        string key = Path.Combine(cluster.DataDirectory, "tls", "ca.key");
        File.Move(key, key + ".away");
        await Hang.UntilAsync(
            async () => (await cluster.TryCairnAsync("health")).Output,
            static health => health.Contains("CA key", StringComparison.Ordinal),
            "the monitor to miss its key"
        );

        CliResult withMonitor = await cluster.TryCairnAsync("host", "add", "other", "--monitor");
        CliResult added = await cluster.TryCairnAsync("host", "add", "other");

        ErrorAssert.Mentions(withMonitor.Error, "mon.other requires the CA key");
        ErrorAssert.Mentions(added.Error, "CA key", "cairn-bootstrap-mon");
        ErrorAssert.Mentions((await cluster.TryCairnAsync("auth", "token", "client.first")).Error, "CA key");
        File.Move(key + ".away", key);
        string conf = Path.Combine(cluster.DataDirectory, "other", "cairn.conf");
        await AuthAdmin.JoinAsync(GetToken(added.Output), conf, "client.other");

        string token = GetToken(await cluster.CairnAsync("host", "add", "third", "--monitor"));
        conf = Path.Combine(cluster.DataDirectory, "third", "cairn.conf");
        JoinResult joined = await AuthAdmin.JoinAsync(token, conf, "client.third");
        Assert.Equal(["mon.third"], joined.Daemons);
    }

    /// <summary>Creates a pool that has a replica on each of the three hosts, and needs two of them.</summary>
    private async Task CreatePoolOnAllHostsAsync(string name)
    {
        await Cluster.CairnAsync("pool", "create", name, "--size", "3", "--pg-num", "1");
        await Cluster.WaitForCleanAsync();
    }

    /// <summary>Runs a safety check, which prints its answer as output even if that is "no".</summary>
    private async Task AssertUnsafeAsync(ErrorCode reason, params string[] question)
    {
        CliResult answer = await Cluster.TryCairnAsync([.. question, "--format", "json"]);
        Assert.Equal(1, answer.ExitCode);
        ErrorAssert.Mentions(answer.Output, reason.GetName());
    }

    private async Task AddAndJoinAsync(string conf, params string[] arguments)
    {
        string output = await Cluster.CairnAsync(["host", "add", .. arguments]);
        await AuthAdmin.JoinAsync(GetToken(output), conf);
    }

    /// <summary>The output ends with a command line that passes the token as a here-string.</summary>
    private static string GetToken(string output) => output.Split("<<<")[1].Trim();
}
