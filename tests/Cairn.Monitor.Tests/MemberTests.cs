using Cairn.Maps.Commands;

namespace Cairn.Monitor.Tests;

/// <summary>Tests adding and removing monitors while the others keep running, without file edits or restarts.</summary>
public sealed class MemberTests
{
    private const int NoRestartExitCode = 78; // RestartPreventExitStatus in the systemd unit.

    [Fact]
    public async Task A_cluster_grows_from_three_monitors_to_five_and_shrinks_to_three_again()
    {
        using TestQuorum quorum = await TestQuorum.StartSubsetAsync(first: 3, count: 5);
        int osds = 0;
        string[] members = ["a", "b", "c"];
        foreach (string added in new[] { "d", "e" })
        {
            Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync(added)).Status);
            quorum.Start(added);
            members = [.. members, added];
            await quorum.WaitForMembersAsync(members);
            Assert.Equal(osds++, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
        }

        for (int i = 0; i < 2; i++)
        {
            string leader = await quorum.WaitForLeaderAsync();
            CommandResult removed = await quorum.RemoveAsync(leader);
            Assert.Equal(CommandStatus.Ok, removed.Status);
            ErrorAssert.Mentions(removed.Message, $"mon.{leader}");
            members = [.. members.Where(m => m != leader)];
            await quorum.WaitForMembersAsync(members);
            Assert.Equal(osds++, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);

            MonitorProcess removedProcess = quorum.GetProcess(leader);
            Assert.Equal(NoRestartExitCode, await removedProcess.WaitForExitAsync(Hang.Limit));
            ErrorAssert.Printed(ErrorCode.MonitorRemoved, removedProcess.Errors, $"mon.{leader}", string.Join(", ", members));
            quorum.Kill(leader);
            quorum.Start(leader);
            Assert.Equal(NoRestartExitCode, await quorum.GetProcess(leader).WaitForExitAsync(Hang.Limit));
            quorum.Kill(leader);
        }

        // One of the three can be down.
        quorum.Kill(await quorum.WaitForLeaderAsync());
        Assert.Equal(osds, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
    }

    /// <summary>Simulates a host with an outdated file: the other monitors have moved, and only mon_host was kept up to date.</summary>
    [Fact]
    public async Task A_joining_monitor_finds_the_others_through_mon_host_if_the_monitor_sections_are_outdated()
    {
        using TestQuorum quorum = await TestQuorum.StartSubsetAsync(first: 2, count: 3);
        Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync("c")).Status);
        string old = Path.Combine(quorum.Directory, "old.conf");
        File.WriteAllText(old, File.ReadAllText(quorum.ConfPath)
            .Replace($"mon_addr = {quorum.GetMember("a").Address}", "mon_addr = 127.0.0.1:1", StringComparison.Ordinal)
            .Replace($"mon_addr = {quorum.GetMember("b").Address}", "mon_addr = 127.0.0.1:1", StringComparison.Ordinal)
            .Replace("[global]", $"[global]\nmon_host = {quorum.GetMember("b").Address}", StringComparison.Ordinal));
        quorum.Start("c", old);
        await quorum.WaitForMembersAsync("a", "b", "c");
    }

    [Fact]
    public async Task A_change_that_would_break_the_quorum_is_refused()
    {
        using TestQuorum quorum = await TestQuorum.StartSubsetAsync(first: 3, count: 4);
        string leader = await quorum.WaitForLeaderAsync();
        string[] others = [.. quorum.Names.Take(3).Where(n => n != leader)];
        quorum.Kill(others[0]);

        CommandResult refused = await quorum.RemoveAsync(others[1]);
        while (refused.Status == CommandStatus.Ok || refused.Code != ErrorCode.QuorumAtRisk)
        {
            Assert.NotEqual(CommandStatus.Ok, refused.Status);
            refused = await quorum.RemoveAsync(others[1]);
        }

        // The dead monitor can be removed, and a live one added.
        Assert.Equal(CommandStatus.Ok, (await quorum.RemoveAsync(others[0])).Status);
        Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync("d")).Status);
        Assert.Equal(CommandStatus.Ok, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Status);
        quorum.Start("d");
        await quorum.WaitForMembersAsync([.. new[] { leader, others[1], "d" }.Order(StringComparer.Ordinal)]);
    }
}
