using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

/// <summary>Who may write a namespace, and the trash.</summary>
public sealed class NamespaceTests
{
    private const string Volume = "volume:db";
    private const long Week = 7 * 24 * 3_600_000L;

    private static readonly NamespaceId Id = new(1, Volume);

    private readonly World _world = World.WithOsds(3, rules: Rules.Newest);

    public NamespaceTests() => _world.CreatePool("vms");

    private NamespaceState? Now => _world.Map.Namespaces.GetValueOrDefault(Id);

    private uint Seen => _world.Map.Epoch.Value;

    [Fact]
    public void Of_two_who_take_it_from_the_same_holder_one_learns_that_it_was_too_late()
    {
        Assert.Equal(CommandStatus.Ok, Take(1, Seen).Status);
        uint seen = Seen;
        IReadOnlyList<ChangeResult> results = _world.Apply(_world.Change(TakeCommand(2, seen)), _world.Change(TakeCommand(3, seen)));
        Assert.Equal([CommandStatus.Ok, CommandStatus.Exists], results.Select(static r => r.Status));
        ResultAssert.Is(ErrorCode.ConcurrentChange, results[1], "client.h2:2");
        Assert.Equal(CommandStatus.Exists, Take(4, seen).Status);
        Assert.Equal(2ul, Assert.Single(Now!.Writers).Incarnation);
    }

    [Fact]
    public void A_process_that_takes_it_again_counts_from_that_epoch_on()
    {
        Take(1, Seen);
        Epoch first = Now!.Writers[0].Since;
        Take(1, Seen);
        Assert.True(Assert.Single(Now!.Writers).Since > first);
        Assert.Equal(_world.Map.Epoch, Now!.Writers[0].Since);
    }

    [Fact]
    public void Two_may_share_it_and_when_the_last_lets_go_the_map_forgets_it()
    {
        Take(1, Seen);
        Take(2, Seen, share: true);
        Assert.Equal([1ul, 2ul], Now!.Writers.Select(static w => w.Incarnation));
        Release(1);
        Assert.Equal(2ul, Assert.Single(Now!.Writers).Incarnation);
        Release(1);
        Release(2);
        Assert.Null(Now);
    }

    /// <summary>
    /// Its clients may come back to a server that ended or lost the volume. Whether others have written since, the map says, whoever
    /// writes by then.
    /// </summary>
    [Fact]
    public void Who_comes_back_learns_whether_others_have_taken_it_since()
    {
        Take(1, Seen, place: "a");
        Release(1);
        Assert.Equal([new FormerPlace("a", Shares: false, IsTaken: false)], Now!.Former);
        Take(2, Seen, place: "a"); // The next server there, and nobody was between.
        Assert.Empty(Now!.Former);

        Take(3, Seen, place: "b");
        Assert.True(Now!.IsTakenFrom("a"));
        Assert.False(Now!.IsTakenFrom("b"));
        Release(3, leftPlace: "b"); // Its clients are done.
        Assert.Empty(Now!.Writers);
        Assert.Equal([new FormerPlace("a", Shares: false, IsTaken: true)], Now!.Former);

        Take(4, Seen, place: "b");
        Release(4, isForced: true);
        Assert.True(Now!.IsTakenFrom("b"));
        Release(0, leftPlace: "b");
        Release(0, leftPlace: "a");
        Assert.Null(Now);
    }

    [Fact]
    public void Clients_of_those_who_share_it_are_not_put_off_by_others_who_do()
    {
        Take(1, Seen, place: "a", shares: true);
        Take(2, Seen, place: "b", shares: true, share: true);
        Release(1);
        Take(3, Seen, place: "c", shares: true, share: true);
        Assert.Equal([new FormerPlace("a", Shares: true, IsTaken: false)], Now!.Former);
        Take(4, Seen, place: "b", shares: true, share: true); // The next server there, in the place of the one before.
        Assert.Equal([3ul, 4ul], Now!.Writers.Select(static w => w.Incarnation));
        Take(5, Seen);
        Assert.All(["a", "b", "c"], place => Assert.True(Now!.IsTakenFrom(place)));
    }

    [Fact]
    public void It_never_ends_by_itself()
    {
        Take(1, Seen);
        _world.NowMs += 10 * 365 * 24 * 3_600_000L;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.Single(Now!.Writers);
    }

    /// <summary>By the cluster's own time: a wall clock that is years ahead empties nothing.</summary>
    [Fact]
    public void The_trash_keeps_it_for_its_time_whatever_the_wall_clock_says()
    {
        Take(1, Seen);
        Assert.Equal(CommandStatus.Ok, Trash(Week).Status);
        Assert.Empty(Now!.Writers);
        Assert.Equal(CommandStatus.Refused, Take(2, Seen).Status);
        _world.WallAheadMs = 100 * Week;
        _world.NowMs += Week - 1;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.False(Now!.Removal!.IsGoing);
        Assert.Equal("note", ByteString.CopyFrom([.. Now.Removal.Note]).ToStringUtf8());

        _world.NowMs += 1;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.Equal(_world.Map.Epoch, Now!.Removal!.GoingSince);
        Assert.Equal(CommandStatus.Refused, Restore().Status);
    }

    [Fact]
    public void What_is_in_the_trash_can_be_restored_or_purged_at_once()
    {
        Trash(Week);
        Assert.Equal(CommandStatus.Ok, Restore().Status);
        Assert.Null(Now);
        Assert.Equal(CommandStatus.NotFound, Restore().Status);

        Trash(Week);
        Assert.Equal(CommandStatus.Ok, Trash(keepMs: 0).Status);
        Assert.True(Now!.Removal!.IsGoing);
        Assert.Equal("db", Now.Removal.Label);
    }

    [Fact]
    public void The_map_forgets_it_once_every_PG_has_told_that_its_objects_are_gone()
    {
        Trash(keepMs: 0);
        uint going = Now!.Removal!.GoingSince.Value;
        PgView[] pgs = [.. Enumerable.Range(0, 8).Select(i => View((uint)i, going))];
        Assert.Empty(RemovalJudge.Judge(_world.Map, () => [.. pgs[1..], View(0, going - 1)]));
        Assert.Empty(RemovalJudge.Judge(_world.Map, () => [.. pgs[1..], View(0, null)]));
        NamespacesRemoved removed = Assert.Single(RemovalJudge.Judge(_world.Map, () => pgs));
        uint seen = Seen;
        _world.Apply(new Change { NamespacesRemoved = removed });
        Assert.Null(Now);

        // Who has not heard of it must not bring it back.
        Assert.Equal(CommandStatus.Exists, Take(1, seen).Status);
        Assert.Equal(CommandStatus.Ok, Take(1, Seen).Status);
    }

    [Fact]
    public void While_an_OSD_runs_an_older_program_nobody_takes_anything_and_afterwards_none_comes_up()
    {
        World world = World.WithOsds(2, rules: Rules.Newest);
        world.CreatePool("vms", size: 2);
        world.MarkDown(1);
        world.Apply(new Change { OsdBooted = World.Boot(1, incarnation: 2) });
        ChangeResult refused = world.Command(TakeCommand(1, world.Map.Epoch.Value));
        Assert.Equal(CommandStatus.Refused, refused.Status);
        ResultAssert.Is(ErrorCode.UpgradeRequired, refused, "osd.1");

        world.MarkDown(1);
        Assert.Equal(CommandStatus.Ok, world.Command(TakeCommand(1, world.Map.Epoch.Value)).Status);
        ChangeResult boot = world.Apply(new Change { OsdBooted = World.Boot(1, incarnation: 3) })[0];
        Assert.True(boot.Retry);
        Assert.False(world.Osd(1).Up);
        OsdBooted updated = World.Boot(1, incarnation: 4);
        updated.Rules = Rules.Newest;
        world.Apply(new Change { OsdBooted = updated });
        Assert.True(world.Osd(1).Up);
    }

    [Fact]
    public void A_removed_pool_takes_what_was_said_of_its_namespaces_along()
    {
        Take(1, Seen);
        _world.Command(new Command { PoolRemove = new PoolRemove { Name = "vms", ConfirmName = "vms" } });
        Assert.Empty(_world.Map.Namespaces);
    }

    private static PgView View(uint seed, uint? removedThrough)
    {
        PgStat? stat = removedThrough is { } through ? new PgStat { NamespacesRemovedThrough = through } : null;
        return new PgView(new PgId(1, seed), stat, "", default, new PgMapping([], OsdId.Nobody, [], OsdId.Nobody));
    }

    private ChangeResult Take(ulong process, uint seen, bool share = false, string place = "", bool shares = false) =>
        _world.Command(TakeCommand(process, seen, share, place, shares));

    private static Command TakeCommand(ulong process, uint seen, bool share = false, string place = "", bool shares = false) =>
        TakeOver.Ask(Id, new Epoch(seen), $"client.h{process}", process, $"h{process}", share, place, shares);

    private void Release(ulong process, string leftPlace = "", bool isForced = false) => _world.Command(new Command
    {
        NamespaceRelease = new NamespaceRelease
        {
            Pool = 1,
            Namespace = Volume,
            Entity = $"client.h{process}",
            Incarnation = process,
            LeftPlace = leftPlace,
            IsForced = isForced,
        },
    });

    private ChangeResult Trash(long keepMs) => _world.Command(new Command
    {
        NamespaceTrash = new NamespaceTrash
        {
            Pool = 1, Namespace = Volume, Seen = Seen, KeepMs = (ulong)keepMs, Label = "db", Note = ByteString.CopyFromUtf8("note"),
        },
    });

    private ChangeResult Restore() =>
        _world.Command(new Command { NamespaceRestore = new NamespaceRestore { Pool = 1, Namespace = Volume } });
}
