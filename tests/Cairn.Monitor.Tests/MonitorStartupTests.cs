using System.Net.Sockets;
using System.Text;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class MonitorStartupTests
{
    [Fact]
    public async Task Mkfs_refuses_a_nonempty_directory_and_changes_nothing()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        Directory.CreateDirectory(quorum.GetDataDirectory("a"));
        string other = Path.Combine(quorum.GetDataDirectory("a"), "precious");
        await File.WriteAllTextAsync(other, "data");

        (int exitCode, string errors) = await quorum.MkfsAsync("a");

        Assert.Equal(1, exitCode);
        ErrorAssert.Printed(ErrorCode.NotEmpty, errors, quorum.GetDataDirectory("a"));
        Assert.Equal([other], Directory.GetFileSystemEntries(quorum.GetDataDirectory("a")));
    }

    [Fact]
    public async Task An_interrupted_mkfs_can_be_repeated()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        Directory.CreateDirectory(quorum.GetDataDirectory("a"));
        await File.WriteAllTextAsync(Path.Combine(quorum.GetDataDirectory("a"), "name"), "mo");

        await quorum.CreateDataDirectoriesAsync();
        quorum.StartAll();

        Assert.Equal("a", await quorum.WaitForLeaderAsync());
    }

    /// <summary>
    /// All monitors appear to have lost their disks, and an empty cluster would replace the one that the OSDs still
    /// store.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public async Task Monitors_without_a_map_create_none_until_the_cluster_is_declared_new(int count)
    {
        using TestQuorum quorum = TestQuorum.Create(count, "mon_client_timeout = 1s");
        foreach (string name in quorum.Names)
        {
            Assert.Equal((0, ""), await quorum.MkfsAsync(name));
        }

        quorum.StartAll();
        foreach (string name in quorum.Names)
        {
            await quorum.WaitUntilListeningAsync(name);
            await quorum.GetProcess(name).WaitForLogAsync($"'cairn-mon rebuild --id {name}'").WaitAsync(Hang.Limit);
        }

        RpcException refused = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.GetClient("a").StatusAsync(new StatusRequest())
        );
        Assert.Contains("'cairn-mon rebuild --id a'", refused.Status.Detail, StringComparison.Ordinal);
        Assert.Equal(0u, (await quorum.GetClient("a").MonStatAsync(new MonStatRequest())).Epoch);
        Assert.Equal((0, ""), await quorum.MkfsAsync("a", "--new-cluster"));
        Assert.Contains(await quorum.WaitForLeaderAsync(), quorum.Names);
        await quorum.GetProcess("a").WaitForLogAsync("mon.a has caught up").WaitAsync(Hang.Limit);
        Assert.Equal(1, (await quorum.MkfsAsync("a", "--new-cluster")).ExitCode);
    }

    /// <summary>Otherwise systemd would keep timing out and restarting the monitor.</summary>
    [Fact]
    public async Task Systemd_is_notified_when_a_monitor_is_ready()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        await quorum.CreateDataDirectoriesAsync();
        string path = Path.Combine(quorum.Directory, "notify");
        using Socket systemd = new(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);
        systemd.Bind(new UnixDomainSocketEndPoint(path));
        using MonitorProcess monitor = MonitorProcess.StartAsUnit(path, "--id", "a", "--conf", quorum.ConfPath);

        Assert.Equal("READY=1", await ReceiveAsync());
        monitor.Terminate();
        Assert.Equal("STOPPING=1", await ReceiveAsync());

        async Task<string> ReceiveAsync()
        {
            byte[] buffer = new byte[100];
            return Encoding.UTF8.GetString(buffer, 0, await systemd.ReceiveAsync(buffer).WaitAsync(Hang.Limit));
        }
    }

    [Fact]
    public async Task A_data_directory_of_another_cluster_is_refused()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        await quorum.CreateDataDirectoriesAsync();
        Guid other = Guid.NewGuid();
        await File.WriteAllTextAsync(Path.Combine(quorum.GetDataDirectory("a"), "fsid"), $"{other}\n");
        ErrorAssert.Printed(
            ErrorCode.WrongCluster,
            await GetStartupErrorAsync(quorum),
            quorum.GetDataDirectory("a"),
            $"{other}",
            $"{quorum.Fsid}"
        );
    }

    [Fact]
    public async Task Starting_without_mkfs_prints_what_to_do()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        ErrorAssert.Printed(ErrorCode.StoreNotFound, await GetStartupErrorAsync(quorum), "cairn-mon mkfs --id a");
    }

    [Fact]
    public async Task An_invalid_configuration_line_is_reported_with_its_location()
    {
        using TestQuorum quorum = TestQuorum.Create(1, "mon_osd_down_out_interval = soon");
        string error = await GetStartupErrorAsync(quorum);
        Assert.Contains($"{quorum.ConfPath}:3", error, StringComparison.Ordinal);
        Assert.Contains("mon_osd_down_out_interval", error, StringComparison.Ordinal);
        Assert.DoesNotContain('\n', error);
    }

    [Fact]
    public async Task A_second_process_on_the_same_data_directory_is_refused()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        ErrorAssert.Printed(ErrorCode.StoreInUse, await GetStartupErrorAsync(quorum));
    }

    [Fact]
    public async Task SIGTERM_stops_a_monitor_cleanly()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        MonitorProcess process = quorum.GetProcess("a");
        process.Terminate();
        Assert.Equal(0, await process.WaitForExitAsync(Hang.Limit));
    }

    [Fact]
    public async Task Committed_changes_survive_a_restart()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        CommandResult created = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        quorum.Kill("a");
        quorum.Start("a");
        await quorum.WaitForLeaderAsync();
        Assert.Equal(created.Epoch, (await quorum.WaitForMapAsync("a")).Epoch.Value);
    }

    /// <summary>Otherwise the memory-mapped log would soon kill it with a bus error and no explanation.</summary>
    [Fact]
    public async Task A_monitor_whose_disk_is_full_reports_that_at_startup()
    {
        using TestQuorum quorum = TestQuorum.Create(1, "mon_data_avail_min = 1000TiB");
        await quorum.CreateDataDirectoriesAsync();
        ErrorAssert.Printed(ErrorCode.NoSpace, await GetStartupErrorAsync(quorum), quorum.GetDataDirectory("a"));
    }

    private static async Task<string> GetStartupErrorAsync(TestQuorum quorum)
    {
        using MonitorProcess run = MonitorProcess.Start("--id", "a", "--conf", quorum.ConfPath);
        Assert.Equal(1, await run.WaitForExitAsync(Hang.Limit));
        return run.Errors.Trim();
    }
}
