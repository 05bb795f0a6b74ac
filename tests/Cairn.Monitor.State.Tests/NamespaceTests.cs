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

/// <summary>
/// Tests namespace locks and the trash, which clients use directly for volumes until the monitors own the catalog.
/// </summary>
public sealed class NamespaceTests
{
    private const string Volume = "db";

    private static readonly NamespaceId Id = new(1, Volume);

    private World _world = World.WithOsds(3);

    public NamespaceTests() => _world.CreatePool("vms");

    private NamespaceState? Current => _world.Map.Namespaces.GetValueOrDefault(Id);

    private uint CurrentEpoch => _world.Map.Epoch.Value;

    [Fact]
    public void Only_the_first_of_two_concurrent_takeovers_succeeds()
    {
        Assert.Equal(CommandStatus.Ok, Acquire(1, CurrentEpoch).Status);
        uint seenEpoch = CurrentEpoch;
        IReadOnlyList<ChangeResult> results = _world.Apply(
            _world.Change(CreateAcquireCommand(2, seenEpoch)),
            _world.Change(CreateAcquireCommand(3, seenEpoch))
        );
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
    /// Clients may reconnect to a server that exited or lost the volume. The map records whether others have written
    /// since, regardless of the current writer.
    /// </summary>
    [Fact]
    public void A_log_of_release_01_records_whether_the_namespace_was_taken_over_from_a_server()
    {
        UseRelease01();
        Acquire(1, CurrentEpoch, endpoint: "a");
        Release(1);
        Assert.Equal([new PreviousServer("a", IsShared: false, IsTakenOver: false)], Current!.PreviousServers);

        // The next server at the same endpoint, with no other writer in between.
        Acquire(2, CurrentEpoch, endpoint: "a");
        Assert.Empty(Current!.PreviousServers);

        Acquire(3, CurrentEpoch, endpoint: "b");
        Assert.True(WasTakenOverFrom("a"));
        Assert.False(WasTakenOverFrom("b"));
        Release(3, leftEndpoint: "b"); // Its clients have disconnected.
        Assert.Empty(Current!.Writers);
        Assert.Equal([new PreviousServer("a", IsShared: false, IsTakenOver: true)], Current!.PreviousServers);

        Acquire(4, CurrentEpoch, endpoint: "b");
        Release(4, isForced: true);
        Assert.True(WasTakenOverFrom("b"));
        Release(0, leftEndpoint: "b");
        Release(0, leftEndpoint: "a");
        Assert.Null(Current);
    }

    [Fact]
    public void In_a_log_of_release_01_shared_writers_do_not_invalidate_the_clients_of_other_shared_writers()
    {
        UseRelease01();
        Acquire(1, CurrentEpoch, endpoint: "a", isShared: true);
        Acquire(2, CurrentEpoch, endpoint: "b", isShared: true, join: true);
        Release(1);
        Acquire(3, CurrentEpoch, endpoint: "c", isShared: true, join: true);
        Assert.Equal([new PreviousServer("a", IsShared: true, IsTakenOver: false)], Current!.PreviousServers);

        // The next server at that endpoint replaces the previous one.
        Acquire(4, CurrentEpoch, endpoint: "b", isShared: true, join: true);
        Assert.Equal([3ul, 4ul], Current!.Writers.Select(static w => w.Incarnation));
        Acquire(5, CurrentEpoch);
        Assert.All(["a", "b", "c"], endpoint => Assert.True(WasTakenOverFrom(endpoint)));
    }

    [Fact]
    public void A_lock_never_expires()
    {
        Acquire(1, CurrentEpoch);
        _world.NowMs += 10 * 365 * 24 * 3_600_000L;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.Single(Current!.Writers);
    }

    [Fact]
    public void A_namespace_is_pruned_once_every_PG_has_reported_its_objects_purged()
    {
        _world.StartPurge(Id);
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
    public void Removing_a_pool_removes_the_state_of_its_namespaces()
    {
        Acquire(1, CurrentEpoch);
        _world.Command(
            new Command
            {
                PoolRemove = new PoolRemove { Name = "vms", ConfirmName = "vms" },
            }
        );
        Assert.Empty(_world.Map.Namespaces);
    }

    private void UseRelease01()
    {
        _world = World.WithOsds(3, logFeatureLevel: FeatureLevel.Oldest);
        _world.CreatePool("vms");
    }

    private bool WasTakenOverFrom(string endpoint) =>
        Current!.PreviousServers.Any(server => server.IsTakenOver && server.Name == endpoint);

    private static PgView CreateView(uint seed, uint? removedThrough)
    {
        PgStat? stat = removedThrough is { } through ? new PgStat { NamespacesRemovedThrough = through } : null;
        return new PgView(
            new PgId(1, seed),
            stat,
            "",
            default,
            new PgMapping([], OsdId.NoPrimary, [], OsdId.NoPrimary)
        );
    }

    private ChangeResult Acquire(
        ulong process,
        uint seenEpoch,
        bool join = false,
        string endpoint = "",
        bool isShared = false
    ) => _world.Command(CreateAcquireCommand(process, seenEpoch, join, endpoint, isShared));

    private static Command CreateAcquireCommand(
        ulong process,
        uint seenEpoch,
        bool join = false,
        string endpoint = "",
        bool isShared = false
    )
    {
        Command command = TakeoverProtocol.CreateAcquireCommand(
            Id,
            new Epoch(seenEpoch),
            $"client.h{process}",
            process,
            $"h{process}",
            join,
            isShared
        );
        command.NamespaceAcquire.Endpoint = endpoint;
        return command;
    }

    private void Release(ulong process, string leftEndpoint = "", bool isForced = false) =>
        _world.Command(
            new Command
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
            }
        );
}
