using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class QuorumTests
{
    [Fact]
    public async Task A_single_monitor_forms_a_quorum()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        CommandResult result = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        Assert.Equal((CommandStatus.Ok, 0), (result.Status, result.Osd));
    }

    [Fact]
    public async Task A_command_sent_to_any_of_three_monitors_is_visible_on_all()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        foreach (string name in quorum.Names)
        {
            CommandResult result = await quorum
                .GetClient(name)
                .SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())));
            Assert.Equal(CommandStatus.Ok, result.Status);
            OsdMap map = await quorum.WaitForMapAsync(name);
            Assert.True(map.Epoch.Value >= result.Epoch);
            Assert.NotNull(map.GetOsd(new OsdId(result.Osd)));
        }
    }

    [Fact]
    public async Task The_others_recover_after_the_leader_is_killed()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        CommandResult before = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string first = await quorum.WaitForLeaderAsync();

        quorum.Kill(first);
        CommandResult after = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));

        Assert.Equal(before.Osd + 1, after.Osd);
        Assert.NotEqual(first, await quorum.WaitForLeaderAsync());
    }

    [Fact]
    public async Task A_command_waiting_for_a_hung_leader_is_forwarded_to_the_next_leader()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string hung = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != hung);
        await quorum.GetClient(follower).SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())));

        quorum.GetProcess(hung).Signal("STOP");
        CommandResult result = await quorum
            .GetClient(follower)
            .SubmitCommandAsync(TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())));

        Assert.Equal((CommandStatus.Ok, 1), (result.Status, result.Osd));
    }

    [Fact]
    public async Task A_follower_does_not_answer_from_its_own_state_while_it_knows_a_leader()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string killed = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != killed);
        await quorum.WaitForMapAsync(follower);

        quorum.Kill(killed);
        MonStatReply stat = await quorum
            .GetClient(follower)
            .MonStatAsync(new MonStatRequest(), deadline: DateTime.UtcNow + Hang.Limit);

        Assert.NotEqual(killed, stat.Leader);
    }

    /// <summary>
    /// If the leader hung, an election would wait much longer for a reply on such a connection than on a new one.
    /// </summary>
    [Fact]
    [Soak]
    public async Task No_monitor_stays_connected_to_the_leader()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        MonStatReply stat;
        bool isConnected;
        bool hadElection;
        do
        {
            stat = await quorum.WaitForUnconnectedLeaderAsync();
            foreach (string name in quorum.Names.Where(n => n != stat.Leader))
            {
                // Before it denies a client, a monitor queries the leader for newer maps.
                await Assert.ThrowsAsync<RpcException>(async () =>
                    await quorum.GetClient(name, "client.unknown").StatusAsync(new StatusRequest())
                );
            }

            isConnected = TestQuorum.IsLeaderConnectedTo(stat);
            hadElection = false;
            if (isConnected)
            {
                MonStatReply later = await quorum.GetClient("a").MonStatAsync(new MonStatRequest());
                hadElection = later.Term != stat.Term;
            }
        } while (hadElection);

        Assert.False(isConnected);
    }

    [Fact]
    public async Task Without_a_quorum_commands_fail_in_bounded_time_and_maps_are_still_served()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3, "mon_client_timeout = 1s");
        CommandResult before = await quorum.SubmitAsync(TestQuorum.CreateOsd(Guid.NewGuid()));
        string leader = await quorum.WaitForLeaderAsync();
        string survivor = quorum.Names.First(n => n != leader);
        // Make sure that the survivor has learned of the commit.
        await quorum.WaitForMapAsync(survivor, atLeast: before.Epoch);
        foreach (string name in quorum.Names.Where(n => n != survivor))
        {
            quorum.Kill(name);
        }

        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await quorum
                .GetClient(survivor)
                .SubmitCommandAsync(
                    TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid())),
                    deadline: DateTime.UtcNow + Hang.Limit
                )
        );

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.Contains("quorum", failure.Status.Detail, StringComparison.Ordinal);
        Assert.Equal(before.Epoch, (await quorum.WaitForMapAsync(survivor)).Epoch.Value);
    }

    [Fact]
    public async Task Large_commands_of_one_sender_are_proposed_one_at_a_time()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        CommandResult[] results = await Task.WhenAll(
            Enumerable
                .Range(0, 20)
                .Select(i =>
                {
                    Command command = TestQuorum.CreateOsd(Guid.NewGuid());

                    // An unknown field with the number 2047.
                    command.MergeFrom((byte[])[0xFA, 0x7F, 0x80, 0x40, .. new byte[8192]]);
                    return quorum.SubmitAsync(command);
                })
        );
        Assert.All(results, static r => Assert.Equal(CommandStatus.Ok, r.Status));
        Assert.Distinct(results.Select(static r => r.Epoch));
    }

    [Fact]
    public async Task A_command_sent_twice_is_applied_once_even_across_a_leader_change()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        Command command = TestQuorum.WithId(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        CommandResult first = await quorum.SubmitAsync(command);
        await quorum.SubmitAsync(new Command { ChangeFlags = new ChangeFlags { Unset = { "noout" } } });
        quorum.Kill(await quorum.WaitForLeaderAsync());

        CommandResult again = await quorum.SubmitAsync(command);

        Assert.Equal(first, new CommandResult(again) { Stamp = first.Stamp });

        // A command without a stamp is not applied, and the reply has the stamp that the client needs.
        Command unstamped = TestQuorum.WithId(new Command { ChangeFlags = command.ChangeFlags });
        unstamped.Session = new CommandSession { Id = unstamped.Id };
        CommandResult refusal = await quorum.SubmitAsync(unstamped);
        Assert.Equal(CommandStatus.StampRequired, refusal.Status);
        Assert.NotNull(refusal.Stamp);

        string leader = await quorum.WaitForLeaderAsync();
        Assert.Equal(OsdMapFlags.None, (await quorum.WaitForMapAsync(leader)).Flags);
    }
}
