using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests clusters that run a mix of releases.</summary>
public sealed class FeatureLevelTests
{
    [Fact]
    public void Entries_use_the_highest_level_that_all_monitors_support_and_never_a_lower_one_than_before()
    {
        Assert.Equal(
            FeatureGates.LinearHistory, FeatureGates.Negotiate(current: 0, [FeatureGates.LinearHistory, FeatureGates.LinearHistory]));
        Assert.Equal(FeatureLevel.Unannounced, FeatureGates.Negotiate(current: 0, [FeatureGates.LinearHistory, 0]));
        Assert.Equal(FeatureGates.LinearHistory, FeatureGates.Negotiate(FeatureGates.LinearHistory, [FeatureGates.LinearHistory, 0]));
    }

    [Fact]
    public void An_entry_from_a_new_leader_that_is_behind_is_applied_at_the_level_the_log_has_reached()
    {
        World world = World.WithOsds(3);
        OsdMap before = world.Map;
        MonitorState after = world.State.Apply(new LogEntry
        {
            StampUnixMs = world.NowMs,
            ClockMs = world.NowMs,
            FeatureLevel = FeatureLevel.Unannounced,
            Changes = { world.Change(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } }) },
        }).State;
        Assert.Equal(before.Digest, after.Map!.Parent);
        Assert.Equal(after.Map, MonitorStateCodec.Decode(MonitorStateCodec.Encode(after)).Map);
    }

    [Fact]
    public void Entries_and_snapshots_from_a_newer_release_are_rejected()
    {
        Assert.Throws<UnsupportedFeatureLevelException>(
            static () => MonitorState.Empty.Apply(new LogEntry { FeatureLevel = FeatureGates.Latest + 1 }));
        byte[] snapshot = MonitorStateCodec.Encode(new World().State with { ActiveFeatureLevel = FeatureGates.Latest + 1 });
        Assert.Throws<UnsupportedFeatureLevelException>(() => MonitorStateCodec.Decode(snapshot));
    }

    [Fact]
    public void The_OSD_feature_level_is_that_of_the_oldest_OSD()
    {
        World world = World.WithOsds(2);
        Assert.Equal(FeatureLevel.Unannounced, world.State.MinOsdFeatureLevel);
        ClusterStats stats = new();
        for (int osd = 0; osd < 2; osd++)
        {
            stats.Record(world.Map, new OsdStat { Osd = osd, UpFrom = world.Osd(osd).UpFrom.Value, FeatureLevel = FeatureGates.Latest }, [],
                nowMs: 0);
            OsdFeatureLevel[] updates = [.. OsdFeatureLevelDetector.FindChanges(world.State, world.Map, stats)];
            world.Apply([.. updates.Select(static p => new Change { OsdFeatureLevel = p })]);
            Assert.Equal(osd == 0 ? FeatureLevel.Unannounced : FeatureGates.Latest, world.State.MinOsdFeatureLevel);
        }

        Assert.Empty(OsdFeatureLevelDetector.FindChanges(world.State, world.Map, stats));
        Assert.Equal(FeatureGates.Latest, MonitorStateCodec.Decode(MonitorStateCodec.Encode(world.State)).MinOsdFeatureLevel);

        // A down OSD counts, and so does one that returns with an older release.
        world.MarkDown(1);
        Assert.Equal(FeatureGates.Latest, world.State.MinOsdFeatureLevel);
        world.Reboot(1);
        Assert.Equal(FeatureLevel.Unannounced, world.State.MinOsdFeatureLevel);
    }
}
