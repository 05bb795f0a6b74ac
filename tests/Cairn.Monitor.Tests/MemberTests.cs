using Cairn.Maps.Commands;

namespace Cairn.Monitor.Tests;

/// <summary>Monitors that come and go while the others run: no file is edited, and nobody restarted.</summary>
public sealed class MemberTests
{
    private const int NotStartedAgain = 78; // RestartPreventExitStatus of systemd's unit.

    [Fact]
    public async Task Three_monitors_become_five_and_three_others()
    {
        using TestQuorum quorum = await TestQuorum.StartFirstAsync(first: 3, count: 5);
        int osds = 0;
        string[] members = ["a", "b", "c"];
        foreach (string added in new[] { "d", "e" })
        {
            Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync(added)).Status);
            quorum.Start(added);
            members = [.. members, added];
            await quorum.MembersAreAsync(members);
            Assert.Equal(osds++, (await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
        }

        for (int i = 0; i < 2; i++)
        {
            string leader = await quorum.LeaderAsync();
            CommandResult removed = await quorum.RemoveAsync(leader);
            Assert.Equal(CommandStatus.Ok, removed.Status);
            ErrorAssert.Mentions(removed.Message, $"mon.{leader}");
            members = [.. members.Where(m => m != leader)];
            await quorum.MembersAreAsync(members);
            Assert.Equal(osds++, (await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);

            MonitorProcess gone = quorum.ProcessOf(leader);
            Assert.Equal(NotStartedAgain, await gone.WaitForExitAsync(Hang.Limit));
            ErrorAssert.Printed(ErrorCode.MonitorRemoved, gone.Errors, $"mon.{leader}", string.Join(", ", members));
            quorum.Kill(leader);
            quorum.Start(leader);
            Assert.Equal(NotStartedAgain, await quorum.ProcessOf(leader).WaitForExitAsync(Hang.Limit));
            quorum.Kill(leader);
        }

        // Of three, one may be away.
        quorum.Kill(await quorum.LeaderAsync());
        Assert.Equal(osds, (await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
    }

    /// <summary>As on a host whose file is old: the others have moved since, and only whom to ask first was kept up to date.</summary>
    [Fact]
    public async Task Who_joins_finds_the_others_by_mon_host_where_the_files_sections_are_old()
    {
        using TestQuorum quorum = await TestQuorum.StartFirstAsync(first: 2, count: 3);
        Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync("c")).Status);
        string old = Path.Combine(quorum.Directory, "old.conf");
        File.WriteAllText(old, File.ReadAllText(quorum.ConfPath)
            .Replace($"mon_addr = {quorum.Member("a").Address}", "mon_addr = 127.0.0.1:1", StringComparison.Ordinal)
            .Replace($"mon_addr = {quorum.Member("b").Address}", "mon_addr = 127.0.0.1:1", StringComparison.Ordinal)
            .Replace("[global]", $"[global]\nmon_host = {quorum.Member("b").Address}", StringComparison.Ordinal));
        quorum.Start("c", old);
        await quorum.MembersAreAsync("a", "b", "c");
    }

    [Fact]
    public async Task A_change_that_would_cost_the_quorum_is_refused()
    {
        using TestQuorum quorum = await TestQuorum.StartFirstAsync(first: 3, count: 4);
        string leader = await quorum.LeaderAsync();
        string[] others = [.. quorum.Names.Take(3).Where(n => n != leader)];
        quorum.Kill(others[0]);

        CommandResult refused = await quorum.RemoveAsync(others[1]);
        while (refused.Status == CommandStatus.Ok || refused.Code != ErrorCode.QuorumAtRisk)
        {
            Assert.NotEqual(CommandStatus.Ok, refused.Status);
            refused = await quorum.RemoveAsync(others[1]);
        }

        // The dead one may go, and a living one come.
        Assert.Equal(CommandStatus.Ok, (await quorum.RemoveAsync(others[0])).Status);
        Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync("d")).Status);
        Assert.Equal(CommandStatus.Ok, (await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Status);
        quorum.Start("d");
        await quorum.MembersAreAsync([.. new[] { leader, others[1], "d" }.Order(StringComparer.Ordinal)]);
    }
}
