using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class VolumeLossTests
{
    private readonly CatalogWorld _cluster = new();

    [Fact]
    public void A_volume_and_its_clones_are_named_and_marked_until_the_loss_is_acknowledged()
    {
        _cluster.Create("gold/base");
        _cluster.Snapshot("gold/base", "v1");
        _cluster.Clone("gold/base", "v1", "clone");
        _cluster.Create("other");

        LoseFirstObject(_cluster["gold/base"]);

        Assert.Contains(
            "affected volumes: gold/base, vms/clone\n",
            _cluster.GetHealth("DATA_LOST"),
            StringComparison.Ordinal
        );
        Assert.True(MayHaveLostData("clone"));
        Assert.False(MayHaveLostData("other"));

        LossAcknowledge acknowledge = new() { ThroughEpoch = _cluster.World.Map.Epoch.Value };
        _cluster.World.Command(new Command { LossAcknowledge = acknowledge });
        Assert.False(MayHaveLostData("clone"));
    }

    [Fact]
    public void A_failed_backup_is_resumed_only_after_the_loss_has_been_acknowledged()
    {
        _cluster.Create("v");
        CatalogVolume volume = _cluster["v"];
        LoseFirstObject(volume);
        OperationRecord backup = new()
        {
            Id = 3,
            Kind = OperationKind.Backup,
            Phase = OperationPhase.Failed,
            Request = new()
            {
                Volume = new() { Pool = volume.Pool, Id = volume.Record.Id },
            },
        };
        HealthInput input = RemedyExamples.CreateInput(_cluster.World, "active");
        input = input with { State = input.State with { Operations = OperationTable.Empty.With(backup) } };

        string title = new OperationRemedies(input).ForFailed("3").First().Title;

        Assert.Equal("Acknowledge the loss of data, and resume operation 3", title);
    }

    [Fact]
    public void A_later_clone_inherits_the_mark_but_a_later_volume_has_none()
    {
        _cluster.Create("gold/base");
        _cluster.Snapshot("gold/base", "v1");
        LoseUnlistedObjects(CatalogWorld.Gold);

        _cluster.Clone("gold/base", "v1", "clone");
        _cluster.Create("gold/new");

        Assert.True(MayHaveLostData("clone"));
        Assert.False(MayHaveLostData("gold/new"));
    }

    [Fact]
    public void A_volume_does_not_grow_over_the_objects_that_a_loss_may_have_brought_back()
    {
        _cluster.Create("v");
        _cluster.Begin("v", VolumeJobKind.Shrink);
        CatalogWorld.Ok(_cluster.Finish(_cluster["v"]));
        VolumeUpdate growth = new() { Size = CatalogWorld.Size };

        LoseUnlistedObjects(CatalogWorld.Vms);

        Assert.Equal(ErrorCode.VolumeIncomplete, _cluster.Update("v", growth).Code);
        Assert.Equal(CatalogWorld.Size, _cluster["v"].Record.PreviousSize);
        _cluster.Begin("v", VolumeJobKind.Shrink);
        CatalogWorld.Ok(_cluster.Finish(_cluster["v"]));
        CatalogWorld.Ok(_cluster.Update("v", growth));
    }

    [Fact]
    public void A_loss_during_the_recovery_of_the_monitors_stops_the_writer_at_once_and_marks_the_volume_later()
    {
        _cluster.Create("v");
        CatalogWorld.Ok(_cluster.OpenAndLock("v", Caller.Admin));
        CatalogVolume volume = _cluster["v"];
        Dictionary<string, byte[]> directory = _cluster.Save(CatalogWorld.Vms);
        _cluster.Recover(MonitorState.Empty);

        LoseFirstObject(volume);
        NamespaceWriter writer = Assert.Single(_cluster.World.Map.Namespaces[volume.Key.Namespace].Writers);
        _cluster.Load(directory);

        Assert.Equal(Attachment.SuspendedGeneration, writer.Since.Value);
        Assert.True(MayHaveLostData("v"));
    }

    [Fact]
    public void A_volume_can_be_restored_after_the_pool_of_its_loss_has_been_removed()
    {
        _cluster.Create("gold/v");
        _cluster.Snapshot("gold/v", "s");
        LoseFirstObject(_cluster["gold/v"]);
        CatalogWorld.Ok(_cluster.Move("gold/v", "v"));
        CatalogWorld.Ok(_cluster.RemovePool("gold", force: true));

        CatalogWorld.Ok(_cluster.Begin("v", VolumeJobKind.Restore, "s"));

        CatalogWorld.Ok(_cluster.Finish(_cluster["v"]));
    }

    [Fact]
    public void The_recovery_of_the_monitors_does_not_hide_a_loss_from_before_a_move()
    {
        _cluster.Create("gold/v");
        _cluster.Snapshot("gold/v", "s");
        LoseFirstObject(_cluster["gold/v"]);
        LoseUnlistedObjects(CatalogWorld.Vms);
        CatalogWorld.Ok(_cluster.Move("gold/v", "v"));
        Dictionary<string, byte[]>[] directories = [_cluster.Save(CatalogWorld.Vms), _cluster.Save(CatalogWorld.Gold)];

        _cluster.Recover(MonitorState.Empty);
        _cluster.Load(directories);

        ulong snapshot = Assert.Single(_cluster.GetSnapshotIds(_cluster["v"]));
        Assert.True(_cluster["v"].Record.MayHaveLostDataSince(snapshot));
    }

    [Fact]
    public void A_clone_is_marked_although_the_pool_of_its_parent_has_not_been_loaded()
    {
        _cluster.Create("gold/base");
        _cluster.Snapshot("gold/base", "v1");
        _cluster.Clone("gold/base", "v1", "clone");
        CatalogVolume parent = _cluster["gold/base"];
        Dictionary<string, byte[]> directory = _cluster.Save(CatalogWorld.Vms);
        _cluster.Recover(MonitorState.Empty);
        _cluster.Advance(2);
        _cluster.LoadPool(_cluster.World.Map.Pools[CatalogWorld.Vms], directory);

        LoseFirstObject(parent);

        Assert.True(MayHaveLostData("clone"));
    }

    [Fact]
    public void A_catalog_that_is_loaded_from_a_rolled_back_directory_is_named_and_causes_no_removal()
    {
        _cluster.Create("v");
        _cluster.Begin("v", VolumeJobKind.Shrink);
        CatalogWorld.Ok(_cluster.Finish(_cluster["v"]));
        VolumeMirrorState standby = new() { Id = _cluster["v"].Record.Id, Role = VolumeMirrorRole.Standby };
        CatalogWorld.Ok(_cluster.Run("v", new() { SetMirror = new() { Mirror = standby } }));
        Dictionary<string, byte[]> directory = _cluster.Save(CatalogWorld.Vms);
        _cluster.Recover(MonitorState.Empty);

        LoseUnlistedObjects(CatalogWorld.Vms);
        _cluster.Load(directory);

        string health = _cluster.GetHealth("DATA_LOST");
        Assert.Contains("the volume catalog of pool 'vms' may lack", health, StringComparison.Ordinal);
        Assert.Equal(VolumeMirrorRole.Ready, _cluster["v"].Record.Mirror.Role);
        Assert.Equal(0UL, _cluster["v"].Record.PreviousSize);
    }

    [Fact]
    public void The_loss_of_a_directory_does_not_affect_a_catalog_that_the_monitors_have()
    {
        _cluster.Create("v");

        LoseUnlistedObjects(CatalogWorld.Vms);

        Assert.DoesNotContain("volume catalog", _cluster.GetHealth("DATA_LOST"), StringComparison.Ordinal);
    }

    /// <summary>Reverts objects whose names are not recorded, in every PG of a pool.</summary>
    private void LoseUnlistedObjects(long pool)
    {
        for (uint seed = 0; seed < _cluster.World.Map.Pools[pool].PgNum; seed++)
        {
            LossRecordUnfound record = new() { Pg = $"{new PgId(pool, seed)}", Count = 1 };
            CatalogWorld.Ok(_cluster.World.Command(new Command { LossRecordUnfound = record }));
        }
    }

    private void LoseFirstObject(CatalogVolume volume)
    {
        LostObject lost = new(VolumeNamespace.GetName(volume.Record.Id), VolumeNamespace.GetObjectName(0));
        PgId pg = _cluster.World.Map.ObjectToPg(volume.Pool, lost.Namespace, lost.Name);
        LossRecordUnfound record = new()
        {
            Pg = $"{pg}",
            Delete = true,
            Count = 1,
            Objects = { lost.ToWire() },
        };
        _cluster.World.Command(new Command { LossRecordUnfound = record });
    }

    private bool MayHaveLostData(string path) =>
        new CatalogView(_cluster.World.Map, _cluster.Catalog).Describe(_cluster[path]).MayHaveLostData;
}
