using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Messages;
using Cairn.Simulation.Stores;

namespace Cairn.Pg.Tests.Hosting;

/// <summary>
/// Tests how one of the two shards of osd.0, the primary of pg 1.0, handles PGs that it does not have.
/// </summary>
public sealed class PgRegistryTests
{
    private static readonly OsdId Self = new(0);
    private static readonly OsdId Other = new(1);
    private static readonly PgId Pg = new(1, 0);
    private static readonly Pool NewPool = new()
    {
        Id = Pg.Pool,
        Name = "p",
        Size = 1,
        MinSize = 1,
        PgNum = 1,
        PgpNum = 1,
        CrushRule = 0,
        CreatedIn = new Epoch(10),
    };

    private readonly PgShardTracker _shards = new(2);
    private readonly ModelStore _store = new();
    private readonly OsdMapWindow _maps = new(max: 100);
    private readonly EffectList _effects = new();
    private readonly List<HostingEffect> _hostingEffects = [];
    private readonly PgRegistry<HostedPg> _registry;

    public PgRegistryTests()
    {
        var environment = new PgEnvironment(Self, _store, static (map, pg) => map.MapPg(pg), new PgOptions());
        _registry = new PgRegistry<HostedPg>(
            environment,
            _shards,
            _shards.GetShard(Pg),
            _maps.Find,
            static pg => new HostedPg(pg)
        );
    }

    private int Sibling => 1 - _shards.GetShard(Pg);

    [Fact]
    public void A_message_from_a_later_epoch_is_redelivered_when_that_map_arrives()
    {
        Advance(CreateMap(10, bootedIn: 5));
        var fakePendingItem = new FakePendingItem();
        Assert.Equal(RoutingResult.Queued, _registry.Route(Other, CreateQuery(11), fakePendingItem, out _));
        RunUntilIdle();
        Assert.Equal([new FetchMap(new Epoch(11))], _hostingEffects);
        _hostingEffects.Clear();
        Advance(CreateMap(11, bootedIn: 5));
        Assert.Equal([new RedeliverItem(fakePendingItem)], _hostingEffects);
    }

    [Fact]
    public void A_PG_is_not_reported_absent_while_another_shard_may_create_it_by_a_split()
    {
        Advance(CreateMap(10, bootedIn: 5, acting: Other));
        var fakePendingItem = new FakePendingItem();
        Assert.Equal(RoutingResult.Queued, _registry.Route(Other, CreateQuery(10), fakePendingItem, out _));
        RunUntilIdle();
        Assert.Equal([new ScheduleRecheck()], _hostingEffects);
        _hostingEffects.Clear();

        _shards.RecordProgress(Sibling, new Epoch(10), adopted: 0);
        _registry.RetryWaiting();
        RunUntilIdle();
        Assert.Equal([new RedeliverItem(fakePendingItem)], _hostingEffects);
        Assert.Equal(RoutingResult.Undeliverable, _registry.Route(Other, CreateQuery(10), fakePendingItem, out _));
        RunUntilIdle();
        Assert.IsType<PgNotify>(Assert.IsType<ReplyForAbsentPg>(_hostingEffects[^1]).Message);
    }

    [Fact]
    public void A_restarted_OSD_does_not_act_on_the_intervals_of_its_previous_process()
    {
        OsdMap first = CreateMap(10, bootedIn: 5);
        _maps.Initialize([first]);
        _registry.Start(LocalPgMapping.Create(first, Self, null));
        RunUntilIdle();
        Assert.Empty(_registry.All);
        Assert.Empty(_hostingEffects);
        Advance(CreateMap(11, bootedIn: 11)); // Now the map shows this process as up.
        Assert.Equal([new FetchMapHistory(Pg, new Epoch(10))], _hostingEffects);
    }

    private void Advance(OsdMap map)
    {
        _maps.Initialize([map]);
        _registry.AdvanceMap(LocalPgMapping.Create(map, Self, null));
        RunUntilIdle();
    }

    private void RunUntilIdle()
    {
        while (!_registry.IsIdle)
        {
            if (_registry.ProcessNextPg(new PgTime(0, 0), _effects) is { } pg)
            {
                foreach (PersistTransaction persistTransaction in _effects.OfType<PersistTransaction>())
                {
                    _store.Submit(persistTransaction.Collection ?? pg.Group.Id, persistTransaction.Transaction);
                }

                _effects.Clear();
            }
            else if (_registry.TryDequeueEffect(out HostingEffect? effect))
            {
                _hostingEffects.Add(effect);
            }
        }
    }

    private static PgQuery CreateQuery(uint epoch) =>
        new(QueryKind.Info, Eversion.Zero) { Pg = Pg, Epoch = new Epoch(epoch) };

    private static OsdMap CreateMap(uint epoch, uint bootedIn, OsdId? acting = null) =>
        new()
        {
            Fsid = Guid.Empty,
            Crush = CrushMap.CreateDefault(),
            Epoch = new Epoch(epoch),
            Osds = [CreateUpState(bootedIn), CreateUpState(1)],
            Pools = ImmutableSortedDictionary<long, Pool>.Empty.Add(Pg.Pool, NewPool),
            PgUpmap = ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>>.Empty.Add(Pg, [acting ?? Self]),
        };

    private static OsdState CreateUpState(uint from) =>
        new()
        {
            Uuid = Guid.Empty,
            Up = true,
            UpFrom = new Epoch(from),
            Weight = OsdState.FullWeight,
        };

    private sealed class FakePendingItem : IPendingItem
    {
        public int Bytes => 0;

        public bool IsRetransmitted => true;
    }
}
