using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class StandbyHealthTests
{
    private const long HourMs = 3_600_000;

    private readonly CatalogWorld _world = new();

    /// <summary>The time that the other cluster reports is far in the future, and must not hide the warning.</summary>
    [Fact]
    public void A_standby_is_stale_after_two_periods_without_a_restore_point_until_it_is_promoted()
    {
        VolumeMirrorState standby = new()
        {
            Id = new string('a', 32),
            Role = VolumeMirrorRole.Standby,
            SynchronizedUnixMs = VolumeDirectory.MaxTimeMs,
        };
        standby.SetRules([new RetentionRule(PeriodSeconds: 3600, PeriodMonths: 0, Count: 4)]);
        CatalogWorld.Ok(_world.Create("db"));
        CatalogWorld.Ok(_world.Run("db", new() { SetMirror = new() { Mirror = standby } }));
        CatalogWorld.Ok(_world.Snapshot("db", "cairn-mirror-1"));
        CatalogVolume volume = _world["db"];
        long receivedMs = _world.World.Map.Snapshots[volume.Key.Namespace].All.Single().CreatedUnixMs;

        Assert.Equal("", _world.GetHealth("STANDBY_STALE", receivedMs + (2 * HourMs)));
        ErrorAssert.Mentions(_world.GetHealth("STANDBY_STALE", receivedMs + (3 * HourMs)), "vms/db");

        VolumeMirrorState primary = new(volume.Record.Mirror) { Role = VolumeMirrorRole.Primary };
        CatalogWorld.Ok(_world.Run("db", new() { SetMirror = new() { Mirror = primary } }));
        Assert.Equal("", _world.GetHealth("STANDBY_STALE", receivedMs + (3 * HourMs)));
    }
}
