using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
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
