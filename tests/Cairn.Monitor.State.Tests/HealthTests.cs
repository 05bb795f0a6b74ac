using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class HealthTests
{
    private readonly ClusterStats _stats = new();

    [Fact]
    public void A_whole_cluster_is_healthy()
    {
        World world = Healthy();
        HealthReport report = Judge(world);
        Assert.Equal((HealthSeverity.HealthOk, 0), (report.Status, report.Checks.Count));
    }

    [Fact]
    public void A_PG_whose_mapping_has_changed_is_not_believed_to_be_clean_any_more()
    {
        World world = Healthy();
        world.MarkDown(0);
        string[] codes = Codes(Judge(world));
        Assert.Contains("OSD_DOWN", codes);
        Assert.Contains("PG_AVAILABILITY", codes);
    }

    [Fact]
    public void A_host_whose_clock_differs_is_named_with_the_command_that_helps()
    {
        World world = Healthy();
        _stats.Report(world.Map, new OsdStat { Osd = 1, UpFrom = world.Osd(1).UpFrom.Value, ClockAheadMs = -30_000 }, [], world.NowMs);
        HealthCheck check = Assert.Single(
            Judge(world, clocks: new() { ["b"] = 49, ["c"] = 5_200 }).Checks, c => c.Code == "MON_CLOCK_SKEW");
        Assert.Equal("clock skew detected on mon.c, host host1", check.Summary);
        Assert.Contains("host host1 (osd.1): its clock is 30 s behind that of the leading monitor", check.Detail);
        Assert.Contains(check.Detail, d => d.Contains("timedatectl", StringComparison.Ordinal));
    }

    [Fact]
    public void A_silent_primary_makes_its_PGs_stale()
    {
        World world = Healthy();
        world.NowMs += 61_000;
        Assert.Contains(
            Judge(world).Checks, c => c.Code == "PG_AVAILABILITY" && c.Summary.Contains("8 pgs stale", StringComparison.Ordinal));
    }

    [Fact]
    public void A_new_leader_does_not_cry_about_PGs_it_has_not_heard_of_yet()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        Assert.DoesNotContain("PG_AVAILABILITY", Codes(Judge(world, leaderForMs: 0)));
        Assert.Contains(Judge(world).Checks, c => c.Summary == "Reduced data availability: 8 pgs inactive, 8 pgs unknown");
    }

    [Fact]
    public void A_mute_ends_when_its_check_grows_or_goes_unless_it_is_sticky()
    {
        World world = World.WithOsds(3);
        world.Command(new Command { HealthMute = new Maps.Commands.HealthMute { Code = "OSD_DOWN" } });
        world.Command(new Command { HealthMute = new Maps.Commands.HealthMute { Code = "OSDMAP_FLAGS", Sticky = true } });
        MuteJudge judge = new();
        Assert.Empty(judge.Judge(world.State, Down(2)));
        Assert.Empty(judge.Judge(world.State, Down(1)));
        Assert.Equal(["OSD_DOWN"], judge.Judge(world.State, Down(2)));
        Assert.Equal(["OSD_DOWN"], judge.Judge(world.State, new HealthReport()));

        static HealthReport Down(ulong osds) => new() { Checks = { new HealthCheck { Code = "OSD_DOWN", Count = osds } } };
    }

    [Fact]
    public void A_check_has_the_time_it_began_at_until_it_ends_also_under_the_next_leader()
    {
        HealthHistory leader = new(), follower = new();
        Assert.Equal("OSD_DOWN", Assert.Single(leader.Note(Report(leader, 1000, "OSD_DOWN"))).Now!.Code);
        follower.Note(Report(leader, 2000, "OSD_DOWN"));
        HealthReport next = Report(follower, 3000, "OSD_DOWN", "MON_DOWN");
        Assert.Equal([1000, 3000], next.Checks.Select(c => c.SinceUnixMs));

        // What the new leader has not heard of yet has not ended.
        Assert.Empty(follower.Note(Report(follower, 4000, isHearsay: true)));
        HealthChange ended = Assert.Single(follower.Note(Report(follower, 5000)));
        Assert.Equal((1000, null), (ended.Before!.SinceUnixMs, ended.Now));
        Assert.Equal(6000, Report(follower, 6000, "OSD_DOWN").Checks[0].SinceUnixMs);

        // Health is looked at more often than it is noted.
        follower.Note(Report(follower, 7000, "OSD_DOWN"));
        Report(follower, 8000);
        Report(follower, 9000, "OSD_DOWN");
        HealthChange[] changes = [.. follower.Note(Report(follower, 10_000, "OSD_DOWN"))];
        Assert.Equal([(6000, null), (null, 9000L)], changes.Select(static c => (c.Before?.SinceUnixMs, c.Now?.SinceUnixMs)));

        static HealthReport Report(HealthHistory history, long nowMs, string? code = null, string? other = null, bool isHearsay = false)
        {
            string[] codes = [.. new[] { code, other }.OfType<string>()];
            HealthReport report = new() { IsHearsay = isHearsay, Checks = { codes.Select(static c => new HealthCheck { Code = c }) } };
            history.Stamp(report, nowMs, ClusterLog.Empty);
            return report;
        }
    }

    [Theory]
    [InlineData("active+undersized+degraded", "PG_DEGRADED", HealthSeverity.HealthWarn)]
    [InlineData("active+clean+inconsistent", "PG_DAMAGED", HealthSeverity.HealthErr)]
    [InlineData("down", "PG_AVAILABILITY", HealthSeverity.HealthWarn)]
    [InlineData("active+remapped+backfill_toofull", "PG_BACKFILL_FULL", HealthSeverity.HealthWarn)]
    public void A_PGs_state_shows_as_its_check(string state, string code, HealthSeverity severity)
    {
        World world = Healthy();
        Report(world, state, sequence: 2);
        HealthCheck check = Assert.Single(Judge(world).Checks, c => c.Code == code);
        Assert.Equal(severity, check.Severity);
    }

    [Theory]
    [InlineData(86, "OSD_NEARFULL")]
    [InlineData(91, "OSD_BACKFILLFULL")]
    [InlineData(96, "OSD_FULL")]
    public void A_fuller_OSD_gets_the_graver_check(ulong percent, string code)
    {
        World world = Healthy();
        _stats.Report(world.Map, Stat(world, 0, used: percent), [], world.NowMs);
        Assert.Equal(code == "OSD_BACKFILLFULL" ? [code, "POOL_BACKFILLFULL"] : [code], Codes(Judge(world)));
    }

    [Fact]
    public void An_OSD_that_refuses_writes_is_full_whatever_its_share()
    {
        World world = Healthy();
        OsdStat stat = Stat(world, 0, used: 81);
        stat.Full = true;
        _stats.Report(world.Map, stat, [], world.NowMs);
        Assert.Equal(["OSD_FULL"], Codes(Judge(world)));
    }

    [Theory]
    [InlineData(20, false)] // Less than eight times as long.
    [InlineData(60, true)]
    public void A_disk_is_compared_with_those_of_its_class(ulong ms, bool isSlow)
    {
        World world = World.WithOsds(6);
        world.Command(new Command { CrushSetDeviceClass = new CrushSetDeviceClass { DeviceClass = "ssd", Osds = { 0, 1, 2 } } });
        world.Command(new Command { CrushSetDeviceClass = new CrushSetDeviceClass { DeviceClass = "hdd", Osds = { 3, 4, 5 } } });
        ulong[] latencies = [1, 2, 1, 50, ms, 5]; // That of osd.3, too, is slow: it must not speak for the class.
        for (int i = 0; i < latencies.Length; i++)
        {
            OsdStat stat = Stat(world, i, used: 10);
            stat.LastingCommitLatencyUs = 1000 * latencies[i];
            _stats.Report(world.Map, stat, [], world.NowMs);
        }

        HealthCheck? check = Judge(world).Checks.FirstOrDefault(c => c.Code == "OSD_SLOW_DISK");
        const string Told = "osd.4 (root=default,host=host4): a write takes 60 ms, 5 ms with the others of class hdd";
        Assert.Equal(isSlow, check?.Detail.Any(d => d.StartsWith(Told, StringComparison.Ordinal)) == true);
    }

    [Theory]
    [InlineData(70, 400, "MON_DISK_CRIT")] // MiB; it ends at 64.
    [InlineData(900, 2000, null)] // Much of a small disk.
    [InlineData(900, 100_000, "MON_DISK_LOW")]
    [InlineData(5000, 100_000, null)]
    public void A_monitors_disk_is_told_of_well_before_the_monitor_ends(ulong availableMiB, ulong totalMiB, string? code)
    {
        MonitorStat stat = new()
        {
            DataAvailableBytes = availableMiB << 20,
            DataTotalBytes = totalMiB << 20,
            DataAvailableMinBytes = 64 << 20,
        };
        World world = Healthy();
        HealthInput input = Input(world) with { MonitorStats = new Dictionary<string, MonitorStat> { ["b"] = stat } };
        Assert.Equal(code is null ? [] : [code], Codes(HealthJudge.Judge(input)));
    }

    [Theory]
    [InlineData(31, HealthSeverity.HealthOk)]
    [InlineData(29, HealthSeverity.HealthWarn)]
    [InlineData(6, HealthSeverity.HealthErr)]
    [InlineData(-1, HealthSeverity.HealthErr)]
    public void A_certificate_that_ends_is_told_of_by_name(int days, HealthSeverity severity)
    {
        World world = Healthy();
        long now = 1_000 * 86_400_000L, ends = now + days * 86_400_000L + 1000;
        OsdStat osd = Stat(world, 2, used: 10);
        osd.CertificateEndsUnixMs = ends;
        _stats.Report(world.Map, osd, [], world.NowMs);
        HealthReport report = HealthJudge.Judge(Input(world) with
        {
            NowUnixMs = now,
            MonitorStats = new Dictionary<string, MonitorStat> { ["b"] = new() { CaEndsUnixMs = ends } },
            Caller = ("client.x", ends),
        });
        Assert.Equal(severity, report.Status);
        string[] told = severity == HealthSeverity.HealthOk
            ? []
            : ["CA_CERTIFICATE_ENDS mon.b", "CLIENT_CERTIFICATE_ENDS client.x", "DAEMON_CERTIFICATE_ENDS osd.2"];
        Assert.Equal(told, report.Checks.Select(c => $"{c.Code} {c.Detail[0].Split(':')[0]}"));
    }

    [Theory]
    [InlineData("next", "", "1 of 3")]
    [InlineData("", "former", "2 of 3")]
    [InlineData("", "", null)]
    public void A_change_of_the_CA_is_shown_until_its_last_step(string next, string former, string? steps)
    {
        HealthInput input = Input(Healthy());
        Maps.Wire.AuthorityList authorities = new()
        {
            Next = Google.Protobuf.ByteString.CopyFromUtf8(next), Former = Google.Protobuf.ByteString.CopyFromUtf8(former),
        };
        OsdMap map = input.Map with { Keys = input.Map.Keys with { Authorities = authorities } };
        HealthReport report = HealthJudge.Judge(input with { Map = map });
        Assert.Equal(steps is null ? [] : ["CA_CHANGE_UNFINISHED"], report.Checks.Select(static c => c.Code));
        Assert.All(report.Checks, check => Assert.Contains(steps!, check.Summary, StringComparison.Ordinal));
    }

    [Fact]
    public void A_daemon_that_gave_up_says_why_until_it_is_back()
    {
        World world = Healthy();
        LastWord word = new("the disk is gone", world.Map.Epoch, 0);
        HealthInput Said() => Input(world, quorum: ["a", "b"]) with
        {
            LastWords = new Dictionary<string, LastWord> { ["osd.1"] = word, ["mon.c"] = word, ["mon.a"] = word },
        };
        Assert.Equal("1 failed daemon(s): mon.c", Failed(Said())?.Summary);
        world.MarkDown(1);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 1 } } }); // No longer in OSD_DOWN; its disk is there to be seen to.
        Assert.Equal("2 failed daemon(s): mon.c, osd.1", Failed(Said())?.Summary);
        Assert.Contains(
            "the disk is gone. When that is mended, on its host: systemctl reset-failed cairn-osd@1;",
            Failed(Said())!.Detail[1],
            StringComparison.Ordinal);
        world.BootAgain(1);
        Assert.Equal("1 failed daemon(s): mon.c", Failed(Said())?.Summary);
        world.MarkDown(1); // This time it said nothing.
        Assert.Equal("1 failed daemon(s): mon.c", Failed(Said())?.Summary);

        static HealthCheck? Failed(HealthInput input) => HealthJudge.Judge(input).Checks.FirstOrDefault(c => c.Code == "FAILED_DAEMON");
    }

    [Fact]
    public void Bad_copies_are_told_of_by_the_OSD_that_has_them()
    {
        World world = Healthy();
        Report(world, "active+clean+inconsistent", sequence: 2, badOsd: 1);
        HealthCheck check = Judge(world).Checks.Single(c => c.Code == "OSD_SCRUB_ERRORS");
        Assert.Equal("16 scrub errors, all on osd.1", check.Summary);
        Assert.StartsWith(
            "osd.1 (root=default,host=host1) has 16 bad copies in 8 PGs", Assert.Single(check.Detail), StringComparison.Ordinal);
    }

    [Fact]
    public void A_muted_check_no_longer_makes_the_status_bad()
    {
        World world = Healthy();
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        Assert.Equal(HealthSeverity.HealthWarn, Judge(world).Status);
        world.Command(new Command { HealthMute = new Maps.Commands.HealthMute { Code = "OSDMAP_FLAGS" } });
        HealthReport report = Judge(world);
        Assert.Equal((HealthSeverity.HealthOk, true), (report.Status, report.Checks[0].Muted));
    }

    [Fact]
    public void A_monitor_out_of_quorum_is_a_warning()
    {
        Assert.Equal("1/3 mons down, quorum a,b", Assert.Single(Judge(Healthy(), quorum: ["a", "b"]).Checks).Summary);
    }

    [Fact]
    public void A_down_OSD_that_is_out_is_no_news()
    {
        World world = Healthy();
        world.MarkDown(0);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 0 } } });
        Assert.DoesNotContain("OSD_DOWN", Codes(Judge(world)));
    }

    [Fact]
    public void An_older_report_does_not_replace_a_newer_one()
    {
        World world = Healthy();
        Report(world, "active+clean+inconsistent", sequence: 5);
        Report(world, "active+clean", sequence: 4);
        Assert.Contains("PG_DAMAGED", Codes(Judge(world)));
    }

    [Fact]
    public void Rates_come_from_what_counters_grew_by_over_the_last_seconds()
    {
        World world = Healthy();
        for (uint i = 1; i <= 6; i++)
        {
            world.NowMs += 1000;
            Report(world, "active+clean", sequence: i + 1, writes: 100 * i);
        }

        // 8 PGs, 100 writes each and second; the second that has just begun does not count yet.
        Assert.Equal(8 * 100 * 5 / 6.0, _stats.Rates.WriteOps.PerSecond(world.NowMs), 3);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(1000, true)]
    public void Only_its_primary_speaks_for_a_PG_and_of_no_epoch_that_is_not_there(uint epochsAhead, bool isPrimary)
    {
        World world = Healthy();
        var pg = new PgId(world.Map.Pools.Values.First().Id, 0);
        PgMapping mapping = world.Map.MapPg(pg);
        int reporter = isPrimary ? mapping.ActingPrimary.Value : mapping.Acting[1].Value;
        PgStat stat = new()
        {
            Pool = pg.Pool,
            State = "down",
            ReportedEpoch = world.Map.Epoch.Value + epochsAhead,
            ReportedSequence = 99,
            ActingPrimary = reporter,
            UpPrimary = reporter,
            Up = { mapping.Up.Select(static o => o.Value) },
            Acting = { mapping.Acting.Select(static o => o.Value) },
        };
        _stats.Report(world.Map, Stat(world, reporter, used: 10), [stat], world.NowMs);
        PgView view = _stats.Pgs(ClusterMapping.Of(world.Map, before: null), world.NowMs, staleAfterMs: 60_000).First();
        Assert.Equal(isPrimary && epochsAhead == 0 ? "down" : "active+clean", view.State);
    }

    [Fact]
    public void A_former_primary_does_not_keep_the_next_one_out_by_newer_epochs()
    {
        World world = Healthy();
        var pg = new PgId(world.Map.Pools.Values.First().Id, 0);
        int former = world.Map.MapPg(pg).ActingPrimary.Value;
        Judge(world);
        world.MarkDown(former);
        (int next, uint since) = (world.Map.MapPg(pg).ActingPrimary.Value, world.Map.Epoch.Value);
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });

        Tell(former, since + 1);
        Tell(next, since);
        Tell(former, since + 1);
        Assert.Equal(next, Input(world).Pgs[0].Stat!.ActingPrimary);

        void Tell(int osd, uint epoch)
        {
            PgStat stat = new() { Pool = pg.Pool, State = "active", ReportedEpoch = epoch, ReportedSequence = 9, ActingPrimary = osd };
            _stats.Report(world.Map, Stat(world, osd, used: 10), [stat], world.NowMs);
        }
    }

    [Fact]
    public void A_host_is_down_when_the_last_of_its_OSDs_is()
    {
        World world = World.WithOsds(6, perHost: 2);
        world.MarkDown(2);
        Assert.DoesNotContain("OSD_HOST_DOWN", Codes(Judge(world)));
        world.MarkDown(3);
        HealthCheck check = Assert.Single(Judge(world).Checks, static c => c.Code == "OSD_HOST_DOWN");
        Assert.StartsWith("host host1 (2 OSDs)", Assert.Single(check.Detail), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(84, "")]
    [InlineData(90, "POOL_NEAR_FULL")]
    [InlineData(100, "POOL_FULL")]
    public void A_quota_warns_before_it_is_reached(ulong objects, string code)
    {
        World world = Healthy();
        world.Command(new Command { PoolSet = new PoolSet { Pool = "p", Variable = "quota_max_objects", Value = "100" } });
        Input(world).Pgs[0].Stat!.Objects = objects;
        Assert.Equal(code, string.Join(',', Codes(Judge(world))));
    }

    [Theory]
    [InlineData(8, "")]
    [InlineData(7, "TOO_MANY_PGS")]
    public void More_PGs_than_an_OSD_may_have_are_told(uint limit, string code) =>
        Assert.Equal(code, string.Join(',', Codes(HealthJudge.Judge(Input(Healthy()) with { PgsPerOsdMax = limit }))));

    private World Healthy()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        Report(world, "active+clean", sequence: 1);
        return world;
    }

    private void Report(World world, string state, ulong sequence, ulong writes = 0, int? badOsd = null)
    {
        Pool pool = world.Map.Pools.Values.First();
        for (uint seed = 0; seed < pool.PgNum; seed++)
        {
            PgMapping mapping = world.Map.MapPg(new PgId(pool.Id, seed));
            PgStat stat = new()
            {
                Pool = pool.Id,
                Seed = seed,
                State = state,
                ReportedEpoch = world.Map.Epoch.Value,
                ReportedSequence = sequence,
                ActingPrimary = mapping.ActingPrimary.Value,
                UpPrimary = mapping.UpPrimary.Value,
                WriteOps = writes,
            };
            if (badOsd is { } bad)
            {
                stat.ScrubErrors = 2;
                stat.BadCopies.Add(new BadCopies { Osd = bad, Errors = 2 });
            }

            stat.Up.AddRange(mapping.Up.Select(o => o.Value));
            stat.Acting.AddRange(mapping.Acting.Select(o => o.Value));
            _stats.Report(world.Map, Stat(world, mapping.ActingPrimary.Value, used: 10), [stat], world.NowMs);
        }
    }

    private static OsdStat Stat(World world, int osd, ulong used) => new()
    {
        Osd = osd,
        UpFrom = world.Osd(osd).UpFrom.Value,
        CapacityBytes = 100,
        UsedBytes = used,
        AvailableBytes = 100 - used,
    };

    [Theory]
    [InlineData(8, 0, "")]
    [InlineData(9, 0, "PG_NOT_SCRUBBED")]
    [InlineData(18, 0, "PG_NOT_DEEP_SCRUBBED PG_NOT_SCRUBBED")]
    [InlineData(18, 28, "PG_NOT_SCRUBBED")]
    public void Scrubs_are_late_a_week_after_they_were_due_by_the_intervals_of_their_primary(int daysAgo, int deepDays, string codes)
    {
        const long DayMs = 86_400_000;
        World world = Healthy();
        HealthInput input = Input(world) with { NowUnixMs = (1 + daysAgo) * DayMs };
        foreach (PgView view in input.Pgs)
        {
            view.Stat!.LastScrubUnixMs = view.Stat.LastDeepScrubUnixMs = DayMs;
            _stats.OsdStatOf(view.Mapping.ActingPrimary)!.DeepScrubIntervalMs = (ulong)(deepDays * DayMs);
        }

        Assert.Equal(codes, string.Join(' ', Codes(HealthJudge.Judge(input))));
    }

    [Fact]
    public void A_slow_network_is_named_with_the_OSDs_at_its_ends()
    {
        World world = Healthy();
        _stats.OsdStatOf(new OsdId(0))!.SlowPeers.Add(new SlowPeer { Osd = 1, OnClusterNetwork = true, AnswerMs = 400 });
        HealthCheck check = Assert.Single(Judge(world).Checks);
        Assert.Equal("OSD_SLOW_PING_TIME_BACK", check.Code);
        Assert.Matches("from osd.0 .* to osd.1 .* 400 ms", Assert.Single(check.Detail));
    }

    private HealthReport Judge(World world, long leaderForMs = 60_000, string[]? quorum = null, Dictionary<string, long>? clocks = null) =>
        HealthJudge.Judge(Input(world, leaderForMs, quorum) with { MonitorsAheadMs = clocks ?? [] });

    private HealthInput Input(World world, long leaderForMs = 60_000, string[]? quorum = null) => new(
        world.State,
        world.Map,
        [.. _stats.Pgs(ClusterMapping.Of(world.Map, before: null), world.NowMs, staleAfterMs: 60_000)],
        _stats,
        ["a", "b", "c"],
        quorum ?? ["a", "b", "c"],
        PoolSizeDefault: 3,
        leaderForMs);

    private static string[] Codes(HealthReport report) => [.. report.Checks.Select(c => c.Code)];
}
