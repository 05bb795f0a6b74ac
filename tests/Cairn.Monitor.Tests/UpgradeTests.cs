using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.Tests;

/// <summary>
/// Tests monitors of which some announce the test-only feature level, like a newer release during an upgrade.
/// </summary>
public sealed class UpgradeTests
{
    private const int NoRestartExitCode = 78; // RestartPreventExitStatus in the systemd unit.

    private const string NewReleaseOption = "mon_debug_test_feature_level=true";

    private static readonly string NewLevelMessage = $"{FeatureLevel.TestOnly} is now active";

    [Fact]
    [Soak]
    public async Task An_older_monitor_never_receives_entries_it_cannot_apply_regardless_of_the_leader()
    {
        using TestQuorum quorum = TestQuorum.Create(3);
        await quorum.CreateDataDirectoriesAsync();
        quorum.Start("a", null, NewReleaseOption);
        quorum.Start("b", null, NewReleaseOption);
        quorum.Start("c");
        foreach (string name in quorum.Names)
        {
            await quorum.WaitUntilListeningAsync(name);
        }

        HashSet<string> leaders = [];
        uint lastEpoch = 0;
        for (int i = 0; i < 3; i++)
        {
            string leader = await quorum.WaitForLeaderAsync();
            leaders.Add(leader);
            Assert.Equal(CommandStatus.Ok, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Status);
            quorum.Kill(leader);
            CommandResult created = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
            Assert.Equal(CommandStatus.Ok, created.Status);
            lastEpoch = created.Epoch;
            quorum.Start(leader, null, leader == "c" ? [] : [NewReleaseOption]);
            await quorum.WaitUntilListeningAsync(leader);
        }

        Assert.Contains(leaders, name => name != "c");
        Assert.Equal(6, (await quorum.WaitForMapAsync("c", atLeast: lastEpoch)).Osds.Length);
        Assert.All(quorum.Names, name =>
            Assert.DoesNotContain(NewLevelMessage, quorum.GetProcess(name).Errors, StringComparison.Ordinal)
        );
    }

    [Fact]
    [Soak]
    public async Task A_new_feature_level_activates_once_all_monitors_support_it_and_an_older_monitor_then_exits_with_a_reason()
    {
        using TestQuorum quorum = TestQuorum.Create(3);
        await quorum.CreateDataDirectoriesAsync();
        foreach (string name in quorum.Names)
        {
            quorum.Start(name);
        }

        await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        foreach (string name in quorum.Names)
        {
            await quorum.WaitUntilListeningAsync(name);
            quorum.Kill(name);
            quorum.Start(name, null, NewReleaseOption);
        }

        await Task.WhenAll(quorum.Names.Select(name => quorum.GetProcess(name).WaitForLogAsync(NewLevelMessage)))
            .WaitAsync(Hang.Limit);
        quorum.Kill("c");
        await AssertExitsAsTooOldAsync(quorum);

        // A new monitor learns the feature level only after it has started.
        Directory.Delete(quorum.GetDataDirectory("c"), recursive: true);
        await quorum.MkfsAsync("c");
        await AssertExitsAsTooOldAsync(quorum);
    }

    private static async Task AssertExitsAsTooOldAsync(TestQuorum quorum)
    {
        quorum.Start("c");
        MonitorProcess old = quorum.GetProcess("c");
        int code = await old.WaitForExitAsync(Hang.Limit);

        Assert.True(code == NoRestartExitCode, $"{code}: {old.Errors}");
        IEnumerable<string> own = old
            .Errors.Split('\n')
            .Where(static line => !line.Contains(" DotNext.", StringComparison.Ordinal));
        string reason = Assert.Single(own, static line =>
            line.Contains(ErrorCode.UpgradeRequired.GetName(), StringComparison.Ordinal)
        );
        ErrorAssert.Mentions(reason, $"{FeatureLevel.TestOnly}");
        Assert.DoesNotContain(own, static line => line.Contains("Exception", StringComparison.Ordinal));
    }
}
