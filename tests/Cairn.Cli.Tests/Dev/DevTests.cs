using System.Diagnostics;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Control;
using Cairn.Dev;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;

namespace Cairn.Cli.Tests.Dev;

public sealed class DevTests
{
    [Fact]
    public void Daemons_accept_the_configuration_of_a_dev_cluster()
    {
        using TestDirectory directory = new();
        DevCluster cluster = Cluster(directory);
        DevConfigWriter.Write(
            cluster,
            DevConfigWriter.PickRandomLoopbackAddress(),
            [new("mon_osd_down_out_interval", "10s")]
        );

        CairnConfig monitor = KnownOptions.LoadConfig(cluster.ConfPath, "mon.a");
        Assert.Equal(cluster.Fsid, monitor.Fsid);
        Assert.Equal(["a", "b", "c"], monitor.InitialMembers.Select(m => m.Name));
        Assert.Equal(monitor.InitialMembers.Select(m => m.Address), monitor.MonitorHosts);
        Assert.Equal(TimeSpan.FromSeconds(10), monitor.GetDuration("mon_osd_down_out_interval"));
        Assert.Equal(
            "root=default host=host1",
            KnownOptions.LoadConfig(cluster.ConfPath, "osd.1").GetText("crush_location")
        );
    }

    [Fact]
    public void An_OSD_added_later_gets_its_own_host()
    {
        using TestDirectory directory = new();
        DevCluster cluster = Cluster(directory);
        DevConfigWriter.Write(cluster, DevConfigWriter.PickRandomLoopbackAddress(), []);
        File.AppendAllText(cluster.ConfPath, DevConfigWriter.FormatOsdSection(new DevDaemon { Name = "osd.2" }));
        Assert.Equal(
            "root=default host=host2",
            KnownOptions.LoadConfig(cluster.ConfPath, "osd.2").GetText("crush_location")
        );
    }

    [Fact]
    public async Task A_failure_to_add_an_OSD_leaves_the_configuration_unchanged()
    {
        using TestDirectory directory = new();
        DevCluster cluster = Cluster(directory);
        DevConfigWriter.Write(
            cluster,
            DevConfigWriter.PickRandomLoopbackAddress(),
            [new("rados_mon_op_timeout", "100ms")]
        );
        string before = await File.ReadAllTextAsync(cluster.ConfPath);
        string tls = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin").TlsDirectory;
        using (ClusterCa ca = ClusterCa.Create(tls, cluster.Fsid, TimeProvider.System))
        {
            ca.Issue(tls, EntityName.Client("admin"), TimeProvider.System);
        }

        AdminException e = await Assert.ThrowsAsync<AdminException>(() =>
            new DevLauncher(null, TimeProvider.System).AddOsdAsync(cluster, CancellationToken.None)
        );
        ErrorAssert.Is(ErrorCode.MonitorUnreachable, e);
        // Otherwise a retry would add the section twice, which is invalid.
        Assert.Equal(before, await File.ReadAllTextAsync(cluster.ConfPath));
    }

    [Fact]
    public void A_saved_cluster_can_be_loaded_again()
    {
        using TestDirectory directory = new();
        DevCluster cluster = Cluster(directory)
            .WithDaemons([
                new DevDaemon
                {
                    Name = "osd.1",
                    Pid = 17,
                    StartTicks = 4,
                },
            ]);
        cluster.Save();
        DevCluster? loaded = DevCluster.TryLoad(directory.Path);
        Assert.Equal(cluster.Fsid, loaded!.Fsid);
        Assert.Equal(cluster.Daemons, loaded.Daemons);
    }

    [Fact]
    public void Concurrent_commands_keep_the_processes_that_the_others_have_recorded()
    {
        using TestDirectory directory = new();
        DevCluster loadedByAll = Cluster(directory);
        loadedByAll.Save();

        Parallel.ForEach(loadedByAll.Daemons, daemon =>
            loadedByAll.Update(current => current.WithDaemons([daemon with { Pid = 17 }]))
        );

        Assert.All(DevCluster.TryLoad(directory.Path)!.Daemons, static daemon => Assert.Equal(17, daemon.Pid));
    }

    [Fact]
    public void A_process_is_identified_by_its_start_time_as_well_as_its_pid()
    {
        using Process self = Process.GetCurrentProcess();
        ulong start = ProcessStat.Read(self.Id)!.Value.StartTicks;
        Assert.True(
            new DevDaemon
            {
                Name = "osd.0",
                Pid = self.Id,
                StartTicks = start,
            }.IsAlive
        );
        Assert.False(
            new DevDaemon
            {
                Name = "osd.0",
                Pid = self.Id,
                StartTicks = start - 1,
            }.IsAlive
        );
    }

    [Fact]
    public void A_zombie_process_is_not_running()
    {
        // Its parent, the sleeping shell, never reaps it.
        using Process parent = Process.Start(
            new ProcessStartInfo("/bin/sh", ["-c", "sh -c 'echo $$' & exec sleep 600"])
            {
                RedirectStandardOutput = true,
            }
        )!;
        try
        {
            int child = int.Parse(parent.StandardOutput.ReadLine()!, System.Globalization.CultureInfo.InvariantCulture);
            SpinWait.SpinUntil(() => ProcessStat.Read(child) is not { IsRunning: true }, Hang.Limit);
            Assert.False(ProcessStat.Read(child) is { IsRunning: true });
        }
        finally
        {
            parent.Kill();
        }
    }

    /// <summary>This is what a killed OSD looks like while its other threads are still waiting for the disk.</summary>
    [Fact]
    public void A_process_whose_main_thread_has_exited_is_still_running()
    {
        const string Script = """
            import ctypes, os, threading, time
            threading.Thread(target=time.sleep, args=(600,)).start()
            ctypes.CDLL(None).syscall({"x86_64": 60, "aarch64": 93}[os.uname().machine], 0)
            """;
        using Process process = Process.Start("python3", ["-c", Script]);
        try
        {
            SpinWait.SpinUntil(() => ProcessStat.Read(process.Id) is { State: 'Z' }, Hang.Limit);
            Assert.True(ProcessStat.Read(process.Id) is { State: 'Z', IsRunning: true });
        }
        finally
        {
            process.Kill();
        }
    }

    [Fact]
    public void Every_daemon_listens_on_the_address_of_its_cluster()
    {
        using TestDirectory directory = new();
        DevCluster cluster = Cluster(directory);
        DevConfigWriter.Write(cluster, System.Net.IPAddress.Parse("127.1.2.3"), []);
        Assert.Equal(
            ("127.1.2.3:23306", "127.1.2.3:23307"),
            DevConfigWriter.AddMonitor(cluster, new DevDaemon { Name = "mon.d" })
        );

        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "osd.0");
        HostPort[] addresses = [.. config.InitialMembers.SelectMany(static m => new[] { m.Address, m.RaftAddress })];
        Assert.Equal(Enumerable.Range(23300, 8).Select(static port => new HostPort("127.1.2.3", port)), addresses);
        Assert.Contains("osd_addr = 127.1.2.3:0\nosd_admin_addr = 127.1.2.3:0\n", File.ReadAllText(cluster.ConfPath));
    }

    private static DevCluster Cluster(TestDirectory directory) =>
        new()
        {
            RootDirectory = directory.Path,
            Fsid = Guid.NewGuid(),
            Daemons =
            [
                .. new[] { "mon.a", "mon.b", "mon.c", "osd.0", "osd.1" }.Select(n => new DevDaemon { Name = n }),
            ],
        };
}
