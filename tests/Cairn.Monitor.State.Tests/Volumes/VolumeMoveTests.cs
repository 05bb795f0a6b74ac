using Cairn.Maps;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class VolumeMoveTests
{
    private readonly CatalogWorld _world = new();

    public VolumeMoveTests() => Ok(_world.Create("a"));

    [Fact]
    public void Only_an_administrator_of_both_pools_can_move_a_volume()
    {
        foreach (string other in (string[])["vms", "gold"])
        {
            Caller half = _world.AddClient(
                other,
                $"profile volumes pool=vms, profile volumes pool=gold, profile volumes-admin pool={other}"
            );
            ResultAssert.Is(ErrorCode.PermissionDenied, _world.Move("a", "gold/a", half));
        }
    }

    [Fact]
    public void A_volume_of_Kubernetes_cannot_be_moved_although_it_is_not_published()
    {
        Ok(_world.Update("a", CreateKubernetesLabel()));

        ChangeResult refusal = _world.Move("a", "gold/a");

        ErrorAssert.Is(ErrorCode.VolumeInUse, refusal.Code, refusal.Message, "Kubernetes");
        Assert.Empty(_world.Catalog.Pools[Gold].Volumes);
    }

    [Fact]
    public void A_log_of_release_01_that_has_moved_a_volume_of_Kubernetes_still_does()
    {
        CatalogWorld world = new(CreateCluster(FeatureLevel.Oldest));
        Ok(world.Create("a"));
        Ok(world.Update("a", CreateKubernetesLabel()));

        Ok(world.Move("a", "gold/a"));
    }

    [Fact]
    public void A_volume_cannot_be_renamed_during_its_move()
    {
        Ok(_world.Move("a", "gold/a", steps: 1));

        ChangeResult refusal = _world.Update("a", new VolumeUpdate { Name = "b" });

        ErrorAssert.Is(ErrorCode.VolumeInUse, refusal.Code, refusal.Message, "gold/a", "cairn operation cancel");
    }

    [Fact]
    public void A_volume_cannot_get_another_name_through_the_trash_during_its_move()
    {
        Ok(_world.Move("a", "gold/a", steps: 1));
        Ok(_world.Remove("a", force: true));

        ChangeResult refusal = _world.Run("a", new() { Undelete = new() { NewName = "b" } });

        ErrorAssert.Is(ErrorCode.VolumeInUse, refusal.Code, refusal.Message, "cairn operation cancel");
        Ok(_world.Run("a", new() { Undelete = new() }));
    }

    private static VolumeUpdate CreateKubernetesLabel()
    {
        Maps.Wire.Option label = new() { Name = VolumeLabels.CsiRequest, Value = "hash" };
        return new VolumeUpdate { Labels = { label } };
    }

    [Fact]
    public void A_former_name_refers_to_the_moved_volume_only_until_another_takes_it()
    {
        ChangeResult Find() =>
            _world.Run(
                "a",
                new()
                {
                    Describe = new() { FollowMoves = true, FormerPath = "vms/a" },
                }
            );
        string moved = Ok(_world.Move("a", "gold/b")).Id;
        Assert.Equal(moved, Ok(Find()).Volumes[0].Record.Id);
        Ok(_world.Create("a"));
        Assert.NotEqual(moved, Ok(Find()).Volumes[0].Record.Id);
        Ok(_world.Remove("a"));
        ResultAssert.Is(ErrorCode.VolumeNotFound, Find());
    }

    [Fact]
    public void A_handle_from_a_pool_with_higher_versions_is_still_invalidated_after_a_move()
    {
        for (int i = 0; i < 20; i++)
        {
            Ok(_world.Update("a", new VolumeUpdate { StrictLock = false }));
        }

        ulong opened = Ok(_world.Open("a")).OpenedVersion;
        Ok(_world.Move("a", "gold/a"));
        Ok(_world.RegisterAgain("gold/a", Caller.Admin, opened));
        Ok(_world.Begin("gold/a", VolumeJobKind.Shrink, force: true));
        ResultAssert.Is(ErrorCode.VolumeInvalidated, _world.RegisterAgain("gold/a", Caller.Admin, opened));
    }

    [Fact]
    public void The_backup_profile_manages_its_own_snapshots_and_nothing_else()
    {
        Caller service = _world.AddClient("backup", "profile volumes-backup pool=vms");
        Ok(_world.Snapshot("a", "monday"));
        Ok(_world.Snapshot("a", "cairn-backup-x-1", service));
        Ok(_world.RemoveSnapshot("a", "cairn-backup-x-1", service));
        ChangeResult[] refused =
        [
            _world.Snapshot("a", "other", service),
            _world.RemoveSnapshot("a", "monday", service),
            _world.Remove("a", service),
            _world.RemoveSnapshot("a", $"{_world.GetSnapshotIds(_world["a"])[0]}", service),
            _world.Open("a", service),
            _world.Snapshot("a", "cairn-mirror-1", service),
        ];
        Assert.All(refused, static result => ResultAssert.Is(ErrorCode.PermissionDenied, result));
    }
}
