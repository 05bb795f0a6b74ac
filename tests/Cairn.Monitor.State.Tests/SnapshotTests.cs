using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>Snapshots of namespaces, as the map has them.</summary>
public sealed class SnapshotTests
{
    private readonly World _world = World.WithOsds(3, rules: Rules.Newest);

    public SnapshotTests() => _world.CreatePool("vms");

    [Fact]
    public void One_instant_has_one_number_in_all_namespaces_and_none_is_used_twice()
    {
        ChangeResult first = Create("a", "b");
        Assert.Equal(CommandStatus.Ok, first.Status);
        Assert.True(_world.Map.SnapshotsOf(1, "a").Contains(first.Snapshot));
        Assert.True(_world.Map.SnapshotsOf(1, StripesNamespace.Of("b")).Contains(first.Snapshot));
        Assert.Equal(_world.Map.Epoch, _world.Map.SnapshotsMadeIn);
        Assert.True(_world.Map.SnapshotsOf(1, "c").IsEmpty);

        Remove("a", first.Snapshot);
        Remove("b", first.Snapshot);
        Assert.Empty(_world.Map.Snapshots);
        Assert.True(Create("a").Snapshot > first.Snapshot);
    }

    /// <summary>Plain objects are there, and the pieces of large files beside it.</summary>
    [Fact]
    public void The_namespace_without_a_name_has_snapshots_as_others_do()
    {
        ChangeResult made = Create("");
        Assert.Equal(CommandStatus.Ok, made.Status);
        Assert.True(_world.Map.SnapshotsOf(1, "").Contains(made.Snapshot));
        Assert.True(_world.Map.SnapshotsOf(1, StripesNamespace.Of("")).Contains(made.Snapshot));
    }

    [Fact]
    public void Two_that_are_asked_for_at_once_are_two()
    {
        IReadOnlyList<ChangeResult> results = _world.Apply(_world.Change(Ask("a")), _world.Change(Ask("a")));
        Assert.Equal([1ul, 2ul], results.Select(static r => r.Snapshot));
        Assert.Equal([1ul, 2ul], _world.Map.SnapshotsOf(1, "a").All.Select(static s => s.Id));
    }

    [Fact]
    public void Whether_any_shows_a_state_is_told_by_where_it_begins_and_ends()
    {
        Create("a");
        Create("b");
        Create("a");
        SnapshotSet set = _world.Map.SnapshotsOf(1, "a"); // 1 and 3.
        Assert.True(set.HasWithin(0, 1));
        Assert.False(set.HasWithin(1, 2));
        Assert.True(set.HasWithin(2, 3));
        Assert.True(set.HasWithin(1, ulong.MaxValue));
        Assert.False(set.HasWithin(3, ulong.MaxValue));
    }

    [Fact]
    public void A_pool_is_noted_until_every_PG_has_told_that_nothing_is_left_of_what_was_removed()
    {
        ulong id = Create("a").Snapshot;
        Assert.Empty(_world.Map.SnapshotTrims);
        Remove("a", id + 1);
        Assert.Empty(_world.Map.SnapshotTrims); // There was none.
        Remove("a", id);
        uint since = _world.Map.SnapshotTrims[1].Value;
        Assert.Equal(_world.Map.Epoch.Value, since);

        PgView[] pgs = [.. Enumerable.Range(0, 8).Select(i => View((uint)i, since))];
        Assert.Empty(TrimJudge.Judge(_world.Map, () => [.. pgs[1..], View(0, since - 1)]));
        Assert.Empty(TrimJudge.Judge(_world.Map, () => [.. pgs[1..], View(0, null)]));
        Assert.Empty(TrimJudge.Judge(_world.Map with { Pools = _world.Map.Pools.Clear() }, static () => []));
        SnapshotsTrimmed done = Assert.Single(TrimJudge.Judge(_world.Map, () => pgs));
        ulong other = Create("a").Snapshot;
        Remove("a", other);
        _world.Apply(new Change { SnapshotsTrimmed = done });
        Assert.NotEmpty(_world.Map.SnapshotTrims); // Another was removed meanwhile.
        _world.Apply(new Change { SnapshotsTrimmed = new SnapshotsTrimmed { Pool = 1, Through = _world.Map.Epoch.Value } });
        Assert.Empty(_world.Map.SnapshotTrims);
    }

    [Fact]
    public void What_is_in_the_trash_gets_no_snapshot_and_what_is_removed_takes_its_own_along()
    {
        Create("a");
        Trash("a", keepMs: 1000);
        Assert.Equal(CommandStatus.Refused, Create("a").Status);
        Assert.False(_world.Map.SnapshotsOf(1, "a").IsEmpty);
        Trash("a", keepMs: 0);
        _world.Apply(new Change { NamespacesRemoved = new NamespacesRemoved { Pool = 1, Through = _world.Map.Epoch.Value } });
        Assert.Empty(_world.Map.Snapshots);

        Create("b");
        Remove("b", Create("b").Snapshot);
        _world.Command(new Command { PoolRemove = new PoolRemove { Name = "vms", ConfirmName = "vms" } });
        Assert.Empty(_world.Map.Snapshots);
        Assert.Empty(_world.Map.SnapshotTrims);
    }

    [Fact]
    public void While_an_OSD_runs_an_older_program_there_are_none_and_afterwards_none_comes_up()
    {
        World world = World.WithOsds(2, rules: Rules.Newest);
        world.CreatePool("vms", size: 2);
        world.MarkDown(1);
        world.Apply(new Change { OsdBooted = World.Boot(1, incarnation: 2, rules: Rules.NamespaceWriters) });
        ChangeResult refused = world.Command(Ask("a"));
        Assert.Equal(CommandStatus.Refused, refused.Status);
        ResultAssert.Is(ErrorCode.UpgradeRequired, refused, "osd.1");

        world.MarkDown(1);
        ulong id = world.Command(Ask("a")).Snapshot;
        world.Command(RemoveCommand("a", id));
        Assert.True(world.Apply(new Change { OsdBooted = World.Boot(1, incarnation: 3, rules: Rules.NamespaceWriters) })[0].Retry);
        world.Apply(new Change { OsdBooted = World.Boot(1, incarnation: 4, rules: Rules.Newest) });
        Assert.True(world.Osd(1).Up);
    }

    [Fact]
    public void Nonsense_changes_nothing()
    {
        OsdMap before = _world.Map;
        Assert.Equal(CommandStatus.Invalid, Create().Status);
        Assert.Equal(CommandStatus.Invalid, Create("a", new string('n', 257)).Status);
        Assert.Equal(CommandStatus.NotFound, _world.Command(new Command
        {
            SnapshotCreate = new SnapshotCreate { Namespaces = { new NamespaceName { Pool = 9, Namespace = "a" } } },
        }).Status);
        Assert.Equal(CommandStatus.Invalid, _world.Command(new Command { SnapshotRemove = new SnapshotRemove() }).Status);
        Assert.Same(before, _world.Map);
    }

    /// <summary>An epoch names what came and went, however many there are.</summary>
    [Fact]
    public void A_snapshot_more_costs_few_bytes_however_many_there_are()
    {
        var id = new NamespaceId(1, "a");
        SnapshotSet set = SnapshotSet.Empty;
        for (ulong i = 1; i <= 20_000; i++)
        {
            set = i % 1000 == 0 || i < 1000 ? set.With(new Snapshot(i * 3, (long)i * 3_600_000)) : set;
        }

        OsdMap map = _world.Map with { Snapshots = _world.Map.Snapshots.Add(id, set), NewestSnapshot = 60_000 };
        OsdMap next = (map with { Snapshots = map.Snapshots.SetItem(id, set.With(new Snapshot(60_001, 1))) }).Succeeding(map);
        Assert.InRange(OsdMapIncremental.Between(map, next).Encode().Length, 1, 150);
    }

    private static PgView View(uint seed, uint? trimmedThrough)
    {
        PgStat? stat = trimmedThrough is { } through ? new PgStat { SnapshotsTrimmedThrough = through } : null;
        return new PgView(new PgId(1, seed), stat, "", default, new PgMapping([], OsdId.Nobody, [], OsdId.Nobody));
    }

    private static Command Ask(params string[] namespaces) => new()
    {
        SnapshotCreate =
            new SnapshotCreate { Namespaces = { namespaces.Select(static n => new NamespaceName { Pool = 1, Namespace = n }) } },
    };

    private static Command RemoveCommand(string ns, ulong id) => new()
    {
        SnapshotRemove = new SnapshotRemove { Namespace = new NamespaceName { Pool = 1, Namespace = ns }, Snapshots = { id } },
    };

    private ChangeResult Create(params string[] namespaces) => _world.Command(Ask(namespaces));

    private void Remove(string ns, ulong id) => Assert.Equal(CommandStatus.Ok, _world.Command(RemoveCommand(ns, id)).Status);

    private void Trash(string ns, ulong keepMs) => _world.Command(new Command
    {
        NamespaceTrash = new NamespaceTrash { Pool = 1, Namespace = ns, Seen = _world.Map.Epoch.Value, KeepMs = keepMs },
    });
}
