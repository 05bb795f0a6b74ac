using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class VolumeLoadTests
{
    private readonly CatalogWorld _world = new();

    [Fact]
    public void The_load_of_all_handles_adds_up_under_the_present_name_and_ends_with_the_volume()
    {
        Caller a = new(2, "a");
        Caller b = new(3, "b");
        _world.Create("v");
        _world.Open("v", a);
        _world.Open("v", b, writable: false);
        Report(a, a);
        Report(a, a);
        Report(b, b);
        Report(new(4, "has no handle"), a);
        _world.Update("v", new() { Name = "w" });

        VolumeLoadReport load = Assert.Single(GetLoads());
        Assert.Equal(
            ("vms", "w", 30, 1.5, 10),
            (load.Pool, load.Volume, load.Total.ReadOps, load.Total.ReadSeconds, load.Rate.ReadOps)
        );
        _world.Advance(5);
        Assert.Equal((30, 0), (GetLoads()[0].Total.ReadOps, GetLoads()[0].Rate.ReadOps));
        _world.Advance(60);
        Assert.Empty(GetLoads());
    }

    private IReadOnlyList<VolumeLoadReport> GetLoads() =>
        _world.Service.GetLoads(_world.World.State, _world.World.NowMs);

    private void Report(Caller sender, Caller owner)
    {
        HandleReport report = new()
        {
            Number = _world["v"].Attachments.Single(handle => handle.Client.Id == owner.Id).Number,
            Volume = new() { Pool = CatalogWorld.Vms, Id = _world["v"].Record.Id },
            Load = new()
            {
                Reads = new() { Ops = 10, LatencyUs = 500_000 },
                Writes = new(),
                IntervalMs = 2000,
            },
        };
        VolumeCommand heartbeat = new()
        {
            Client = new() { Id = sender.Id },
            Heartbeat = new() { Handles = { report } },
        };
        _world.Service.Answer(_world.World.State, sender.Entity, heartbeat, _world.World.NowMs);
    }
}
