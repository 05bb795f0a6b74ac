using System.Diagnostics;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.Tests;

public sealed class ClientThrottleTests
{
    [Fact]
    public async Task An_operator_cannot_send_more_than_2_MiB_in_a_request()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        AuthAdd add = new()
        {
            Entity = "client.oncall",
            Caps = new() { Mon = "profile operator" },
        };
        await quorum.SubmitAsync(new Command { AuthAdd = add });
        MonitorService.MonitorServiceClient client = quorum.GetClient(quorum.Names[0], "client.oncall");

        Assert.Equal(CommandStatus.Ok, (await SubmitAsync(paddingBytes: 1 << 20)).Status);
        await Assert.ThrowsAsync<Grpc.Core.RpcException>(() => SubmitAsync(paddingBytes: 3 << 20));

        Task<CommandResult> SubmitAsync(int paddingBytes)
        {
            Command padded = new() { ChangeFlags = new() };
            padded.MergeFrom(ProposerTests.CreateUnknownField(paddingBytes));
            return client.SubmitCommandAsync(TestQuorum.WithId(padded)).ResponseAsync;
        }
    }

    [Fact]
    public async Task A_client_that_has_filled_the_log_waits_even_if_its_calls_are_forwarded()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(2);
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(name => name != leader);
        AuthAdd add = new()
        {
            Entity = "client.greedy",
            Caps = new() { Mon = "allow rw" },
        };
        await quorum.SubmitAsync(new Command { AuthAdd = add });
        await quorum.WaitForMapAsync(follower, static map => map.Auth.ContainsKey("client.greedy"));
        MonitorService.MonitorServiceClient greedy = quorum.GetClient(follower, "client.greedy");

        // This takes 23 seconds' worth of the log, which is three more than a burst.
        Command padded = new() { ChangeFlags = new() { Set = { "noout" } } };
        padded.MergeFrom(ProposerTests.CreateUnknownField(bytes: 23 * (256 << 10)));
        Stopwatch watch = Stopwatch.StartNew();
        CommandResult result = await greedy.SubmitCommandAsync(TestQuorum.WithId(padded));
        Assert.Equal(CommandStatus.Ok, result.Status);

        // The request of a call that has waited is still intact.
        Command unset = new() { ChangeFlags = new() { Unset = { "noout" } } };
        result = await greedy.SubmitCommandAsync(TestQuorum.WithId(unset));

        Assert.Equal("no flags are set", result.Message);
        Assert.True(watch.Elapsed >= TimeSpan.FromSeconds(3), $"the client has waited for only {watch.Elapsed}");
    }
}
