using System.Net.Sockets;
using System.Text;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class StartTests
{
    [Fact]
    public async Task Mkfs_refuses_a_folder_in_use_and_changes_nothing()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        Directory.CreateDirectory(quorum.FolderOf("a"));
        string other = Path.Combine(quorum.FolderOf("a"), "precious");
        await File.WriteAllTextAsync(other, "data");

        (int exitCode, string errors) = await quorum.MkfsAsync("a");

        Assert.Equal(1, exitCode);
        ErrorAssert.Printed(ErrorCode.NotEmpty, errors, quorum.FolderOf("a"));
        Assert.Equal([other], Directory.GetFileSystemEntries(quorum.FolderOf("a")));
    }

    [Fact]
    public async Task Mkfs_that_was_cut_off_can_be_done_again()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        Directory.CreateDirectory(quorum.FolderOf("a"));
        await File.WriteAllTextAsync(Path.Combine(quorum.FolderOf("a"), "name"), "mo");

        await quorum.MakeFoldersAsync();
        quorum.StartAll();

        Assert.Equal("a", await quorum.LeaderAsync());
    }

    /// <summary>All have lost their disks, it seems: an empty cluster would take the place of the one that the OSDs still have.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public async Task Monitors_that_know_no_map_make_none_before_somebody_says_that_the_cluster_is_new(int count)
    {
        using TestQuorum quorum = TestQuorum.Create(count, "mon_client_timeout = 1s");
        foreach (string name in quorum.Names)
        {
            Assert.Equal((0, ""), await quorum.MkfsAsync(name));
        }

        quorum.StartAll();
        foreach (string name in quorum.Names)
        {
            await quorum.ServesAsync(name);
            await quorum.ProcessOf(name).SaysAsync($"'cairn-mon rebuild --id {name}'").WaitAsync(Hang.Limit);
        }

        RpcException refused = await Assert.ThrowsAsync<RpcException>(
            async () => await quorum.Client("a").StatusAsync(new StatusRequest()));
        Assert.Contains("'cairn-mon rebuild --id a'", refused.Status.Detail, StringComparison.Ordinal);
        Assert.Equal(0u, (await quorum.Client("a").MonStatAsync(new MonStatRequest())).Epoch);
        Assert.Equal((0, ""), await quorum.MkfsAsync("a", "--new-cluster"));
        Assert.Contains(await quorum.LeaderAsync(), quorum.Names);
        await quorum.ProcessOf("a").SaysAsync("mon.a is new no longer").WaitAsync(Hang.Limit);
        Assert.Equal(1, (await quorum.MkfsAsync("a", "--new-cluster")).ExitCode);
    }

    /// <summary>Else it would end the monitor after a while and start it anew, for ever.</summary>
    [Fact]
    public async Task Systemd_is_told_when_a_monitor_serves()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        await quorum.MakeFoldersAsync();
        string path = Path.Combine(quorum.Directory, "notify");
        using Socket systemd = new(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);
        systemd.Bind(new UnixDomainSocketEndPoint(path));
        using MonitorProcess monitor = MonitorProcess.StartAsUnit(path, "--id", "a", "--conf", quorum.ConfPath);

        Assert.Equal("READY=1", await ReceiveAsync());
        monitor.Terminate();
        Assert.Equal("STOPPING=1", await ReceiveAsync());

        async Task<string> ReceiveAsync()
        {
            byte[] told = new byte[100];
            return Encoding.UTF8.GetString(told, 0, await systemd.ReceiveAsync(told).WaitAsync(Hang.Limit));
        }
    }

    [Fact]
    public async Task A_folder_of_another_cluster_is_refused()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        await quorum.MakeFoldersAsync();
        Guid other = Guid.NewGuid();
        await File.WriteAllTextAsync(Path.Combine(quorum.FolderOf("a"), "fsid"), $"{other}\n");
        ErrorAssert.Printed(ErrorCode.WrongCluster, await StartErrorAsync(quorum), quorum.FolderOf("a"), $"{other}", $"{quorum.Fsid}");
    }

    [Fact]
    public async Task Without_mkfs_it_says_what_to_do()
    {
        using TestQuorum quorum = TestQuorum.Create(1);
        ErrorAssert.Printed(ErrorCode.StoreNotFound, await StartErrorAsync(quorum), "cairn-mon mkfs --id a");
    }

    [Fact]
    public async Task A_corrupt_line_of_the_configuration_is_named()
    {
        using TestQuorum quorum = TestQuorum.Create(1, "mon_osd_down_out_interval = soon");
        string error = await StartErrorAsync(quorum);
        Assert.Contains($"{quorum.ConfPath}:3", error, StringComparison.Ordinal);
        Assert.Contains("mon_osd_down_out_interval", error, StringComparison.Ordinal);
        Assert.DoesNotContain('\n', error);
    }

    [Fact]
    public async Task A_second_process_on_the_same_folder_is_refused()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        ErrorAssert.Printed(ErrorCode.StoreInUse, await StartErrorAsync(quorum));
    }

    [Fact]
    public async Task SIGTERM_stops_it_cleanly_within_ten_seconds()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        MonitorProcess process = quorum.ProcessOf("a");
        process.Terminate();
        Assert.Equal(0, await process.WaitForExitAsync(Hang.Limit));
    }

    [Fact]
    public async Task What_was_committed_is_there_after_a_restart()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        CommandResult created = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        quorum.Kill("a");
        quorum.Start("a");
        await quorum.LeaderAsync();
        Assert.Equal(created.Epoch, (await quorum.MapAsync("a")).Epoch.Value);
    }

    /// <summary>The log would end it soon, with a bus error and no word of why.</summary>
    [Fact]
    public async Task A_monitor_whose_disk_is_full_says_so()
    {
        using TestQuorum quorum = TestQuorum.Create(1, "mon_data_avail_min = 1000TiB");
        await quorum.MakeFoldersAsync();
        ErrorAssert.Printed(ErrorCode.NoSpace, await StartErrorAsync(quorum), quorum.FolderOf("a"));
    }

    private static async Task<string> StartErrorAsync(TestQuorum quorum)
    {
        using MonitorProcess run = MonitorProcess.Start("--id", "a", "--conf", quorum.ConfPath);
        Assert.Equal(1, await run.WaitForExitAsync(Hang.Limit));
        return run.Errors.Trim();
    }
}
