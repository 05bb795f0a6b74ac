using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Operations;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class FlattenRequestTests
{
    private readonly CatalogWorld _world = new();

    public FlattenRequestTests()
    {
        Ok(_world.Create("v0"));
        Ok(_world.Snapshot("v0", "s"));
        Ok(_world.Clone("v0", "s", "v1"));
    }

    [Fact]
    public void A_flatten_that_is_left_to_a_writer_gets_a_worker_only_when_the_writer_has_left()
    {
        Caller writer = new(2, "host1");
        Ok(_world.OpenAndLock("v1", writer));
        Ok(_world.Run("v1", new() { RequestFlatten = new() }));
        Assert.Empty(WorkerPolicy.Select(_world.World.State, working: []));

        _world.Advance(45);
        Assert.Single(WorkerPolicy.Select(_world.World.State, working: []));
    }

    [Fact]
    public void A_request_to_flatten_a_flat_volume_leaves_no_job()
    {
        Ok(_world.Begin("v0", VolumeJobKind.Flatten));
        Ok(_world.Run("v0", new() { RequestFlatten = new() }));
        Assert.Null(_world["v0"].Record.Job);
    }

    [Fact]
    public void A_read_only_client_cannot_request_a_flatten()
    {
        Caller reader = _world.AddClient("reader", "profile volumes-read-only pool=vms");
        ResultAssert.Is(ErrorCode.PermissionDenied, _world.Run("v1", new() { RequestFlatten = new() }, reader));
    }

    [Fact]
    public void The_limit_of_a_chain_ignores_ancestors_that_only_older_snapshots_need()
    {
        const int Last = VolumeRecord.MaxAncestors - 1;
        for (int i = 1; i < Last; i++)
        {
            Ok(_world.Snapshot($"v{i}", "s"));
            Ok(_world.Clone($"v{i}", "s", $"v{i + 1}"));
        }

        string last = $"v{Last}";
        Ok(_world.Snapshot(last, "thin"));
        Ok(_world.Begin(last, VolumeJobKind.Flatten));
        Ok(_world.Finish(_world[last]));
        Ok(_world.Snapshot(last, "flat"));

        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Clone(last, "thin", "next"));
        Ok(_world.Clone(last, "flat", "next"));
        Ok(_world.Open("next"));
    }
}
