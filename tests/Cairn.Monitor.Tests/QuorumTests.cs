using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class QuorumTests
{
    [Fact]
    public async Task One_monitor_alone_is_a_quorum()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        CommandResult result = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        Assert.Equal((CommandStatus.Ok, 0), (result.Status, result.Osd));
    }

    [Fact]
    public async Task A_command_to_any_of_three_monitors_shows_on_all()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        foreach (string name in quorum.Names)
        {
            CommandResult result = await quorum.Client(name).SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())));
            Assert.Equal(CommandStatus.Ok, result.Status);
            OsdMap map = await quorum.MapAsync(name);
            Assert.True(map.Epoch.Value >= result.Epoch);
            Assert.NotNull(map.Osd(new OsdId(result.Osd)));
        }
    }

    [Fact]
    public async Task After_kill_9_of_the_leader_the_others_go_on_within_seconds()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        CommandResult before = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string first = await quorum.LeaderAsync();

        quorum.Kill(first);
        CommandResult after = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));

        Assert.Equal(before.Osd + 1, after.Osd);
        Assert.NotEqual(first, await quorum.LeaderAsync());
    }

    [Fact]
    public async Task A_command_that_waits_for_a_leader_that_hangs_goes_to_the_next()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string hung = await quorum.LeaderAsync();
        string asked = quorum.Names.First(n => n != hung);
        await quorum.Client(asked).SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())));

        quorum.ProcessOf(hung).Signal("STOP");
        CommandResult result = await quorum.Client(asked).SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())));

        Assert.Equal((CommandStatus.Ok, 1), (result.Status, result.Osd));
    }

    /// <summary>
    /// Should the leader hang, an election would wait for the answer over such a connection, far longer than for a new one.
    /// </summary>
    [Fact]
    public async Task No_monitor_stays_connected_to_the_leader()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        MonStatReply stat;
        bool isConnected;
        do
        {
            stat = await quorum.LeftAloneAsync();
            foreach (string name in quorum.Names.Where(n => n != stat.Leader))
            {
                // Before it refuses a client, a monitor asks the leader for newer maps.
                await Assert.ThrowsAsync<RpcException>(
                    async () => await quorum.Client(name, "client.unknown").StatusAsync(new StatusRequest()));
            }

            isConnected = TestQuorum.IsLeaderConnectedTo(stat);
        }
        while (isConnected && (await quorum.Client("a").MonStatAsync(new MonStatRequest())).Term != stat.Term); // There was an election.

        Assert.False(isConnected);
    }

    [Fact]
    public async Task Without_a_quorum_commands_fail_in_bounded_time_and_maps_are_still_served()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_client_timeout = 1s");
        CommandResult before = await quorum.CommandAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string leader = await quorum.LeaderAsync();
        string survivor = quorum.Names.First(n => n != leader);
        // Acknowledged is not yet known to be so everywhere.
        await quorum.MapAsync(survivor, atLeast: before.Epoch);
        foreach (string name in quorum.Names.Where(n => n != survivor))
        {
            quorum.Kill(name);
        }

        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum.Client(survivor).SubmitCommandAsync(
                TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())), deadline: DateTime.UtcNow + Hang.Limit));

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.Contains("quorum", failure.Status.Detail, StringComparison.Ordinal);
        Assert.Equal(before.Epoch, (await quorum.MapAsync(survivor)).Epoch.Value);
    }

    [Fact]
    public async Task A_command_sent_twice_applies_once_even_over_a_change_of_leader()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        Command command = TestQuorum.WithId(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        CommandResult first = await quorum.CommandAsync(command);
        await quorum.CommandAsync(new Command { ChangeFlags = new ChangeFlags { Unset = { "noout" } } });
        quorum.Kill(await quorum.LeaderAsync());

        CommandResult again = await quorum.CommandAsync(command);

        Assert.Equal(first, again);
        string leader = await quorum.LeaderAsync();
        Assert.Equal(OsdMapFlags.None, (await quorum.MapAsync(leader)).Flags);
    }
}
