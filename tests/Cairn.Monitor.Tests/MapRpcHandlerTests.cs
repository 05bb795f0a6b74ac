using Cairn.Common;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class MapRpcHandlerTests
{
    // In production, each epoch could change the CRUSH map of thousands of OSDs. Here a pool with an equal amount of
    // options stands in for that.
    private const int OptionsPerPool = 1000;
    private const int Epochs = 70;

    private MonitorState _state = MonitorState.Empty;

    [Fact]
    public void Map_updates_fit_the_message_size_limit_even_when_incrementals_are_large()
    {
        Apply(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } });
        Apply(
            CreateChange(
                new Command
                {
                    PoolCreate = new PoolCreate
                    {
                        Name = "p",
                        Size = 1,
                        PgNum = 1,
                        Force = true,
                    },
                }
            )
        );
        Apply([.. Enumerable.Range(0, OptionsPerPool).Select(i => CreatePoolSet($"option{i}", new string('x', 1000)))]);
        for (int i = 0; i < Epochs; i++)
        {
            Apply(CreatePoolSet("turn", $"{i}"));
        }

        StateFeed feed = new();
        feed.Publish(_state);
        MapRpcHandler maps = new(feed, null!);
        uint have = 1;
        while (have < _state.Epoch.Value)
        {
            MapUpdate update = maps.GetMaps(
                new GetMapsRequest
                {
                    FirstEpoch = have + 1,
                    LastEpoch = _state.Epoch.Value,
                    IncrementalsOnly = true,
                }
            );
            Assert.InRange(update.CalculateSize(), 1, GrpcChannelFactory.MaxMessageBytes);
            Assert.Equal(have + (uint)update.Incrementals.Count, update.LastEpoch);
            have = update.LastEpoch;
        }
    }

    /// <summary>
    /// An OSD that mistook a lagging monitor's reply for "no longer available" would continue without maps that a PG
    /// needs.
    /// </summary>
    [Fact]
    public void A_lagging_monitor_redirects_the_caller_to_another_monitor()
    {
        Apply(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } });
        StateFeed feed = new();
        feed.Publish(_state);
        MapRpcHandler maps = new(feed, null!);
        RpcException behind = Assert.Throws<RpcException>(() =>
            maps.GetMaps(new GetMapsRequest { FirstEpoch = _state.Epoch.Value + 1 })
        );
        Assert.Equal(StatusCode.Unavailable, behind.StatusCode);
    }

    [Theory]
    [InlineData(0, false)] // The first write never ends.
    [InlineData(1000, false)] // The subscriber asks for an epoch of the future.
    [InlineData(0, true)] // The thief has the key with which the call claims to have been forwarded.
    public async Task A_subscriber_cannot_wait_out_its_revocation(uint haveEpoch, bool isForwarded)
    {
        using TestQuorum unstarted = TestQuorum.Create(1);
        MonitorSettings settings = MonitorSettings.From(KnownOptions.LoadConfig(unstarted.ConfPath, "mon.a"));
        Apply(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } });
        AuthAdd add = new()
        {
            Entity = "client.thief",
            Caps = new() { Mon = "profile viewer" },
        };
        Apply(CreateChange(new Command { AuthAdd = add }));
        StateFeed feed = new();
        feed.Publish(_state);
        Credential stolen = new(EntityName.Client("thief"), Generation: 0, KeyId: 7);
        RpcCaller thief = isForwarded ? new(new Credential(EntityName.Osd(0))) { Forwarder = stolen } : new(stolen);
        Task subscription = new MapRpcHandler(feed, settings).SubscribeAsync(
            new SubscribeMapsRequest { HaveEpoch = haveEpoch },
            thief,
            new UnreadStream(),
            CancellationToken.None
        );

        Apply(
            CreateChange(
                new Command
                {
                    AuthRevoke = new() { Entity = "client.thief", Confirm = true },
                }
            )
        );
        feed.Publish(_state);

        RpcException denial = await Assert.ThrowsAsync<RpcException>(() => subscription.WaitAsync(Hang.Limit));
        Assert.Equal(StatusCode.PermissionDenied, denial.StatusCode);
    }

    private static Change CreatePoolSet(string option, string value) =>
        CreateChange(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = option,
                    Value = value,
                },
            }
        );

    private static Change CreateChange(Command request)
    {
        request.Id = WireGuid.Write(Guid.NewGuid());
        return new Change { Command = request };
    }

    private void Apply(params Change[] changes) =>
        _state = _state
            .Apply(
                new LogEntry
                {
                    StampUnixMs = 1,
                    FeatureLevel = FeatureLevel.Latest,
                    Changes = { changes },
                }
            )
            .State;

    /// <summary>A stream whose writes never end.</summary>
    private sealed class UnreadStream : IServerStreamWriter<MapUpdate>
    {
        public WriteOptions? WriteOptions { get; set; }

        public Task WriteAsync(MapUpdate message) => new TaskCompletionSource().Task;

        public Task WriteAsync(MapUpdate message, CancellationToken cancellationToken) => WriteAsync(message);
    }
}
