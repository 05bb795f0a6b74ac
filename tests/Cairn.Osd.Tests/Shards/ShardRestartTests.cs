using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Diagnostics;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Osd.Maps;
using Cairn.Osd.Peers;
using Cairn.Osd.Reports;
using Cairn.Osd.Scheduling;
using Cairn.Osd.Shards;
using Cairn.Osd.Tracing;
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Security;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests.Shards;

/// <summary>Tests shards on a real store that are fed with maps, without other OSDs or monitors.</summary>
public sealed class ShardRestartTests : IDisposable
{
    private static readonly OsdId LocalOsd = new(0);
    private static readonly OsdId RemoteOsd = new(1);
    private static readonly PgId Idle = new(1, 0);
    private static readonly PgId Moved = new(2, 0);
    private static readonly PgId Child = new(2, 1);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-osd-").FullName;
    private readonly TaskCompletionSource _fatalError = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private readonly ReceiveBudget _requests = new(1 << 20, 100, TimeProvider.System);

    private readonly ReceiveBudget _replies = new(16 << 20, 100, TimeProvider.System);
    private readonly ReceiveBudget _peerMessages = new(1 << 30, 100, TimeProvider.System);

    private int _shardCount = 1;
    private SharedMapCache _maps = new();

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task Replaying_maps_at_startup_does_not_recreate_a_pg_that_moved_away()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        OsdMap created = WithPool(NextEpoch(idle), Moved.Pool, pgNum: 1);
        OsdMap split = WithPool(NextEpoch(created), Moved.Pool, pgNum: 2);
        OsdMap moved = NextEpoch(split) with { PgUpmap = split.PgUpmap.SetItem(Moved, [RemoteOsd]) };
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using (ObjectStore store = await OpenAsync())
        {
            ShardSet shards = await StartAsync(store, [idle], [created], [split], [moved]);
            while (PlacementGroup.GetStoredEpoch(store, Moved) != moved.Epoch)
            {
                await DrainAsync(shards); // Wait for the split to become durable.
            }

            Assert.Equal([Idle, Moved, Child], ListHostedPgs(shards));
            await shards.StopAsync();
        }

        await using ObjectStore again = await OpenAsync();
        await again.SubmitAsync(Moved, new StoreTransaction().Add(new RemoveCollection()), CancellationToken.None);
        Assert.Equal(idle.Epoch, PlacementGroup.GetStoredEpoch(again, Idle)); // All later maps are therefore replayed.
        Assert.Equal([Idle, Child], ListHostedPgs(await StartAsync(again, [idle, created, split, moved])));
    }

    [Fact]
    public async Task The_child_of_a_pg_that_was_never_created_is_created_once_by_its_primary()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        OsdMap created = WithPool(NextEpoch(idle), Moved.Pool, pgNum: 1);
        created = created with { PgUpmap = created.PgUpmap.SetItem(Moved, [RemoteOsd]) };
        OsdMap split = WithPool(NextEpoch(created), Moved.Pool, pgNum: 2);
        split = split with { PgUpmap = split.PgUpmap.SetItem(Moved, [RemoteOsd]) };
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle], [created], [split]);
        Assert.Equal([Idle, Child], ListHostedPgs(shards));

        var late = new PgNotify(new PgInfo { Pg = Moved, LastEpochStarted = created.Epoch }, PastIntervals.None, [])
        {
            Pg = Moved,
            Epoch = created.Epoch,
        };
        shards.GetShard(Moved).Post(new PeerMessageWorkItem(RemoteOsd, late, default, PooledBuffer.Empty));
        await DrainAsync(shards);
        Assert.Equal([Idle, Child], ListHostedPgs(shards));
    }

    [Fact]
    public async Task A_pg_stored_before_the_oldest_available_map_continues_from_that_map()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        OsdMap oldest = WithPool(idle with { Epoch = new Epoch(1000) }, Idle.Pool, pgNum: 2);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using (ObjectStore store = await OpenAsync())
        {
            await (await StartAsync(store, [idle])).StopAsync();
        }

        await using ObjectStore again = await OpenAsync();
        ShardSet shards = await StartAsync(again, [oldest, NextEpoch(oldest)]);
        Assert.Equal([Idle, new PgId(Idle.Pool, 1)], ListHostedPgs(shards));
        Assert.All(shards.All.SelectMany(static s => s.PlacementGroups), pg =>
            Assert.Equal(oldest.Epoch.Next, pg.Map.Epoch)
        );
    }

    [Fact]
    public async Task A_pg_that_split_before_the_cached_maps_catches_up_in_another_shard()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using (ObjectStore store = await OpenAsync())
        {
            await (await StartAsync(store, [idle])).StopAsync();
        }

        List<OsdMap> missed = [idle, WithPool(NextEpoch(idle), Idle.Pool, pgNum: 2)];
        while (missed.Count < 1500)
        {
            missed.Add(NextEpoch(missed[^1]));
        }

        _shardCount = 2;
        await using ObjectStore again = await OpenAsync();
        ShardSet shards = await StartAsync(again, [.. missed]);
        Assert.All(shards.All, static s => Assert.Equal(new Epoch(1509), Assert.Single(s.PlacementGroups).Map.Epoch));
    }

    /// <summary>
    /// The child may split again when it receives the epochs that its shard has seen, so it would be wrong to report a
    /// PG as absent before then.
    /// </summary>
    [Fact]
    public async Task A_split_child_that_has_not_reached_its_shard_is_not_treated_as_absent()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        OsdMap split = WithPool(NextEpoch(idle), Idle.Pool, pgNum: 2);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        _shardCount = 2;
        ShardSet shards = await StartAsync(store, [idle]);
        Shard parent = shards.GetShard(Idle),
            child = shards.GetShard(new PgId(Idle.Pool, 1));
        Assert.NotSame(parent, child);

        Action releaseParent = Block(parent);
        _maps.Initialize([split]);
        shards.PostToAllShards(new NewMapWorkItem(LocalPgMapping.Create(split, LocalOsd, null)));
        await VisitAsync(child); // The child's shard has the epoch.
        Action releaseChild = Block(child);
        releaseParent();
        await VisitAsync(parent); // The parent's shard also has it, and has split the PG.
        Assert.False(shards.Progress.HaveAllShardsReached(split.Epoch));
        releaseChild();
        await DrainAsync(shards);
        Assert.True(shards.Progress.HaveAllShardsReached(split.Epoch));

        static Action Block(Shard shard)
        {
            ManualResetEventSlim released = new();
            shard.Post(new CallbackWorkItem(_ => released.Wait()));
            return released.Set;
        }

        static Task VisitAsync(Shard shard)
        {
            TaskCompletionSource visited = new(TaskCreationOptions.RunContinuationsAsynchronously);
            shard.Post(new CallbackWorkItem(_ => visited.SetResult()));
            return visited.Task;
        }
    }

    [Fact]
    public async Task Stopped_shards_do_not_access_a_closed_store()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        await shards.StopAsync();
        await store.DisposeAsync();
        shards.PostToAllShards(
            new NewMapWorkItem(LocalPgMapping.Create(WithPool(NextEpoch(idle), Idle.Pool, pgNum: 2), LocalOsd, null))
        );
        await DrainAsync(shards);
        Assert.Equal([Idle], ListHostedPgs(shards));
    }

    [Fact]
    public async Task A_request_from_a_disconnected_client_does_not_wait_for_a_map()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        var fakeClient = new FakeClient();
        var stat = new OsdOp(
            new RequestId(1, 1),
            Idle,
            new ObjectId(Idle.Pool, "", "o"),
            new Epoch(uint.MaxValue),
            [new StatOp()]
        );
        PooledBuffer payload = await PooledBuffer.CopyAsync(
            new byte[1],
            _requests.CreateClientBudget(),
            CancellationToken.None
        );
        shards.GetShard(Idle).Post(new ClientRequestWorkItem(new ClientRequest(stat, fakeClient, payload, 0)));
        shards.PostToAllShards(TickWorkItem.AllPgs);
        await DrainAsync(shards);
        Assert.Equal(1, _requests.Count);

        fakeClient.IsClosed = true;
        shards.PostToAllShards(TickWorkItem.AllPgs);
        await DrainAsync(shards);
        Assert.Equal(0, _requests.Count);
    }

    [Fact]
    public async Task A_request_for_an_unknown_map_epoch_is_rejected_after_a_timeout()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        var fakeClient = new FakeClient();
        for (uint i = 1; i <= 2; i++)
        {
            var list = new OsdOp(
                new RequestId(7, i),
                Idle,
                null,
                new Epoch(uint.MaxValue),
                [new ListObjectsOp(null, 1, null)]
            );
            // One arrived long ago, and one in the future.
            long arrivedUs = i == 1 ? -RequestDispatcher.MapTimeoutMs * 1000 : long.MaxValue;
            shards
                .GetShard(Idle)
                .Post(new ClientRequestWorkItem(new ClientRequest(list, fakeClient, PooledBuffer.Empty, arrivedUs)));
        }

        await DrainAsync(shards);
        Assert.Empty(fakeClient.Frames);
        shards.PostToAllShards(new MapFetchCompletedWorkItem());
        await DrainAsync(shards);
        OsdOpReply refusal = Assert.IsType<OsdOpReplyFrame>(Assert.Single(fakeClient.Frames)).Reply;
        Assert.Equal((new RequestId(7, 1), OpStatus.InvalidArgument), (refusal.Id, refusal.Status));
        Assert.Single(shards.GetShard(Idle).OpsInFlight);
    }

    [Fact]
    public async Task A_request_that_precedes_its_pg_is_admitted_once_another_replica_reports_the_pg()
    {
        // The monitors have trimmed the map that created the pool.
        OsdMap map = WithPool(CreateMap() with { Epoch = new Epoch(5) }, Idle.Pool, pgNum: 1) with
        {
            Epoch = new Epoch(10),
        };
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);
        void Post(ulong sequence) =>
            shards
                .GetShard(Idle)
                .Post(
                    new ClientRequestWorkItem(
                        new ClientRequest(
                            new OsdOp(
                                new RequestId(1, sequence),
                                Idle,
                                new ObjectId(Idle.Pool, "", "o"),
                                map.Epoch,
                                [new CreateOp(false)]
                            ),
                            new FakeClient(),
                            PooledBuffer.Empty,
                            0
                        )
                    )
                );

        Post(1);
        var stray = new PgNotify(new PgInfo { Pg = Idle, LastEpochStarted = new Epoch(6) }, PastIntervals.None, [])
        {
            Pg = Idle,
            Epoch = map.Epoch,
        };
        shards.GetShard(Idle).Post(new PeerMessageWorkItem(RemoteOsd, stray, default, PooledBuffer.Empty));
        await DrainAsync(shards);
        Post(2);
        await DrainAsync(shards);
        Assert.Equal(
            [(1UL, "in pg"), (2UL, "in pg")],
            shards.GetShard(Idle).OpsInFlight.Select(static o => (o.Request.Op.Id.Sequence, o.Where))
        );
    }

    /// <summary>This OSD was paused, and the peer has since resent all those messages and more.</summary>
    [Fact]
    public async Task Messages_from_a_replaced_connection_are_dropped()
    {
        OsdMap map = WithPool(CreateMap() with { Epoch = new Epoch(5) }, Idle.Pool, pgNum: 1) with
        {
            Epoch = new Epoch(10),
        };
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);
        bool isClosed = false;
        void Post(long connection, PgMessage message) =>
            shards
                .GetShard(Idle)
                .Post(
                    new PeerMessageWorkItem(
                        RemoteOsd,
                        message,
                        default,
                        PooledBuffer.Empty,
                        new PeerConnection(connection, () => isClosed = true)
                    )
                );
        var stray = new PgNotify(new PgInfo { Pg = Idle, LastEpochStarted = new Epoch(6) }, PastIntervals.None, [])
        {
            Pg = Idle,
            Epoch = map.Epoch,
        };

        Post(2, new PgRemove { Pg = Idle, Epoch = map.Epoch });
        Post(1, stray);
        await DrainAsync(shards);
        Assert.True(isClosed);
        Assert.Empty(ListHostedPgs(shards));
        Post(2, stray);
        await DrainAsync(shards);
        Assert.Equal([Idle], ListHostedPgs(shards));
    }

    [Fact]
    public async Task Messages_resent_while_a_map_is_late_do_not_exhaust_memory()
    {
        OsdMap idle = WithPool(CreateMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        byte[] data = new byte[10 << 20];
        ClientReceiveBudget share = _peerMessages.CreateClientBudget();
        List<PooledBuffer> payloads = [];
        for (int i = 0; i < 10; i++)
        {
            PooledBuffer payload = await PooledBuffer.CopyAsync(data, share, CancellationToken.None);
            payloads.Add(payload);
            PgRemove message = new() { Pg = Idle, Epoch = idle.Epoch.Next };
            shards.GetShard(Idle).Post(new PeerMessageWorkItem(RemoteOsd, message, Data: default, payload));
        }

        await DrainAsync(shards);
        Assert.Equal(6, payloads.Count(IsInUse)); // 64 MiB.

        // The messages that wait for the map do not keep the sender's other messages from being received.
        Assert.Equal(0, _peerMessages.Count);

        static bool IsInUse(PooledBuffer payload) => Record.Exception(payload.Retain) is null;
    }

    [Fact]
    public async Task A_reply_holds_its_budget_until_the_client_has_received_it()
    {
        OsdMap map = WithPool(
            CreateMap() with
            {
                Osds = [CreateUpOsd() with { UpThru = new Epoch(10) }, CreateUpOsd()],
            },
            Idle.Pool,
            pgNum: 1
        );
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);
        var fakeClient = new FakeClient { ConsumesReplies = false };
        var id = new ObjectId(Idle.Pool, "", "o");
        PooledBuffer data = await PooledBuffer.CopyAsync(
            new byte[1000],
            _requests.CreateClientBudget(),
            CancellationToken.None
        );
        shards
            .GetShard(Idle)
            .Post(
                new ClientRequestWorkItem(
                    new ClientRequest(
                        new OsdOp(new RequestId(1, 1), Idle, id, map.Epoch, [new WriteFullOp(data.Memory)]),
                        fakeClient,
                        data,
                        0
                    )
                )
            );
        PooledBuffer none = await PooledBuffer.CopyAsync(
            default,
            _requests.CreateClientBudget(),
            CancellationToken.None
        );
        shards
            .GetShard(Idle)
            .Post(
                new ClientRequestWorkItem(
                    new ClientRequest(
                        new OsdOp(new RequestId(1, 2), Idle, id, map.Epoch, [new ReadOp(0, 0)]),
                        fakeClient,
                        none,
                        0
                    )
                )
            );
        while (fakeClient.Frames.Count < 2)
        {
            await DrainAsync(shards); // Wait for the write to become durable.
        }

        await DrainAsync(shards);
        Assert.Equal((1000, 1), (_requests.Bytes, _requests.Count));
        fakeClient.ConsumeReplies();
        Assert.Equal((0, 0), (_requests.Bytes, _requests.Count));
    }

    /// <param name="growsLater">Whether the reads arrive while the object is still empty.</param>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Large_reads_wait_until_their_client_has_received_the_earlier_replies(bool growsLater)
    {
        const int ObjectBytes = 12 << 20;
        const int Reads = 12;
        OsdMap map = CreateMap() with { Osds = [CreateUpOsd() with { UpThru = new Epoch(10) }, CreateUpOsd()] };
        map = WithPool(map, Idle.Pool, pgNum: 1);
        StoreIdentity identity = new(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value);
        ObjectStore.Create(_directory, identity, new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);

        ulong sequence = 0;
        void Post(FakeClient client, string name, params ObjectOp[] steps)
        {
            sequence++;
            OsdOp op = new(new RequestId(1, sequence), Idle, new ObjectId(Idle.Pool, "", name), map.Epoch, steps);
            shards.GetShard(Idle).Post(new ClientRequestWorkItem(new(op, client, PooledBuffer.Empty, 0)));
        }

        async Task WaitForRepliesAsync(FakeClient client, int count)
        {
            while (client.Frames.Count < count)
            {
                await DrainAsync(shards);
            }
        }

        FakeClient writer = new();
        Post(writer, "o", new WriteOp(growsLater ? 0 : ObjectBytes - 1UL, new byte[1]));
        await WaitForRepliesAsync(writer, 1);

        // The shard receives these requests in one round, and the comparison makes the write wait for the store.
        FakeClient reader = new() { ConsumesReplies = false };
        shards
            .GetShard(Idle)
            .Post(
                new CallbackWorkItem(_ =>
                {
                    Post(writer, "o", new CompareExtentOp(0, new byte[1]), new WriteOp(ObjectBytes - 1, new byte[1]));
                    for (int i = 0; i < Reads; i++)
                    {
                        Post(reader, "o", new ReadOp(0, 0));
                    }
                })
            );

        FakeClient other = new() { Peer = EntityName.Client("other") };
        for (int received = 1; received <= Reads; received++)
        {
            await WaitForRepliesAsync(reader, received);
            Post(other, "p", new ReadOp(0, 1 << 20));
            await WaitForRepliesAsync(other, received);

            Assert.Equal(received, reader.Frames.Count);
            Assert.Equal(ObjectBytes, reader.Frames.Last().PayloadLength);
            reader.ConsumeReplies(max: 1);
        }

        await DrainAsync(shards);
        Assert.Equal((0, 0), (_replies.Bytes, _replies.Count));
    }

    /// <param name="waitsInPg">Whether the second read has passed its client's queue when the memory runs out.</param>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_read_that_waits_for_the_memory_of_its_key_holds_up_no_other_key(bool waitsInPg)
    {
        const int ObjectBytes = 12 << 20;
        OsdMap map = CreateMap() with { Osds = [CreateUpOsd() with { UpThru = new Epoch(10) }, CreateUpOsd()] };
        map = WithPool(map, Idle.Pool, pgNum: 1);
        map = map with { Auth = map.Auth.Add("client.reader", new ClientCaps(Mon: "", Osd: "allow r")) };
        StoreIdentity identity = new(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value);
        ObjectStore.Create(_directory, identity, new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);

        ulong sequence = 0;
        void Post(FakeClient client, ObjectOp step)
        {
            sequence++;
            OsdOp op = new(new RequestId(1, sequence), Idle, new ObjectId(Idle.Pool, "", "o"), map.Epoch, [step]);
            shards.GetShard(Idle).Post(new ClientRequestWorkItem(new(op, client, PooledBuffer.Empty, 0)));
        }

        async Task WaitForRepliesAsync(FakeClient client, int count)
        {
            using CancellationTokenSource hang = new(Hang.Limit);
            while (client.Frames.Count < count)
            {
                hang.Token.ThrowIfCancellationRequested();
                await DrainAsync(shards);
            }
        }

        FakeClient writer = new();
        WriteOp write = new(ObjectBytes - 1, new byte[1]);
        Post(writer, write);
        await WaitForRepliesAsync(writer, 1);

        EntityName name = waitsInPg ? EntityName.Client("reader") : writer.Peer;
        FakeClient thief = new()
        {
            Peer = name,
            KeyId = 7,
            ConsumesReplies = false,
        };

        // The budget is 16 MiB. It has room for this reply and for one of the two that follow.
        Post(thief, new ReadOp(0, 7 << 20));
        await WaitForRepliesAsync(thief, 1);
        ReadOp read = new(9 << 20, 3 << 20);
        if (waitsInPg)
        {
            // The shard receives these requests in one round, so both reads wait for the write to be committed.
            CallbackWorkItem postTogether = new(_ =>
            {
                Post(writer, write);
                Post(thief, read);
                Post(thief, read);
            });
            shards.GetShard(Idle).Post(postTogether);
        }
        else
        {
            Post(writer, write);
            Post(thief, read);
            await WaitForRepliesAsync(thief, 2);
            Post(thief, read);
        }

        await WaitForRepliesAsync(thief, 2);
        Post(writer, write);
        await WaitForRepliesAsync(writer, 3);

        Assert.Equal(2, thief.Frames.Count);
        thief.ConsumeReplies();
        await WaitForRepliesAsync(thief, 3);
        thief.ConsumeReplies();
    }

    [Fact]
    public async Task The_commit_span_of_a_write_to_an_erasure_coded_pool_ends()
    {
        ConcurrentQueue<Activity> spans = [];
        using ActivityListener listener = new()
        {
            ShouldListenTo = static source => source.Name == ShardTracer.SourceName,
            Sample = static (ref _) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStarted = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);

        // A PG with a single shard needs no peers. It cannot encode data, but it logs a write that fails.
        OsdMap map = CreateMap() with { Osds = [CreateUpOsd() with { UpThru = new Epoch(10) }] };
        map = WithPool(map, Idle.Pool, pgNum: 1);
        Pool pool = map.Pools[Idle.Pool] with { Type = PoolType.Erasure, DataShards = 1, StripeUnitBytes = 4096 };
        map = map with { Pools = map.Pools.SetItem(pool.Id, pool) };
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), LocalOsd.Value),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);

        // The first write waits for the PG to become active. Only the second one is submitted during its dispatch.
        FakeClient client = new();
        ObjectId missing = new(Idle.Pool, "", "o");
        for (int sequence = 1; sequence <= 2; sequence++)
        {
            RequestId id = new(1, (ulong)sequence);
            OsdOp remove = new(id, Idle, missing, map.Epoch, [new RemoveOp()]) { Trace = new TraceParent(1, 1) };
            shards.GetShard(Idle).Post(new ClientRequestWorkItem(new(remove, client, PooledBuffer.Empty, 0)));
            while (client.Frames.Count < sequence)
            {
                await DrainAsync(shards); // Wait for the log entry to become durable.
            }
        }

        Activity commit = spans.Last(static span => span.OperationName == "primary commit");
        Assert.True(commit.IsStopped);
    }

    private async Task<ShardSet> StartAsync(ObjectStore store, params OsdMap[][] batches)
    {
        SharedMapCache maps = _maps = new SharedMapCache();
        var shards = new ShardSet();
        var services = new ShardServices
        {
            Whoami = LocalOsd,
            Store = store,
            Space = new StoreSpacePolicy(store, maps, TimeProvider.System, NullLogger.Instance),
            PgOptions = new PgOptions(),
            Maps = maps,
            // It never receives a map, so it never connects.
            Peers = new PeerLinkManager(LocalOsd, null!, NullLogger.Instance),
            Monitors = new MonitorRequestBatcher(LocalOsd, null!, maps, NullLogger.Instance), // It is never started.
            Stats = new PgStatsTable(),
            Scheduling = new SchedulerOptions
            {
                BytesPerIo = 1 << 20,
                MaxDepth = 8,
                Shares = Enum.GetValues<WorkClass>()
                    .ToDictionary(static c => c, static _ => new QosParameters(0, 1, 1000)),
            },
            OpComplaintMs = 30_000,
            RequestBudget = _requests,
            PeerBudget = _peerMessages,
            ReplyBudget = _replies,
            RejectionLog = new RejectionLog(TimeProvider.System),
            ReservationManager = new ReservationManager(shards, 1),
            Shards = shards,
            Clock = new OsdClock(TimeProvider.System),
            Logger = NullLogger.Instance,
            FetchHistory = (pg, from) =>
                shards.GetShard(pg).Post(new MapHistoryWorkItem(pg, maps.GetRange(from, maps.Newest.Epoch) ?? [])),
            RequestMap = static _ => { },
        };
        shards.Start(_shardCount, useIoUring: true, (loop, number) =>
            new Shard(services, number, loop, fatalError => _fatalError.TrySetException(fatalError))
        );
        foreach (PgId pg in store.ListCollections())
        {
            Epoch epoch = PlacementGroup.GetStoredEpoch(store, pg)!.Value;
            shards.GetShard(pg).Post(new LoadPgWorkItem(pg, batches[0].First(m => m.Epoch >= epoch)));
        }

        foreach (OsdMap[] batch in batches)
        {
            maps.Initialize(batch);
            shards.PostToAllShards(new NewMapWorkItem(LocalPgMapping.Create(batch[^1], LocalOsd, null)));
        }

        await DrainAsync(shards);
        return shards;
    }

    private async Task DrainAsync(ShardSet shards)
    {
        for (int hop = 0; hop < 4; hop++) // Posted work may post more work.
        {
            await await Task.WhenAny(shards.DrainAsync(), _fatalError.Task);
        }
    }

    private static IEnumerable<PgId> ListHostedPgs(ShardSet shards) =>
        shards.All.SelectMany(static s => s.PlacementGroups).Select(static g => g.Id).Order();

    private static OsdMap CreateMap() =>
        new()
        {
            Fsid = Guid.Empty,
            Crush = CrushMap.CreateDefault(),
            Epoch = new Epoch(10),
            Osds = [CreateUpOsd(), CreateUpOsd()],
        };

    private static OsdState CreateUpOsd() =>
        new()
        {
            Uuid = Guid.Empty,
            Up = true,
            UpFrom = new Epoch(1),
            Weight = OsdState.FullWeight,
        };

    private static OsdMap NextEpoch(OsdMap map) => map with { Epoch = map.Epoch.Next };

    /// <summary>Adds a pool whose PGs all map to this OSD.</summary>
    private static OsdMap WithPool(OsdMap map, long id, uint pgNum)
    {
        Epoch createdIn = map.Pools.GetValueOrDefault(id)?.CreatedIn ?? map.Epoch;
        var pool = new Pool
        {
            Id = id,
            Name = $"p{id}",
            Size = 1,
            MinSize = 1,
            PgNum = pgNum,
            PgpNum = 1,
            CrushRule = 0,
            CreatedIn = createdIn,
        };
        return map with
        {
            Pools = map.Pools.SetItem(id, pool),
            PgUpmap = map.PgUpmap.SetItems(
                Enumerable
                    .Range(0, (int)pgNum)
                    .Select(seed => KeyValuePair.Create(new PgId(id, (uint)seed), ImmutableArray.Create(LocalOsd)))
            ),
        };
    }

    private Task<ObjectStore> OpenAsync() =>
        ObjectStore.OpenAsync(_directory, new StoreOptions(), CancellationToken.None);

    private sealed class FakeClient : IFrameSink
    {
        public EntityName Peer { get; init; } = EntityName.Client("admin");

        public ulong KeyId { get; init; }

        public Credential Credential => new(Peer, KeyId: KeyId);

        public bool IsClosed { get; set; }

        public bool ConsumesReplies { get; init; } = true;

        public ConcurrentQueue<Frame> Frames { get; } = [];

        private ConcurrentQueue<IDisposable?> PendingReleases { get; } = [];

        public bool Send(Frame frame, IDisposable? release = null)
        {
            PendingReleases.Enqueue(release);
            Frames.Enqueue(frame);
            if (ConsumesReplies)
            {
                ConsumeReplies();
            }

            return true;
        }

        public void ConsumeReplies(int max = int.MaxValue)
        {
            for (int i = 0; i < max; i++)
            {
                if (!PendingReleases.TryDequeue(out IDisposable? pendingReleases))
                {
                    return;
                }

                pendingReleases?.Dispose();
            }
        }
    }
}
