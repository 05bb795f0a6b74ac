using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State;

namespace Cairn.Monitor.Tests;

/// <summary>Tests adding and removing monitors while the others keep running, without file edits or restarts.</summary>
public sealed class MemberTests
{
    private const int NoRestartExitCode = 78; // RestartPreventExitStatus in the systemd unit.

    [Fact]
    [Soak]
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
            ErrorAssert.Printed(
                ErrorCode.MonitorRemoved,
                removedProcess.Errors,
                $"mon.{leader}",
                string.Join(", ", members)
            );
            quorum.Kill(leader);
            quorum.Start(leader);
            Assert.Equal(NoRestartExitCode, await quorum.GetProcess(leader).WaitForExitAsync(Hang.Limit));
            quorum.Kill(leader);
        }

        // One of the three can be down.
        quorum.Kill(await quorum.WaitForLeaderAsync());
        Assert.Equal(osds, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
    }

    /// <summary>An administrator who sees all monitors in the quorum may stop the leader at once.</summary>
    [Fact]
    public async Task A_monitor_is_reported_in_quorum_only_when_it_can_vote()
    {
        using TestQuorum quorum = await TestQuorum.StartSubsetAsync(first: 1, count: 2);
        Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync("b")).Status);
        quorum.Start("b");

        await quorum.WaitUntilReportedInQuorumAsync("b");

        ProbeReply reply = await quorum.GetClient("b").ProbeAsync(new ProbeRequest());
        Assert.False(reply.IsNew);
    }

    /// <summary>
    /// Simulates a host with an outdated file: the other monitors have moved, and only mon_host was kept up to date.
    /// </summary>
    [Fact]
    [Soak]
    public async Task A_joining_monitor_finds_the_others_through_mon_host_if_the_monitor_sections_are_outdated()
    {
        using TestQuorum quorum = await TestQuorum.StartSubsetAsync(first: 2, count: 3);
        Assert.Equal(CommandStatus.Ok, (await quorum.AddAsync("c")).Status);
        string old = Path.Combine(quorum.Directory, "old.conf");
        File.WriteAllText(
            old,
            File.ReadAllText(quorum.ConfPath)
                .Replace(
                    $"mon_addr = {quorum.GetMember("a").Address}",
                    "mon_addr = 127.0.0.1:1",
                    StringComparison.Ordinal
                )
                .Replace(
                    $"mon_addr = {quorum.GetMember("b").Address}",
                    "mon_addr = 127.0.0.1:2",
                    StringComparison.Ordinal
                )
                .Replace("[global]", $"[global]\nmon_host = {quorum.GetMember("b").Address}", StringComparison.Ordinal)
        );
        quorum.Start("c", old);
        await quorum.WaitForMembersAsync("a", "b", "c");
    }

    [Fact]
    [Soak]
    public async Task The_monitors_regain_their_quorum_after_all_addresses_have_changed()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(2);
        Assert.Equal(0, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
        foreach (string name in quorum.Names.ToList())
        {
            quorum.Kill(name);
        }

        string host = quorum.ChangeAddress();
        quorum.Start("a");
        await quorum.GetProcess("a").WaitForLogAsync("Change the addresses of all hosts").WaitAsync(Hang.Limit);
        quorum.Kill("a");

        Assert.Equal(1, await SetAsync("a", $"b={host}")); // The list contradicts the file.
        Assert.All(await Task.WhenAll(quorum.Names.Select(n => SetAsync(n, $"a={host},b={host}"))), static code =>
            Assert.Equal(0, code)
        );
        quorum.StartAll();
        Assert.Equal(1, (await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()))).Osd);
        OsdMap map = await quorum.WaitForMapAsync("a");
        while (map.Monitors.Version == 1)
        {
            map = await quorum.WaitForMapAsync("a", atLeast: map.Epoch.Value + 1);
        }

        Assert.All(map.Monitors.Members, m =>
            Assert.Equal(quorum.GetMember(m.Name).RaftAddress.ToString(), m.RaftAddress)
        );

        async Task<int> SetAsync(string name, string hosts)
        {
            using MonitorProcess set = MonitorProcess.Start(
                "set-addresses",
                "--id",
                name,
                "--conf",
                quorum.ConfPath,
                hosts
            );
            return await set.WaitForExitAsync(Hang.Limit);
        }
    }

    [Fact]
    public void A_report_that_it_is_joining_does_not_let_an_established_monitor_replace_its_state()
    {
        using TestQuorum quorum = TestQuorum.Create(2);
        MonitorSettings settings = MonitorSettings.From(KnownOptions.LoadConfig(quorum.ConfPath, "mon.b"));
        MonitorEntry other = settings.Members[0].ToEntry();
        MonitorEntry self = settings.Self.ToEntry();
        MonitorMap asMember = MonitorMap.Create([other, self]);
        MonitorMap asJoining = MonitorMap.Create([other]).WithJoining(self);
        MonitorMap atOldAddress = MonitorMap.Create([other, self with { Address = "127.0.0.1:1" }]);

        Assert.False(MayFetchState(asMember, isNew: false));
        Assert.False(MayFetchState(asJoining, isNew: false));
        Assert.True(MayFetchState(atOldAddress, isNew: false));
        Assert.True(MayFetchState(asJoining, isNew: true));

        bool MayFetchState(MonitorMap own, bool isNew)
        {
            MonitorMembership members = CreateMembership(settings, own);
            MonitorMap reported = MonitorMap.Create([other], own.Version + 1).WithJoining(self);
            members.UpdateFromProbe(new ProbeReply { Epoch = 6, Monitors = reported.ToWire() });
            return members.MayFetchState(isNew);
        }
    }

    [Fact]
    public void The_leader_believes_a_reported_map_only_if_that_excludes_it()
    {
        using TestQuorum quorum = TestQuorum.Create(2);
        MonitorSettings settings = MonitorSettings.From(KnownOptions.LoadConfig(quorum.ConfPath, "mon.b"));
        MonitorEntry other = settings.Members[0].ToEntry();
        MonitorEntry self = settings.Self.ToEntry();
        MonitorMembership members = CreateMembership(settings, MonitorMap.Create([other, self]));
        ProbeReply hiding = new() { Monitors = MonitorMap.Create([self], version: 1000).ToWire() };
        ProbeReply promoted = new() { Monitors = MonitorMap.Create([other], version: 2).ToWire() };

        members.UpdateFromProbe(hiding);
        members.UpdateAsLeader([hiding]);
        members.UpdateAsLeader([new ProbeReply { Epoch = 1000, Monitors = MonitorMap.Create([other]).ToWire() }]);
        Assert.Equal(2, members.Members.Count);

        members.UpdateAsLeader([promoted]);
        members.UpdateAsLeader([]);
        Assert.True(members.IsExcluded);
    }

    [Fact]
    public void A_joining_monitor_that_has_fetched_the_state_learns_that_its_join_was_canceled()
    {
        using TestQuorum quorum = TestQuorum.Create(2);
        MonitorSettings settings = MonitorSettings.From(KnownOptions.LoadConfig(quorum.ConfPath, "mon.b"));
        MonitorMap canceled = MonitorMap.Create([settings.Members[0].ToEntry()]),
            joining = canceled.WithJoining(settings.Self.ToEntry());
        StateFeed feed = new();
        feed.Publish(
            new MonitorState
            {
                Map = new OsdMap
                {
                    Fsid = quorum.Fsid,
                    Epoch = new Epoch(5),
                    Crush = Crush.CrushMap.CreateDefault(),
                    Monitors = joining,
                },
            }
        );
        MonitorMembership members = new(settings, feed);
        members.UpdateFromProbe(new ProbeReply { Epoch = 4, Monitors = canceled.ToWire() }); // From before the join.
        Assert.Single(members.Newest.Joining);
        members.UpdateFromProbe(new ProbeReply { Epoch = 6, Monitors = canceled.ToWire() });
        members.UpdateFromProbe(new ProbeReply { Epoch = 5, Monitors = joining.ToWire() });
        Assert.Empty(members.Newest.Joining);
    }

    [Fact]
    public async Task A_new_cluster_refuses_two_monitors_with_one_address()
    {
        using TestQuorum quorum = TestQuorum.Create(2);
        File.WriteAllText(
            quorum.ConfPath,
            File.ReadAllText(quorum.ConfPath)
                .Replace(
                    $"{quorum.GetMember("b").Address}",
                    $"{quorum.GetMember("a").Address}",
                    StringComparison.Ordinal
                )
        );
        await quorum.MkfsAsync("a", "--new-cluster");
        quorum.Start("a");
        Assert.Equal(1, await quorum.GetProcess("a").WaitForExitAsync(Hang.Limit));
        ErrorAssert.Printed(ErrorCode.OptionInvalid, quorum.GetProcess("a").Errors, "mon.a and mon.b");
    }

    [Fact]
    [Soak]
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

    private static MonitorMembership CreateMembership(MonitorSettings settings, MonitorMap own)
    {
        OsdMap map = new()
        {
            Fsid = settings.Fsid,
            Epoch = new Epoch(5),
            Crush = Crush.CrushMap.CreateDefault(),
            Monitors = own,
        };
        StateFeed feed = new();
        feed.Publish(new MonitorState { Map = map });
        return new MonitorMembership(settings, feed);
    }
}
