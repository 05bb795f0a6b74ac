using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;
using static Cairn.Pg.Tests.Log.LogMergerTests;

namespace Cairn.Pg.Tests.Peering;

public sealed class ActingChoiceTests
{
    [Fact]
    public void The_later_activation_wins_over_the_newer_update()
    {
        Assert.Equal(
            Osd(1),
            ActingChoice.FindBestInfo([(Osd(0), CreateInfo(5, V(5, 9))), (Osd(1), CreateInfo(7, V(5, 8)))], Osd(0))
        );
    }

    [Fact]
    public void Within_one_activation_the_newer_update_wins()
    {
        Assert.Equal(
            Osd(1),
            ActingChoice.FindBestInfo([(Osd(0), CreateInfo(5, V(5, 8))), (Osd(1), CreateInfo(5, V(5, 9)))], Osd(0))
        );
    }

    /// <summary>For a write to a missing object, a replica has only the log entry.</summary>
    [Fact]
    public void Within_one_activation_a_replica_without_missing_objects_wins_over_the_newer_update()
    {
        PgInfo complete = CreateInfo(5, V(5, 8)) with { LastComplete = V(5, 8) };
        PgInfo withMissing = CreateInfo(5, V(5, 9)) with { LastComplete = V(5, 3) };
        Assert.Equal(Osd(1), ActingChoice.FindBestInfo([(Osd(0), withMissing), (Osd(1), complete)], Osd(0)));
    }

    [Fact]
    public void An_incomplete_replica_is_never_authoritative()
    {
        PgInfo incomplete = CreateInfo(5, V(5, 9)) with { LastBackfill = BackfillCursor.Start };
        Assert.Null(ActingChoice.FindBestInfo([(Osd(0), incomplete)], Osd(0)));
        Assert.Equal(
            Osd(1),
            ActingChoice.FindBestInfo([(Osd(0), incomplete), (Osd(1), CreateInfo(5, V(5, 9)))], Osd(0))
        );
    }

    [Fact]
    public void Replicas_behind_the_last_activation_are_not_enough()
    {
        PgInfo behind = CreateInfo(5, V(5, 8)) with { History = new PgHistory { LastEpochStarted = new Epoch(9) } };
        Assert.Null(ActingChoice.FindBestInfo([(Osd(0), behind)], Osd(0)));
    }

    [Fact]
    public void An_up_member_that_the_log_does_not_cover_is_backfilled_and_another_OSD_acts()
    {
        var interval = new Interval(new Epoch(9), [Osd(3), Osd(1)], Osd(3), [Osd(3), Osd(1)], Osd(3));
        PgInfo best = CreateInfo(5, V(5, 90)) with { LogTail = V(5, 50) };
        ActingChoice choice = ActingChoice.Calculate(
            Osd(1),
            [(Osd(3), CreateInfo(0, V(0, 0))), (Osd(1), best), (Osd(2), best)],
            interval,
            size: 2
        );
        Assert.Equal([Osd(1), Osd(2)], choice.Acting);
        Assert.Equal([Osd(3)], choice.Backfill);
        Assert.Equal([Osd(1), Osd(2)], choice.GetPgTemp(interval));
        Assert.False(choice.MatchesActingSet(interval));
    }

    [Fact]
    public void An_up_set_that_can_serve_needs_no_pg_temp()
    {
        var interval = new Interval(new Epoch(9), [Osd(0), Osd(1)], Osd(0), [Osd(1), Osd(0)], Osd(1));
        ActingChoice choice = ActingChoice.Calculate(
            Osd(1),
            [(Osd(0), CreateInfo(5, V(5, 9))), (Osd(1), CreateInfo(5, V(5, 9)))],
            interval,
            size: 2
        );
        Assert.Equal([], choice.GetPgTemp(interval));
    }

    [Fact]
    public void The_acting_set_does_not_exceed_the_pool_size_when_a_stray_is_primary()
    {
        // osd.3, which is new and empty, has replaced osd.0. The log is untrimmed, so even an empty replica could catch
        // up from it.
        var interval = new Interval(new Epoch(9), [Osd(3), Osd(1), Osd(2)], Osd(3), [Osd(3), Osd(1), Osd(2)], Osd(3));
        PgInfo full = CreateInfo(5, V(5, 9));
        ActingChoice choice = ActingChoice.Calculate(
            Osd(0),
            [(Osd(3), CreateInfo(0, V(0, 0))), (Osd(0), full), (Osd(1), full), (Osd(2), full)],
            interval,
            size: 3
        );
        Assert.Equal([Osd(0), Osd(1), Osd(2)], choice.Acting);
        Assert.Equal([Osd(3)], choice.Backfill);
    }

    [Fact]
    public void A_slow_primary_is_replaced_by_a_replica_that_is_not_far_behind()
    {
        OsdState fast = new() { Uuid = Guid.Empty };
        OsdMap map = new()
        {
            Fsid = Guid.Empty,
            Crush = new Crush.CrushMap(),
            Epoch = new Epoch(9),
            Osds = [fast with { SlowDisk = SlowDiskState.Avoided }, fast, fast],
        };
        PgInfo current = CreateInfo(5, V(5, 90)) with { LastComplete = V(5, 90) };
        ActingChoice choice = new(Osd(0), [Osd(0), Osd(1), Osd(2)], [], Started: default);

        choice = choice.AvoidSlowPrimary(
            map,
            [(Osd(0), current), (Osd(1), CreateInfo(3, V(3, 1))), (Osd(2), current)],
            maxBehind: 10
        );

        Assert.Equal([Osd(2), Osd(0), Osd(1)], choice.Acting);
    }

    private static OsdId Osd(int id) => new(id);

    private static PgInfo CreateInfo(uint started, Eversion lastUpdate) =>
        new()
        {
            Pg = new PgId(1, 0),
            LastEpochStarted = new Epoch(started),
            LastUpdate = lastUpdate,
        };
}
