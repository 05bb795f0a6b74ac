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
            FeatureLevel.TestOnly,
            FeatureLevel.Negotiate(current: 0, [FeatureLevel.TestOnly, FeatureLevel.TestOnly])
        );
        Assert.Equal(
            FeatureLevel.Latest,
            FeatureLevel.Negotiate(current: 0, [FeatureLevel.TestOnly, FeatureLevel.Latest])
        );
        Assert.Equal(FeatureLevel.Release02, FeatureLevel.Negotiate(current: 0, [FeatureLevel.TestOnly, 0]));
        Assert.Equal(FeatureLevel.TestOnly, FeatureLevel.Negotiate(FeatureLevel.TestOnly, [FeatureLevel.TestOnly, 0]));
    }

    [Theory]
    [InlineData(0u)]
    [InlineData(FeatureLevel.Oldest)]
    public void No_entry_is_written_at_the_level_of_the_first_release(uint otherMonitor)
    {
        uint level = FeatureLevel.Negotiate(FeatureLevel.Oldest, [FeatureLevel.Latest, otherMonitor]);

        Assert.Equal(FeatureLevel.Release02, level);
    }

    [Fact]
    public void An_entry_from_a_new_leader_that_is_behind_is_applied_at_the_level_the_log_has_reached()
    {
        World world = World.WithOsds(3);
        OsdMap before = world.Map;
        MonitorState after = world
            .State.Apply(
                new LogEntry
                {
                    StampUnixMs = world.NowMs,
                    ClockMs = world.NowMs,
                    FeatureLevel = Conversion.ProvisionalLevel.Level,
                    Changes = { world.Change(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } }) },
                }
            )
            .State;
        Assert.Equal(before.Digest, after.Map!.Parent);
        Assert.Equal(after.Map, MonitorStateCodec.Decode(MonitorStateCodec.Encode(after)).Map);
    }

    [Fact]
    public void Entries_and_snapshots_from_a_newer_release_are_rejected()
    {
        Assert.Throws<UnsupportedFeatureLevelException>(static () =>
            MonitorState.Empty.Apply(new LogEntry { FeatureLevel = FeatureLevel.Latest + 1 })
        );
        byte[] snapshot = MonitorStateCodec.Encode(
            new World().State with
            {
                ActiveFeatureLevel = FeatureLevel.Latest + 1,
            }
        );
        Assert.Throws<UnsupportedFeatureLevelException>(() => MonitorStateCodec.Decode(snapshot));
    }

    [Theory]
    [InlineData(0u, 0)]
    [InlineData(3u, 0)]
    [InlineData(8u, 1)]
    [InlineData(15u, 1)]
    [InlineData(17u, 1)]
    public void Entries_and_snapshots_from_before_the_first_release_are_rejected(uint level, long clockMs)
    {
        LogEntry entry = new() { FeatureLevel = level, ClockMs = clockMs };
        var error = Assert.Throws<UnsupportedFeatureLevelException>(() => MonitorState.Empty.Apply(entry));
        ErrorAssert.Is(ErrorCode.NotSupported, error, "older than 0.1");

        byte[] snapshot = MonitorStateCodec.Encode(
            new World().State with
            {
                ActiveFeatureLevel = level,
                ClockMs = clockMs,
            }
        );
        error = Assert.Throws<UnsupportedFeatureLevelException>(() => MonitorStateCodec.Decode(snapshot));
        ErrorAssert.Is(ErrorCode.NotSupported, error, "older than 0.1");
    }

    [Fact]
    public void A_provisional_entry_whose_effect_cannot_be_reproduced_is_rejected()
    {
        World world = World.WithOsds(3, logFeatureLevel: Conversion.ProvisionalLevel.Level);
        Assert.Throws<UnsupportedFeatureLevelException>(() => world.CreatePool(".."));
    }

    [Fact]
    public void An_OSD_from_before_the_first_release_cannot_boot() =>
        Assert.False(World.WithOsds(1, featureLevel: FeatureLevel.Oldest - 1).Osd(0).Up);

    [Theory]
    [InlineData(FeatureLevel.Oldest)]
    [InlineData(FeatureLevel.Release02)]
    public void A_new_cluster_requires_the_level_of_its_first_entry_of_all_OSDs(uint level) =>
        Assert.Equal(level, new World(level).Map.RequiredOsdLevel);

    [Fact]
    public void A_new_level_is_required_once_the_monitors_and_all_OSDs_support_it()
    {
        World world = World.WithOsds(2, logFeatureLevel: FeatureLevel.TestOnly);
        ClusterStats stats = new();
        stats.Record(
            world.Map,
            new OsdStat { UpFrom = world.Osd(0).UpFrom.Value, FeatureLevel = FeatureLevel.TestOnly },
            [],
            nowMs: 0
        );
        world.Apply(
            new Change
            {
                OsdFeatureLevel = Assert.Single(OsdFeatureLevelDetector.FindChanges(world.State, world.Map, stats)),
            }
        );
        Assert.Empty(OsdFeatureLevelDetector.FindChanges(world.State, world.Map, stats));

        // An OSD that is down counts too.
        world.MarkDown(1);
        Assert.Equal(FeatureLevel.Latest, world.State.MinOsdFeatureLevel);
        Assert.Null(OsdFeatureLevelDetector.FindRequiredLevel(world.State, world.Map));

        world.Apply(
            new Change { OsdBooted = World.CreateBoot(1, incarnation: 2, featureLevel: FeatureLevel.TestOnly) }
        );
        Assert.Null(
            OsdFeatureLevelDetector.FindRequiredLevel(
                world.State with
                {
                    ActiveFeatureLevel = FeatureLevel.Latest,
                },
                world.Map
            )
        );
        world.Apply(OsdFeatureLevelDetector.FindRequiredLevel(world.State, world.Map)!);
        world.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(world.State));
        Assert.Equal(FeatureLevel.TestOnly, world.State.MinOsdFeatureLevel);
        Assert.Equal(FeatureLevel.TestOnly, world.Map.RequiredOsdLevel);

        world.MarkDown(1);
        ResultAssert.Is(ErrorCode.UpgradeRequired, world.Reboot(1, incarnation: 3), "osd.1");
    }
}
