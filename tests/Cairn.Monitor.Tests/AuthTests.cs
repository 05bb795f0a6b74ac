using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class AuthTests
{
    private static readonly Command NoOut = new() { ChangeFlags = new ChangeFlags { Set = { "noout" } } };

    [Fact]
    public async Task A_client_does_not_get_the_result_of_another_client_with_the_same_command_ID()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        string leader = await quorum.WaitForLeaderAsync();
        await quorum.SubmitAsync(new Command { AuthAdd = new AuthAdd { Entity = "client.ops", Caps = new() { Mon = "allow rw" } } });
        Command first = TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid()));
        Command second = new(TestQuorum.CreateOsd(Guid.NewGuid())) { Id = first.Id };

        Assert.Equal(0, (await quorum.SubmitAsync(first)).Osd);
        Assert.Equal(1, (await quorum.GetClient(leader, "client.ops").SubmitCommandAsync(second)).Osd);
    }

    [Fact]
    public async Task Capability_changes_take_effect_immediately_on_every_monitor()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != leader);

        string refused = await GetDenialAsync(() => quorum.GetClient(follower, "client.ops").StatusAsync(new StatusRequest()));
        ErrorAssert.Mentions(refused, "client.ops", "''", "'allow r'");
        using AsyncServerStreamingCall<MapUpdate> maps = quorum.GetClient(leader, "client.ops").SubscribeMaps(new SubscribeMapsRequest());
        RpcException noMaps = await Assert.ThrowsAsync<RpcException>(() => maps.ResponseStream.MoveNext(CancellationToken.None));
        Assert.Equal(StatusCode.PermissionDenied, noMaps.StatusCode);

        await RunAsync(
            quorum, leader, new Command { AuthAdd = new AuthAdd { Entity = "client.ops", Caps = new Capabilities { Mon = "allow r" } } });
        foreach (string name in quorum.Names)
        {
            await quorum.GetClient(name, "client.ops").StatusAsync(new StatusRequest());
            await quorum.GetClient(name, "client.ops").GetMapsAsync(new GetMapsRequest());
        }

        refused = await GetDenialAsync(() => quorum.GetClient(follower, "client.ops").SubmitCommandAsync(TestQuorum.WithId(NoOut)));
        ErrorAssert.Mentions(refused, "client.ops", "'allow r'", "'allow rw'");

        await RunAsync(
            quorum,
            leader,
            new Command { AuthCaps = new AuthCaps { Entity = "client.ops", Caps = new Capabilities { Mon = "allow rw" } } });
        await RunAsync(quorum, follower, NoOut, "client.ops");
        Command escalation = new() { AuthCaps = new AuthCaps { Entity = "client.ops", Caps = new Capabilities { Mon = "allow *" } } };
        refused = await GetDenialAsync(() => quorum.GetClient(follower, "client.ops").SubmitCommandAsync(TestQuorum.WithId(escalation)));
        ErrorAssert.Mentions(refused, "client.ops", "'allow rw'", "'allow *'");
    }

    private static async Task RunAsync(TestQuorum quorum, string monitor, Command command, string entity = "client.admin")
    {
        CommandResult result = await quorum.GetClient(monitor, entity).SubmitCommandAsync(TestQuorum.WithId(command));
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }

    private static async Task<string> GetDenialAsync<T>(Func<AsyncUnaryCall<T>> call)
    {
        RpcException refused = await Assert.ThrowsAsync<RpcException>(async () => await call());
        Assert.Equal(StatusCode.PermissionDenied, refused.StatusCode);
        return refused.Status.Detail;
    }
}
