using Cairn.Provisioning;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Provisioning.Monitors;

namespace Cairn.Admin.Tests.Provisioning;

/// <summary>Tests how a host starts or joins a cluster.</summary>
public sealed class HostPlanningTests
{
    private static readonly HostRequest Host = new(SimulatedHost.Name);
    private static readonly SecretToken Token = new("secret", "hash");

    [Fact]
    public async Task A_cluster_is_not_created_over_the_files_of_another_or_with_a_guessed_address()
    {
        (SimulatedHost Host, Goal Goal, string Error)[] cases =
        [
            (SimulatedHost.InCluster(), new StartCluster(Host), "already belongs to the cluster"),
            (new() { KeyFiles = [] }, new StartCluster(Host), "/etc/cairn/tls already exists"),
            (
                new() { MonitorDirectories = { new("host1", "mon", Guid.NewGuid()) } },
                new StartCluster(Host),
                "different cluster"
            ),
            (new() { Addresses = ["10.0.0.1", "10.0.1.1"] }, new StartCluster(Host), "specify the address"),
            (new(), new StartCluster(Host with { Address = "10.9.9.9" }), "is not an IP address of this host"),
            (new(), new StartCluster(Host) { Peers = ["host1"] }, "must not include this host"),
            (new(), new StartCluster(Host) { Peers = ["admin"] }, "invalid host name 'admin'"),
            (new(), new CreateCluster("a", [new("b", "10.0.0.1")], Mode: null), "mon.a is not among"),
            (new(), new CreateCluster("a", [new("a", "node1")], Mode: null), "invalid monitor 'a=node1'"),
            (new(), new RunMonitor("a"), "cairn.conf does not exist"),
            (SimulatedHost.InCluster(), new RunMonitor("a"), "has no [mon.a] section"),
        ];
        foreach ((SimulatedHost host, Goal goal, string error) in cases)
        {
            Assert.Contains(error, await host.TryAsync(goal));
            Assert.Empty(host.Steps);
        }
    }

    [Fact]
    public async Task A_repeated_start_neither_undoes_a_later_change_of_the_mode_nor_revokes_keys()
    {
        SimulatedHost host = new();
        StartCluster start = new(Host with { Directories = ["/srv/my disk"] }) { Mode = "crc", Peers = ["host2"] };

        await host.RunAsync(start);
        await host.RunAsync(start);

        Assert.False(Assert.Single(host.Steps.OfType<Step.SetConnectionMode>()).IsSecure);
        Assert.Single(host.Steps.OfType<Step.EnrollHost>());
        Assert.Equal(
            "cairn-bootstrap --join --data '/srv/my disk'",
            host.Steps.OfType<Step.InvitePeers>().First().Command
        );
        Assert.Contains("different ms_mode", await host.TryAsync(start with { Mode = "secure" }));
    }

    [Fact]
    public async Task A_joining_monitor_finds_the_other_monitors_in_its_configuration()
    {
        SimulatedHost host = SimulatedHost.InCluster();
        host.RunningMonitors.Add("removed");

        await host.RunAsync(new JoinMonitor("b", Address: null));
        await host.RunAsync(new JoinMonitor("b", Address: null));

        Assert.Equal(["first", "b"], host.Config!.ListMonitors());
        Assert.Equal(["10.0.0.1:3300", "10.0.0.5:3300"], host.Config.MonitorEndpoints);
        Assert.Equal(["b"], host.RunningMonitors);
        Assert.Empty(host.Founders);
    }

    [Theory]
    [InlineData(true, "cairn osd retire 0")]
    [InlineData(false, "cairn-bootstrap-osd --id 0 --block DISK")]
    public async Task A_host_that_has_lost_its_disks_joins_and_learns_what_to_do(bool usesNewDisk, string advice)
    {
        SimulatedHost host = SimulatedHost.InCluster("/dev/sdb");
        await host.RunAsync(new PrepareFreeDisks(new OsdRequest(SimulatedHost.Name)));
        host.Reinstall();
        host.Disk("/dev/sdb").Contents = DiskContents.Empty;
        host.TokenDaemons = ["osd.0"];

        await host.RunAsync(new JoinCluster(Host with { UsesAllDisks = usesNewDisk }, Token));

        ErrorAssert.Mentions(host.Output, "osd.0 belongs to host1, but was not found", advice, "host1 has joined");
    }

    [Fact]
    public async Task A_join_starts_what_it_can_but_fails_if_a_daemon_did_not_start()
    {
        SimulatedHost host = SimulatedHost.InCluster("/dev/sdb");
        host.TokenDaemons = ["mon.host1"];
        host.Fails = static step => step is Step.StartMonitor;

        Assert.NotNull(await host.TryAsync(new JoinCluster(Host with { UsesAllDisks = true }, Token)));

        Assert.Equal([0], host.RunningOsds);
        Assert.DoesNotContain("has joined", host.Output);
    }

    /// <summary>An attacker who compromises an OSD must not become the administrator.</summary>
    [Theory]
    [InlineData("osd.7.key", true, "cairn")]
    [InlineData("mon.a.key", true, "cairn-mon")]
    [InlineData("ca.key", true, "cairn-mon")]
    [InlineData("ca.key", false, null)]
    [InlineData("client.admin.key", true, null)]
    [InlineData("client.osd.key", true, null)]
    public void Daemons_can_read_only_their_own_keys(string key, bool isMonitorHost, string? group) =>
        Assert.Equal(group, KeyAccessPolicy.GetAccess(key, isMonitorHost)?.Group);
}
