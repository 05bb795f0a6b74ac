using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.Tests;

/// <summary>Monitors of which some run an older program, as while a cluster is upgraded.</summary>
public sealed class UpgradeTests
{
    private const int NotStartedAgain = 78; // RestartPreventExitStatus of systemd's unit.

    private static readonly string AsOld = $"mon_debug_rules_max={ProgramRules.Unannounced}";

    [Fact]
    public async Task An_older_monitor_is_not_sent_what_it_can_not_apply_whoever_leads()
    {
        using TestQuorum quorum = TestQuorum.Create(3);
        await quorum.MakeFoldersAsync();
        quorum.Start("a");
        quorum.Start("b");
        quorum.Start("c", null, AsOld);
        foreach (string name in quorum.Names)
        {
            await quorum.ServesAsync(name);
        }

        HashSet<string> led = [];
        for (int i = 0; i < 3; i++)
        {
            string leader = await quorum.LeaderAsync();
            led.Add(leader);
            Assert.Equal(CommandStatus.Ok, (await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Status);
            quorum.Kill(leader);
            Assert.Equal(CommandStatus.Ok, (await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Status);
            quorum.Start(leader, null, leader == "c" ? [AsOld] : []);
            await quorum.ServesAsync(leader);
        }

        Assert.Contains(led, name => name != "c");
        Assert.Equal(6, (await quorum.MapAsync("c", atLeast: 7)).Osds.Length);
        Assert.All(
            quorum.Names, name => Assert.DoesNotContain("hold from now on", quorum.ProcessOf(name).Errors, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Newer_rules_hold_once_all_monitors_know_them_and_an_older_one_says_why_it_can_not_go_on()
    {
        using TestQuorum quorum = TestQuorum.Create(3);
        await quorum.MakeFoldersAsync();
        foreach (string name in quorum.Names)
        {
            quorum.Start(name, null, AsOld);
        }

        await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        foreach (string name in quorum.Names)
        {
            await quorum.ServesAsync(name);
            quorum.Kill(name);
            quorum.Start(name);
        }

        await Task.WhenAll(quorum.Names.Select(name => quorum.ProcessOf(name).SaysAsync("hold from now on")))
            .WaitAsync(Hang.Limit);
        quorum.Kill("c");
        await SaysItIsTooOldAsync(quorum);

        // A new one hears of it only when it runs.
        Directory.Delete(quorum.FolderOf("c"), recursive: true);
        await quorum.MkfsAsync("c");
        await SaysItIsTooOldAsync(quorum);
    }

    private static async Task SaysItIsTooOldAsync(TestQuorum quorum)
    {
        quorum.Start("c", null, AsOld);
        MonitorProcess old = quorum.ProcessOf("c");
        int code = await old.WaitForExitAsync(Hang.Limit);

        Assert.True(code == NotStartedAgain, $"{code}: {old.Errors}");
        IEnumerable<string> own = old.Errors.Split('\n').Where(static line => !line.Contains(" DotNext.", StringComparison.Ordinal));
        string reason = Assert.Single(own, static line => line.Contains(ErrorCode.UpgradeRequired.Name(), StringComparison.Ordinal));
        ErrorAssert.Mentions(reason, $"{ProgramRules.Unannounced}");
        Assert.DoesNotContain(own, static line => line.Contains("Exception", StringComparison.Ordinal));
    }
}
