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

/// <summary>Tests namespace locks and the trash, which clients use directly for volumes until the monitors own the catalog.</summary>
public sealed class NamespaceTests
{
    private const string Volume = "volume:db";
    private const long Week = 7 * 24 * 3_600_000L;

    private static readonly NamespaceId Id = new(1, Volume);

    private readonly World _world = World.WithOsds(3, featureLevel: FeatureGates.Latest, logFeatureLevel: FeatureGates.Operations);

    public NamespaceTests() => _world.CreatePool("vms");

    private NamespaceState? Current => _world.Map.Namespaces.GetValueOrDefault(Id);

    private uint CurrentEpoch => _world.Map.Epoch.Value;

    [Fact]
    public void Only_the_first_of_two_concurrent_takeovers_succeeds()
    {
        Assert.Equal(CommandStatus.Ok, Acquire(1, CurrentEpoch).Status);
        uint seenEpoch = CurrentEpoch;
        IReadOnlyList<ChangeResult> results = _world.Apply(
            _world.Change(CreateAcquireCommand(2, seenEpoch)), _world.Change(CreateAcquireCommand(3, seenEpoch)));
        Assert.Equal([CommandStatus.Ok, CommandStatus.Exists], results.Select(static r => r.Status));
        ResultAssert.Is(ErrorCode.ConcurrentChange, results[1], "client.h2:2");
        Assert.Equal(CommandStatus.Exists, Acquire(4, seenEpoch).Status);
        Assert.Equal(2ul, Assert.Single(Current!.Writers).Incarnation);
    }

    [Fact]
    public void Reacquiring_the_lock_takes_effect_from_the_new_epoch()
    {
        Acquire(1, CurrentEpoch);
        Epoch first = Current!.Writers[0].Since;
        Acquire(1, CurrentEpoch);
        Assert.True(Assert.Single(Current!.Writers).Since > first);
        Assert.Equal(_world.Map.Epoch, Current!.Writers[0].Since);
    }

    [Fact]
    public void A_lock_can_be_shared_and_its_state_is_removed_after_the_last_release()
    {
        Acquire(1, CurrentEpoch);
        Acquire(2, CurrentEpoch, join: true);
        Assert.Equal([1ul, 2ul], Current!.Writers.Select(static w => w.Incarnation));
        Release(1);
        Assert.Equal(2ul, Assert.Single(Current!.Writers).Incarnation);
        Release(1);
        Release(2);
        Assert.Null(Current);
    }

    /// <summary>
    /// Clients may reconnect to a server that exited or lost the volume. The map records whether others have written since, regardless of
    /// the current writer.
    /// </summary>
    [Fact]
    public void A_returning_server_learns_whether_the_namespace_was_taken_over()
    {
        Acquire(1, CurrentEpoch, endpoint: "a");
        Release(1);
        Assert.Equal([new PreviousServer("a", IsShared: false, IsTakenOver: false)], Current!.PreviousServers);
        Acquire(2, CurrentEpoch, endpoint: "a"); // The next server at the same endpoint, with no other writer in between.
        Assert.Empty(Current!.PreviousServers);

        Acquire(3, CurrentEpoch, endpoint: "b");
        Assert.True(Current!.WasTakenOverFrom("a"));
        Assert.False(Current!.WasTakenOverFrom("b"));
        Release(3, leftEndpoint: "b"); // Its clients have disconnected.
        Assert.Empty(Current!.Writers);
        Assert.Equal([new PreviousServer("a", IsShared: false, IsTakenOver: true)], Current!.PreviousServers);

        Acquire(4, CurrentEpoch, endpoint: "b");
        Release(4, isForced: true);
        Assert.True(Current!.WasTakenOverFrom("b"));
        Release(0, leftEndpoint: "b");
        Release(0, leftEndpoint: "a");
        Assert.Null(Current);
    }

    [Fact]
    public void Shared_writers_do_not_invalidate_the_clients_of_other_shared_writers()
    {
        Acquire(1, CurrentEpoch, endpoint: "a", isShared: true);
        Acquire(2, CurrentEpoch, endpoint: "b", isShared: true, join: true);
        Release(1);
        Acquire(3, CurrentEpoch, endpoint: "c", isShared: true, join: true);
        Assert.Equal([new PreviousServer("a", IsShared: true, IsTakenOver: false)], Current!.PreviousServers);
        Acquire(4, CurrentEpoch, endpoint: "b", isShared: true, join: true); // The next server at that endpoint replaces the previous one.
        Assert.Equal([3ul, 4ul], Current!.Writers.Select(static w => w.Incarnation));
        Acquire(5, CurrentEpoch);
        Assert.All(["a", "b", "c"], endpoint => Assert.True(Current!.WasTakenOverFrom(endpoint)));
    }

    [Fact]
    public void A_lock_never_expires()
    {
        Acquire(1, CurrentEpoch);
        _world.NowMs += 10 * 365 * 24 * 3_600_000L;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.Single(Current!.Writers);
    }

    /// <summary>Retention uses cluster time, so a wall clock that is years ahead purges nothing.</summary>
    [Fact]
    public void The_trash_retains_a_namespace_for_its_full_period_regardless_of_the_wall_clock()
    {
        Acquire(1, CurrentEpoch);
        Assert.Equal(CommandStatus.Ok, MoveToTrash(Week).Status);
        Assert.Empty(Current!.Writers);
        Assert.Equal(CommandStatus.Refused, Acquire(2, CurrentEpoch).Status);
        _world.WallAheadMs = 100 * Week;
        _world.NowMs += Week - 1;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.False(Current!.Removal!.IsBeingDeleted);
        Assert.Equal("note", ByteString.CopyFrom([.. Current.Removal.RestoreData]).ToStringUtf8());

        _world.NowMs += 1;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.Equal(_world.Map.Epoch, Current!.Removal!.PurgeStartedIn);
        Assert.Equal(CommandStatus.Refused, Restore().Status);
    }

    [Fact]
    public void A_trashed_namespace_can_be_restored_or_purged_immediately()
    {
        MoveToTrash(Week);
        Assert.Equal(CommandStatus.Ok, Restore().Status);
        Assert.Null(Current);
        Assert.Equal(CommandStatus.NotFound, Restore().Status);

        MoveToTrash(Week);
        Assert.Equal(CommandStatus.Ok, MoveToTrash(keepMs: 0).Status);
        Assert.True(Current!.Removal!.IsBeingDeleted);
        Assert.Equal("db", Current.Removal.Label);
    }

    [Fact]
    public void A_namespace_is_pruned_once_every_PG_has_reported_its_objects_purged()
    {
        MoveToTrash(keepMs: 0);
        uint purgeEpoch = Current!.Removal!.PurgeStartedIn.Value;
        PgView[] pgs = [.. Enumerable.Range(0, 8).Select(i => CreateView((uint)i, purgeEpoch))];
        Assert.Empty(PurgeCompletionDetector.Evaluate(_world.Map, () => [.. pgs[1..], CreateView(0, purgeEpoch - 1)]));
        Assert.Empty(PurgeCompletionDetector.Evaluate(_world.Map, () => [.. pgs[1..], CreateView(0, null)]));
        NamespacesRemoved removed = Assert.Single(PurgeCompletionDetector.Evaluate(_world.Map, () => pgs));
        uint seenEpoch = CurrentEpoch;
        _world.Apply(new Change { NamespacesRemoved = removed });
        Assert.Null(Current);

        // A client that has not seen the removal must not resurrect the namespace.
        Assert.Equal(CommandStatus.Exists, Acquire(1, seenEpoch).Status);
        Assert.Equal(CommandStatus.Ok, Acquire(1, CurrentEpoch).Status);
    }

    [Fact]
    public void Locking_is_refused_while_an_OSD_runs_an_older_release_and_such_OSDs_cannot_boot_afterward()
    {
        World world = World.WithOsds(2, featureLevel: FeatureGates.Latest, logFeatureLevel: FeatureGates.Operations);
        world.CreatePool("vms", size: 2);
        world.MarkDown(1);
        world.Apply(new Change { OsdBooted = World.CreateBoot(1, incarnation: 2) });
        ChangeResult refused = world.Command(CreateAcquireCommand(1, world.Map.Epoch.Value));
        Assert.Equal(CommandStatus.Refused, refused.Status);
        ResultAssert.Is(ErrorCode.UpgradeRequired, refused, "osd.1");

        world.MarkDown(1);
        Assert.Equal(CommandStatus.Ok, world.Command(CreateAcquireCommand(1, world.Map.Epoch.Value)).Status);
        ChangeResult boot = world.Apply(new Change { OsdBooted = World.CreateBoot(1, incarnation: 3) })[0];
        Assert.True(boot.Retry);
        Assert.False(world.Osd(1).Up);
        OsdBooted updated = World.CreateBoot(1, incarnation: 4);
        updated.FeatureLevel = FeatureGates.Latest;
        world.Apply(new Change { OsdBooted = updated });
        Assert.True(world.Osd(1).Up);
    }

    [Fact]
    public void Removing_a_pool_removes_the_state_of_its_namespaces()
    {
        Acquire(1, CurrentEpoch);
        _world.Command(new Command { PoolRemove = new PoolRemove { Name = "vms", ConfirmName = "vms" } });
        Assert.Empty(_world.Map.Namespaces);
    }

    private static PgView CreateView(uint seed, uint? removedThrough)
    {
        PgStat? stat = removedThrough is { } through ? new PgStat { NamespacesRemovedThrough = through } : null;
        return new PgView(new PgId(1, seed), stat, "", default, new PgMapping([], OsdId.NoPrimary, [], OsdId.NoPrimary));
    }

    private ChangeResult Acquire(ulong process, uint seenEpoch, bool join = false, string endpoint = "", bool isShared = false) =>
        _world.Command(CreateAcquireCommand(process, seenEpoch, join, endpoint, isShared));

    private static Command CreateAcquireCommand(
        ulong process, uint seenEpoch, bool join = false, string endpoint = "", bool isShared = false) =>
        TakeoverProtocol.CreateAcquireCommand(
            Id, new Epoch(seenEpoch), $"client.h{process}", process, $"h{process}", join, endpoint, isShared);

    private void Release(ulong process, string leftEndpoint = "", bool isForced = false) => _world.Command(new Command
    {
        NamespaceRelease = new NamespaceRelease
        {
            Pool = 1,
            Namespace = Volume,
            Entity = $"client.h{process}",
            Incarnation = process,
            LeftEndpoint = leftEndpoint,
            IsForced = isForced,
        },
    });

    private ChangeResult MoveToTrash(long keepMs) => _world.Command(new Command
    {
        NamespaceTrash = new NamespaceTrash
        {
            Pool = 1, Namespace = Volume, SeenEpoch = CurrentEpoch, KeepMs = (ulong)keepMs, Label = "db",
            RestoreData = ByteString.CopyFromUtf8("note"),
        },
    });

    private ChangeResult Restore() =>
        _world.Command(new Command { NamespaceRestore = new NamespaceRestore { Pool = 1, Namespace = Volume } });
}
