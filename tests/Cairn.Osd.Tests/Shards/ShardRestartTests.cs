using System.Collections.Concurrent;
using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Maps;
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
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Security;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests.Shards;

/// <summary>Shards over a real store, fed with maps: no other OSD, no monitor.</summary>
public sealed class ShardRestartTests : IDisposable
{
    private static readonly OsdId Here = new(0);
    private static readonly OsdId Elsewhere = new(1);
    private static readonly PgId Idle = new(1, 0);
    private static readonly PgId Moved = new(2, 0);
    private static readonly PgId Child = new(2, 1);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-osd-").FullName;
    private readonly TaskCompletionSource _bug = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private readonly ReceiveBudget _requests = new(1 << 20, 100, TimeProvider.System);

    private int _shardCount = 1;
    private RecentMaps _maps = new();

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task Maps_replayed_at_a_start_bring_back_no_pg_that_moved_away()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        OsdMap created = WithPool(Next(idle), Moved.Pool, pgNum: 1);
        OsdMap split = WithPool(Next(created), Moved.Pool, pgNum: 2);
        OsdMap moved = Next(split) with { PgUpmap = split.PgUpmap.SetItem(Moved, [Elsewhere]) };
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using (ObjectStore store = await OpenAsync())
        {
            ShardSet shards = await StartAsync(store, [idle], [created], [split], [moved]);
            while (PlacementGroup.StoredEpochOf(store, Moved) != moved.Epoch)
            {
                await RestAsync(shards); // The split is on its way to the disk.
            }

            Assert.Equal([Idle, Moved, Child], Hosted(shards));
            await shards.StopAsync();
        }

        await using ObjectStore again = await OpenAsync();
        await again.SubmitAsync(Moved, new StoreTransaction().Add(new RemoveCollection()), CancellationToken.None);
        Assert.Equal(idle.Epoch, PlacementGroup.StoredEpochOf(again, Idle)); // So all maps since are replayed.
        Assert.Equal([Idle, Child], Hosted(await StartAsync(again, [idle, created, split, moved])));
    }

    [Fact]
    public async Task What_splits_off_a_pg_that_nobody_ever_made_is_made_by_its_primary_and_only_once()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        OsdMap created = WithPool(Next(idle), Moved.Pool, pgNum: 1);
        created = created with { PgUpmap = created.PgUpmap.SetItem(Moved, [Elsewhere]) };
        OsdMap split = WithPool(Next(created), Moved.Pool, pgNum: 2);
        split = split with { PgUpmap = split.PgUpmap.SetItem(Moved, [Elsewhere]) };
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle], [created], [split]);
        Assert.Equal([Idle, Child], Hosted(shards));

        var late = new PgNotify(
            new PgInfo { Pg = Moved, LastEpochStarted = created.Epoch }, PastIntervals.None, []) { Pg = Moved, Epoch = created.Epoch };
        shards.Of(Moved).Post(new MessageWork(Elsewhere, late, default, new MemoryStream()));
        await RestAsync(shards);
        Assert.Equal([Idle, Child], Hosted(shards));
    }

    [Fact]
    public async Task A_pg_stored_before_the_oldest_map_there_is_goes_on_from_that()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        OsdMap oldest = WithPool(idle with { Epoch = new Epoch(1000) }, Idle.Pool, pgNum: 2);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using (ObjectStore store = await OpenAsync())
        {
            await (await StartAsync(store, [idle])).StopAsync();
        }

        await using ObjectStore again = await OpenAsync();
        ShardSet shards = await StartAsync(again, [oldest, Next(oldest)]);
        Assert.Equal([Idle, new PgId(Idle.Pool, 1)], Hosted(shards));
        Assert.All(shards.All.SelectMany(static s => s.Groups), pg => Assert.Equal(oldest.Epoch.Next, pg.Map.Epoch));
    }

    [Fact]
    public async Task A_pg_that_split_more_epochs_ago_than_are_kept_in_memory_catches_up_in_another_shard()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using (ObjectStore store = await OpenAsync())
        {
            await (await StartAsync(store, [idle])).StopAsync();
        }

        List<OsdMap> missed = [idle, WithPool(Next(idle), Idle.Pool, pgNum: 2)];
        while (missed.Count < 1500)
        {
            missed.Add(Next(missed[^1]));
        }

        _shardCount = 2;
        await using ObjectStore again = await OpenAsync();
        ShardSet shards = await StartAsync(again, [.. missed]);
        Assert.All(shards.All, static s => Assert.Equal(new Epoch(1509), Assert.Single(s.Groups).Map.Epoch));
    }

    /// <summary>
    /// It may split in turn, when it is fed the epochs that its shard has seen: to say before that a PG is not here would be a lie.
    /// </summary>
    [Fact]
    public async Task What_split_off_and_has_not_reached_its_shard_is_not_taken_for_absent()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        OsdMap split = WithPool(Next(idle), Idle.Pool, pgNum: 2);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        _shardCount = 2;
        ShardSet shards = await StartAsync(store, [idle]);
        Shard parent = shards.Of(Idle), child = shards.Of(new PgId(Idle.Pool, 1));
        Assert.NotSame(parent, child);

        Action letParent = Hold(parent);
        _maps.Start([split]);
        shards.PostAll(new MapWork(MapView.Of(split, Here, null)));
        await VisitAsync(child); // It has the epoch.
        Action letChild = Hold(child);
        letParent();
        await VisitAsync(parent); // It has it too, and split.
        Assert.False(shards.Progress.HaveAll(split.Epoch));
        letChild();
        await RestAsync(shards);
        Assert.True(shards.Progress.HaveAll(split.Epoch));

        static Action Hold(Shard shard)
        {
            ManualResetEventSlim go = new();
            shard.Post(new QueryWork(_ => go.Wait()));
            return go.Set;
        }

        static Task VisitAsync(Shard shard)
        {
            TaskCompletionSource visited = new(TaskCreationOptions.RunContinuationsAsynchronously);
            shard.Post(new QueryWork(_ => visited.SetResult()));
            return visited.Task;
        }
    }

    [Fact]
    public async Task Shards_that_have_stopped_leave_a_closed_store_alone()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        await shards.StopAsync();
        await store.DisposeAsync();
        shards.PostAll(new MapWork(MapView.Of(WithPool(Next(idle), Idle.Pool, pgNum: 2), Here, null)));
        await RestAsync(shards);
        Assert.Equal([Idle], Hosted(shards));
    }

    [Fact]
    public async Task A_request_of_a_client_that_is_gone_does_not_wait_for_a_map()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        var client = new Client();
        var stat = new OsdOp(new RequestId(1, 1), Idle, new ObjectId(Idle.Pool, "", "o"), new Epoch(uint.MaxValue), [new StatOp()]);
        PooledBuffer payload = await PooledBuffer.CopyAsync(new byte[1], _requests.NewShare(), CancellationToken.None);
        shards.Of(Idle).Post(new ClientWork(new ClientRequest(stat, client, payload, 0)));
        shards.PostAll(TickWork.Everyone);
        await RestAsync(shards);
        Assert.Equal(1, _requests.Count);

        client.IsClosed = true;
        shards.PostAll(TickWork.Everyone);
        await RestAsync(shards);
        Assert.Equal(0, _requests.Count);
    }

    [Fact]
    public async Task A_request_of_a_map_that_the_monitors_do_not_have_is_refused_once_it_has_waited_for_long()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        var client = new Client();
        for (uint i = 1; i <= 2; i++)
        {
            var list = new OsdOp(new RequestId(7, i), Idle, null, new Epoch(uint.MaxValue), [new ListObjectsOp(null, 1, null)]);
            long arrivedUs = i == 1 ? -RequestIntake.MapPatienceMs * 1000 : long.MaxValue; // Long ago, and to come.
            shards.Of(Idle).Post(new ClientWork(new ClientRequest(list, client, PooledBuffer.Empty, arrivedUs)));
        }

        await RestAsync(shards);
        Assert.Empty(client.Frames);
        shards.PostAll(new MapsAskedWork());
        await RestAsync(shards);
        OsdOpReply refusal = Assert.IsType<OsdOpReplyFrame>(Assert.Single(client.Frames)).Reply;
        Assert.Equal((new RequestId(7, 1), OpStatus.InvalidArgument), (refusal.Id, refusal.Status));
        Assert.Single(shards.Of(Idle).OpsInFlight);
    }

    [Fact]
    public async Task A_request_that_came_before_its_pg_goes_in_as_soon_as_another_copy_tells_of_it()
    {
        // The monitors forgot how it began.
        OsdMap map = WithPool(NewMap() with { Epoch = new Epoch(5) }, Idle.Pool, pgNum: 1) with { Epoch = new Epoch(10) };
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);
        void Post(ulong sequence) => shards.Of(Idle).Post(new ClientWork(new ClientRequest(
            new OsdOp(new RequestId(1, sequence), Idle, new ObjectId(Idle.Pool, "", "o"), map.Epoch, [new CreateOp(false)]),
            new Client(), PooledBuffer.Empty, 0)));

        Post(1);
        var stray = new PgNotify(
            new PgInfo { Pg = Idle, LastEpochStarted = new Epoch(6) }, PastIntervals.None, []) { Pg = Idle, Epoch = map.Epoch };
        shards.Of(Idle).Post(new MessageWork(Elsewhere, stray, default, new MemoryStream()));
        await RestAsync(shards);
        Post(2);
        await RestAsync(shards);
        Assert.Equal([(1UL, "in pg"), (2UL, "in pg")], shards.Of(Idle).OpsInFlight.Select(static o => (o.Request.Op.Id.Sequence, o.Where)));
    }

    /// <summary>This OSD stood still, and the other has sent all of it again since, and more.</summary>
    [Fact]
    public async Task What_still_comes_of_a_connection_before_the_last_is_dropped()
    {
        OsdMap map = WithPool(NewMap() with { Epoch = new Epoch(5) }, Idle.Pool, pgNum: 1) with { Epoch = new Epoch(10) };
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);
        bool isClosed = false;
        void Post(long connection, PgMessage message) => shards.Of(Idle).Post(
            new MessageWork(Elsewhere, message, default, new MemoryStream(), new PeerConnection(connection, () => isClosed = true)));
        var stray = new PgNotify(
            new PgInfo { Pg = Idle, LastEpochStarted = new Epoch(6) }, PastIntervals.None, []) { Pg = Idle, Epoch = map.Epoch };

        Post(2, new PgRemove { Pg = Idle, Epoch = map.Epoch });
        Post(1, stray);
        await RestAsync(shards);
        Assert.True(isClosed);
        Assert.Empty(Hosted(shards));
        Post(2, stray);
        await RestAsync(shards);
        Assert.Equal([Idle], Hosted(shards));
    }

    [Fact]
    public async Task What_others_send_again_and_again_while_the_map_is_late_does_not_fill_the_memory()
    {
        OsdMap idle = WithPool(NewMap(), Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [idle]);
        byte[] data = new byte[10 << 20];
        MemoryStream[] payloads = [.. Enumerable.Range(0, 10).Select(_ => new MemoryStream(data))];
        foreach (MemoryStream payload in payloads)
        {
            shards.Of(Idle).Post(new MessageWork(Elsewhere, new PgRemove { Pg = Idle, Epoch = idle.Epoch.Next }, data, payload));
        }

        await RestAsync(shards);
        Assert.Equal(6, payloads.Count(static p => p.CanRead)); // 64 MiB.
    }

    [Fact]
    public async Task An_answer_keeps_its_room_until_the_client_has_taken_it()
    {
        OsdMap map = WithPool(NewMap() with { Osds = [Up() with { UpThru = new Epoch(10) }, Up()] }, Idle.Pool, pgNum: 1);
        ObjectStore.Create(
            _directory, new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), Here.Value), new StoreOptions { CapacityBytes = 64 << 20 });
        await using ObjectStore store = await OpenAsync();
        ShardSet shards = await StartAsync(store, [map]);
        var client = new Client { TakesAnswers = false };
        var id = new ObjectId(Idle.Pool, "", "o");
        PooledBuffer data = await PooledBuffer.CopyAsync(new byte[1000], _requests.NewShare(), CancellationToken.None);
        shards.Of(Idle).Post(new ClientWork(
            new ClientRequest(new OsdOp(new RequestId(1, 1), Idle, id, map.Epoch, [new WriteFullOp(data.Memory)]), client, data, 0)));
        PooledBuffer none = await PooledBuffer.CopyAsync(default, _requests.NewShare(), CancellationToken.None);
        shards.Of(Idle).Post(
            new ClientWork(new ClientRequest(new OsdOp(new RequestId(1, 2), Idle, id, map.Epoch, [new ReadOp(0, 0)]), client, none, 0)));
        while (client.Frames.Count < 2)
        {
            await RestAsync(shards); // The write is on its way to the disk.
        }

        await RestAsync(shards);
        Assert.Equal((1000, 1), (_requests.Bytes, _requests.Count));
        client.Take();
        Assert.Equal((0, 0), (_requests.Bytes, _requests.Count));
    }

    private async Task<ShardSet> StartAsync(ObjectStore store, params OsdMap[][] batches)
    {
        RecentMaps maps = _maps = new RecentMaps();
        var shards = new ShardSet();
        var services = new ShardServices
        {
            Whoami = Here,
            Store = store,
            Space = new StoreSpace(store, maps, TimeProvider.System, NullLogger.Instance),
            PgOptions = new PgOptions(),
            Maps = maps,
            Peers = new PeerLinks(Here, null!, NullLogger.Instance), // Never told a map, so it connects to nobody.
            Monitors = new MonitorReports(Here, null!, maps, NullLogger.Instance), // Never run.
            Stats = new StatsBoard(),
            Scheduling = new SchedulerOptions
            {
                BytesPerIo = 1 << 20,
                DepthMax = 8,
                Shares = Enum.GetValues<WorkClass>().ToDictionary(static c => c, static _ => new WorkShare(0, 1, 1000)),
            },
            OpComplaintMs = 30_000,
            RequestBudget = _requests,
            Reservations = new Reservations(shards, 1),
            Shards = shards,
            Clock = new OsdClock(TimeProvider.System),
            Logger = NullLogger.Instance,
            FetchHistory = (pg, from) => shards.Of(pg).Post(new HistoryWork(pg, maps.Range(from, maps.Newest.Epoch) ?? [])),
            WantMap = static _ => { },
        };
        shards.Start(
            _shardCount, usesRings: true, (loop, number) => new Shard(services, number, loop, bug => _bug.TrySetException(bug)));
        foreach (PgId pg in store.ListCollections())
        {
            Epoch epoch = PlacementGroup.StoredEpochOf(store, pg)!.Value;
            shards.Of(pg).Post(new LoadWork(pg, batches[0].First(m => m.Epoch >= epoch)));
        }

        foreach (OsdMap[] batch in batches)
        {
            maps.Start(batch);
            shards.PostAll(new MapWork(MapView.Of(batch[^1], Here, null)));
        }

        await RestAsync(shards);
        return shards;
    }

    private async Task RestAsync(ShardSet shards)
    {
        for (int hop = 0; hop < 4; hop++) // What is posted may post more.
        {
            await await Task.WhenAny(shards.RestAsync(), _bug.Task);
        }
    }

    private static IEnumerable<PgId> Hosted(ShardSet shards) =>
        shards.All.SelectMany(static s => s.Groups).Select(static g => g.Id).Order();

    private static OsdMap NewMap() => new()
    {
        Fsid = Guid.Empty,
        Crush = CrushMap.CreateDefault(),
        Epoch = new Epoch(10),
        Osds = [Up(), Up()],
    };

    private static OsdState Up() => new() { Uuid = Guid.Empty, Up = true, UpFrom = new Epoch(1), Weight = OsdState.FullWeight };

    private static OsdMap Next(OsdMap map) => map with { Epoch = map.Epoch.Next };

    /// <summary>All its PGs are here.</summary>
    private static OsdMap WithPool(OsdMap map, long id, uint pgNum)
    {
        Epoch createdIn = map.Pools.GetValueOrDefault(id)?.CreatedIn ?? map.Epoch;
        var pool =
            new Pool { Id = id, Name = $"p{id}", Size = 1, MinSize = 1, PgNum = pgNum, PgpNum = 1, CrushRule = 0, CreatedIn = createdIn };
        return map with
        {
            Pools = map.Pools.SetItem(id, pool),
            PgUpmap = map.PgUpmap.SetItems(
                Enumerable.Range(0, (int)pgNum).Select(seed => KeyValuePair.Create(new PgId(id, (uint)seed), ImmutableArray.Create(Here)))),
        };
    }

    private Task<ObjectStore> OpenAsync() => ObjectStore.OpenAsync(_directory, new StoreOptions(), CancellationToken.None);

    private sealed class Client : IFrameSink
    {
        public EntityName Peer => EntityName.Client("admin");

        public Credential Credential => new(Peer);

        public bool IsClosed { get; set; }

        public bool TakesAnswers { get; init; } = true;

        public ConcurrentQueue<Frame> Frames { get; } = [];

        private ConcurrentQueue<IDisposable?> Lent { get; } = [];

        public bool Send(Frame frame, IDisposable? release = null)
        {
            Lent.Enqueue(release);
            Frames.Enqueue(frame);
            if (TakesAnswers)
            {
                Take();
            }

            return true;
        }

        public void Take()
        {
            while (Lent.TryDequeue(out IDisposable? lent))
            {
                lent?.Dispose();
            }
        }
    }
}
