using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class PoolIdentityTests
{
    private readonly World _world = World.WithOsds(3);

    [Fact]
    public void Pools_that_get_the_same_ID_in_two_histories_have_different_identities()
    {
        World restored = World.WithOsds(3);
        restored.Change(new Command()); // Both worlds number their commands in the same way.
        long pool = _world.CreatePool("payroll").Pool;
        Assert.Equal(pool, restored.CreatePool("scratch").Pool);
        Assert.NotNull(_world.Map.FindPool(pool, _world.Map.GetPoolIdentity(pool)));
        Assert.Null(_world.Map.FindPool(pool, restored.Map.GetPoolIdentity(pool)));
    }

    [Fact]
    public void Identities_are_carried_by_full_maps_and_incrementals_but_not_covered_by_the_CRC()
    {
        OsdMap follower = _world.Map;
        _world.CreatePool("p");
        follower = Follow(follower);
        Assert.Single(follower.PoolIdentities);
        Assert.Equal(_world.Map.PoolIdentities, OsdMap.Decode(follower.Encode()).PoolIdentities);
        Assert.Equal(
            follower.ComputeCrc(),
            (follower with { PoolIdentities = follower.PoolIdentities.Clear() }).ComputeCrc()
        );
        _world.Command(
            new Command
            {
                PoolRemove = new PoolRemove { Name = "p", ConfirmName = "p" },
            }
        );
        Assert.Empty(_world.Map.PoolIdentities);
        Assert.Empty(Follow(follower).PoolIdentities);
    }

    [Fact]
    public void A_snapshot_command_for_another_pool_with_the_same_ID_is_rejected()
    {
        long pool = _world.CreatePool("p").Pool;
        NamespaceName own = new()
        {
            Pool = pool,
            PoolIdentity = _world.Map.GetPoolIdentity(pool),
            Namespace = "n",
        };
        NamespaceName other = new(own) { PoolIdentity = 7 };
        Assert.Equal(
            CommandStatus.Ok,
            _world.Command(new Command { SnapshotCreate = new() { Namespaces = { own } } }).Status
        );
        Command[] commands =
        [
            new() { SnapshotCreate = new() { Namespaces = { other } } },
            new()
            {
                SnapshotRemove = new() { Namespace = other, Snapshots = { 1 } },
            },
            new() { SnapshotScheduleSet = new() { Namespace = other } },
            new()
            {
                SnapshotDetach = new() { Namespace = other, Snapshot = 1 },
            },
        ];
        Assert.All(commands, command => Assert.Equal(ErrorCode.PoolNotFound, _world.Command(command).Code));
    }

    private OsdMap Follow(OsdMap follower) => follower.Apply(OsdMapIncremental.FromDiff(follower, _world.Map));
}
