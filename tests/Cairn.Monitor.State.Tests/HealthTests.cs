using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class HealthTests
{
    private readonly ClusterStats _stats = new();

    [Fact]
    public void A_cluster_without_problems_is_healthy()
    {
        World world = CreateHealthyCluster();
        HealthReport report = Evaluate(world);
        Assert.Equal((HealthSeverity.HealthOk, 0), (report.Status, report.Checks.Count));
    }

    [Fact]
    public void A_PG_whose_mapping_has_changed_is_no_longer_shown_as_clean()
    {
        World world = CreateHealthyCluster();
        world.MarkDown(0);
        string[] codes = Codes(Evaluate(world));
        Assert.Contains("OSD_DOWN", codes);
        Assert.Contains("PG_AVAILABILITY", codes);
    }

    [Fact]
    public void A_check_names_the_subject_of_each_detail_line()
    {
        World world = CreateHealthyCluster();
        world.MarkDown(0);
        world.MarkDown(2);

        HealthCheck check = Assert.Single(Evaluate(world).Checks, static check => check.Code == "OSD_DOWN");
        Assert.Equal(["osd.0", "osd.2"], check.Subjects.Select(static subject => subject.Name));
        Assert.All(check.Subjects, static subject => Assert.Equal(HealthSubjectKind.Osd, subject.Kind));
    }

    [Theory]
    [InlineData(61_000, null, "It will be marked out within 2 minute(s)")]
    [InlineData(0, null, "It is about to be marked out")]
    [InlineData(61_000, "noout is set", "It will not be marked out automatically, because noout is set")]
    public void A_down_OSD_is_reported_with_what_the_cluster_will_do(long remainingMs, string? blocker, string expected)
    {
        World world = CreateHealthyCluster();
        world.MarkDown(0);
        HealthInput input = Input(world) with { MarkOutForecasts = [new(new OsdId(0), remainingMs, blocker)] };

        HealthCheck check = Assert.Single(HealthEvaluator.Evaluate(input).Checks, static c => c.Code == "OSD_DOWN");

        Assert.EndsWith(expected, Assert.Single(check.Detail), StringComparison.Ordinal);
    }

    [Fact]
    public void A_held_OSD_is_reported_with_the_links_to_repair_once_it_has_tried_to_boot()
    {
        World world = CreateHealthyCluster();
        var markDown = new Wire.OsdMarkDown
        {
            Osd = 0,
            UpFrom = world.Osd(0).UpFrom.Value,
            Witnesses = { 1, 2 },
        };
        world.Apply(new Wire.Change { OsdMarkDown = markDown });
        Assert.DoesNotContain("kept down", GetDetail(), StringComparison.Ordinal);

        world.Reboot(0, incarnation: 1);
        Assert.Contains("kept down until it and osd.1 on host1, osd.2 on host2", GetDetail(), StringComparison.Ordinal);
        Assert.Equal(HostAction.RepairLinks, GetCheck().Remedies[0].Steps[0].Task.Action);

        world.Command(new Command { OsdOut = new OsdOut { Osds = { 0 } } });
        Assert.Contains("kept down", GetDetail(), StringComparison.Ordinal);

        HealthCheck GetCheck() => Evaluate(world).Checks.Single(static check => check.Code == "OSD_DOWN");

        string GetDetail() => GetCheck().Detail[0];
    }

    [Fact]
    public void An_OSD_that_was_created_is_reported_until_its_first_start()
    {
        World world = CreateHealthyCluster();
        int osd = world.Map.Osds.Length;
        world.Command(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(osd)) } });

        HealthCheck check = Assert.Single(Evaluate(world).Checks);
        Assert.Equal("OSD_NEVER_STARTED", check.Code);
        ErrorAssert.Mentions(Assert.Single(check.Detail), $"osd.{osd}");
        ErrorAssert.Mentions(RemedyTests.Render(check), "--activate", $"cairn osd rm osd.{osd}");

        world.Apply(new Wire.Change { OsdBooted = World.CreateBoot(osd, host: "host9") });
        Assert.DoesNotContain("OSD_NEVER_STARTED", Codes(Evaluate(world)));
    }

    [Fact]
    public void Clock_skew_is_reported_with_the_host_name_and_a_suggested_command()
    {
        World world = CreateHealthyCluster();
        _stats.Record(
            world.Map,
            new OsdStat
            {
                Osd = 1,
                UpFrom = world.Osd(1).UpFrom.Value,
                ClockAheadMs = -30_000,
            },
            [],
            world.NowMs
        );
        HealthCheck check = Assert.Single(Evaluate(world, clocks: new() { ["b"] = 49, ["c"] = 5_200 }).Checks, c =>
            c.Code == "MON_CLOCK_SKEW"
        );
        Assert.Equal("clock skew detected on mon.c, host host1", check.Summary);
        Assert.Contains("host host1 (osd.1): clock is 30 s behind the leader's", check.Detail);
        Assert.Contains("timedatectl", RemedyTests.Render(check), StringComparison.Ordinal);
    }

    [Fact]
    public void A_silent_primary_makes_its_PGs_stale()
    {
        World world = CreateHealthyCluster();
        world.NowMs += 61_000;
        Assert.Contains(Evaluate(world).Checks, c =>
            c.Code == "PG_AVAILABILITY" && c.Summary.Contains("8 pgs stale", StringComparison.Ordinal)
        );
    }

    [Fact]
    public void A_new_leader_does_not_warn_about_PGs_that_have_not_reported_yet()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        Assert.DoesNotContain("PG_AVAILABILITY", Codes(Evaluate(world, leaderForMs: 0)));
        Assert.Contains(Evaluate(world).Checks, c =>
            c.Summary == "Reduced data availability: 8 pgs inactive, 8 pgs unknown"
        );
    }

    [Fact]
    public void A_mute_ends_when_its_check_worsens_or_clears_unless_it_is_sticky()
    {
        World world = World.WithOsds(3);
        world.Command(new Command { HealthMute = new Maps.Commands.HealthMute { Code = "OSD_DOWN" } });
        world.Command(
            new Command
            {
                HealthMute = new Maps.Commands.HealthMute { Code = "OSDMAP_FLAGS", Sticky = true },
            }
        );
        HealthMuteTracker tracker = new();
        Assert.Empty(tracker.FindMutesToClear(world.State, CreateOsdDownReport(2)));
        Assert.Empty(tracker.FindMutesToClear(world.State, CreateOsdDownReport(1)));
        Assert.Equal(["OSD_DOWN"], tracker.FindMutesToClear(world.State, CreateOsdDownReport(2)));
        Assert.Equal(["OSD_DOWN"], tracker.FindMutesToClear(world.State, new HealthReport()));

        static HealthReport CreateOsdDownReport(ulong osds) =>
            new()
            {
                Checks =
                {
                    new HealthCheck { Code = "OSD_DOWN", Count = osds },
                },
            };
    }

    [Fact]
    public void A_check_keeps_its_start_time_across_a_leader_change_until_it_clears()
    {
        HealthHistory leader = new(),
            follower = new();
        Assert.Equal("OSD_DOWN", Assert.Single(leader.Record(Report(leader, 1000, "OSD_DOWN"))).After!.Code);
        follower.Record(Report(leader, 2000, "OSD_DOWN"));
        HealthReport next = Report(follower, 3000, "OSD_DOWN", "MON_DOWN");
        Assert.Equal([1000, 3000], next.Checks.Select(c => c.SinceUnixMs));

        // A check that the new leader cannot see yet has not cleared.
        Assert.Empty(follower.Record(Report(follower, 4000, isProvisional: true)));
        HealthChange cleared = Assert.Single(follower.Record(Report(follower, 5000)));
        Assert.Equal((1000, null), (cleared.Before!.SinceUnixMs, cleared.After));
        Assert.Equal(6000, Report(follower, 6000, "OSD_DOWN").Checks[0].SinceUnixMs);

        // Health is evaluated more often than it is recorded.
        follower.Record(Report(follower, 7000, "OSD_DOWN"));
        Report(follower, 8000);
        Report(follower, 9000, "OSD_DOWN");
        HealthChange[] changes = [.. follower.Record(Report(follower, 10_000, "OSD_DOWN"))];
        Assert.Equal(
            [(6000, null), (null, 9000L)],
            changes.Select(static c => (c.Before?.SinceUnixMs, c.After?.SinceUnixMs))
        );

        static HealthReport Report(
            HealthHistory history,
            long nowMs,
            string? code = null,
            string? other = null,
            bool isProvisional = false
        )
        {
            string[] codes = [.. new[] { code, other }.OfType<string>()];
            HealthReport report = new()
            {
                IsProvisional = isProvisional,
                Checks = { codes.Select(static c => new HealthCheck { Code = c }) },
            };
            history.SetStartTimes(report, nowMs, ClusterLog.Empty);
            return report;
        }
    }

    [Theory]
    [InlineData("active+undersized+degraded", "PG_DEGRADED", HealthSeverity.HealthWarn)]
    [InlineData("active+clean+inconsistent", "PG_DAMAGED", HealthSeverity.HealthErr)]
    [InlineData("down", "PG_AVAILABILITY", HealthSeverity.HealthWarn)]
    [InlineData("active+remapped+backfill_toofull", "PG_BACKFILL_FULL", HealthSeverity.HealthWarn)]
    public void A_PG_state_raises_the_corresponding_check(string state, string code, HealthSeverity severity)
    {
        World world = CreateHealthyCluster();
        Report(world, state, sequence: 2);
        HealthCheck check = Assert.Single(Evaluate(world).Checks, c => c.Code == code);
        Assert.Equal(severity, check.Severity);
    }

    [Theory]
    [InlineData(86, "OSD_NEARFULL")]
    [InlineData(91, "OSD_BACKFILLFULL")]
    [InlineData(96, "OSD_FULL")]
    public void A_fuller_OSD_raises_a_more_severe_check(ulong percent, string code)
    {
        World world = CreateHealthyCluster();
        _stats.Record(world.Map, Stat(world, 0, used: percent), [], world.NowMs);
        Assert.Equal(code == "OSD_BACKFILLFULL" ? [code, "POOL_BACKFILLFULL"] : [code], Codes(Evaluate(world)));
    }

    [Fact]
    public void An_OSD_whose_cleaning_slows_writes_down_is_reported_until_it_becomes_cheap()
    {
        World world = CreateHealthyCluster();
        OsdStat costly = Stat(world, 0, used: 82);
        costly.CleaningCostPercent = 340;
        _stats.Record(world.Map, costly, [], world.NowMs);
        Assert.Equal(["OSD_WRITES_THROTTLED"], Codes(Evaluate(world)));

        OsdStat cheap = Stat(world, 0, used: 82);
        cheap.CleaningCostPercent = 120;
        _stats.Record(world.Map, cheap, [], world.NowMs);
        Assert.Empty(Codes(Evaluate(world)));
    }

    [Fact]
    public void An_OSD_that_rejects_writes_is_full_regardless_of_its_utilization()
    {
        World world = CreateHealthyCluster();
        OsdStat stat = Stat(world, 0, used: 81);
        stat.Full = true;
        _stats.Record(world.Map, stat, [], world.NowMs);
        Assert.Equal(["OSD_FULL"], Codes(Evaluate(world)));
    }

    [Fact]
    public void An_OSD_whose_file_system_leaves_it_no_capacity_is_full()
    {
        World world = CreateHealthyCluster();
        OsdStat stat = Stat(world, 0, used: 0);
        stat.CapacityBytes = 0;
        stat.AvailableBytes = 0;
        stat.Full = true;
        _stats.Record(world.Map, stat, [], world.NowMs);
        Assert.Equal(["OSD_FULL"], Codes(Evaluate(world)));
    }

    [Theory]
    [InlineData(1, "")]
    [InlineData(30, " (last checked 30 hours ago; see 'journalctl -u cairn-smart' on its host)")]
    public void A_SMART_warning_names_the_disk_however_old_it_is(int ageHours, string remark)
    {
        World world = World.WithOsds(3);
        SmartReport disk = new()
        {
            Device = "/dev/sdb",
            Model = "HD4000",
            Serial = "Z123",
            Warnings = { "8 sector(s) cannot be read" },
            CheckedUnixMs = -ageHours * 3_600_000L,
        };
        OsdStat stat = Stat(world, 1, used: 10);
        stat.FailingDisks.Add(disk);
        _stats.Record(world.Map, stat, [], world.NowMs);

        HealthCheck check = Evaluate(world).Checks.Single(static c => c.Code == "OSD_DISK_FAILING");

        const string Expected =
            "osd.1 (root=default,host=host1): /dev/sdb (HD4000, serial number Z123): 8 sector(s) cannot be read";
        Assert.Equal([Expected + remark], check.Detail);
    }

    [Theory]
    [InlineData(70, 400, "MON_DISK_CRIT")] // In MiB. The monitor stops at 64.
    [InlineData(900, 2000, null)] // A large fraction of a small disk is free.
    [InlineData(900, 100_000, "MON_DISK_LOW")]
    [InlineData(5000, 100_000, null)]
    public void Low_monitor_disk_space_is_reported_well_before_the_monitor_stops(
        ulong availableMiB,
        ulong totalMiB,
        string? code
    )
    {
        MonitorStat stat = new()
        {
            DataAvailableBytes = availableMiB << 20,
            DataTotalBytes = totalMiB << 20,
            DataAvailableMinBytes = 64 << 20,
        };
        World world = CreateHealthyCluster();
        HealthInput input = Input(world) with { MonitorStats = new Dictionary<string, MonitorStat> { ["b"] = stat } };
        Assert.Equal(code is null ? [] : [code], Codes(HealthEvaluator.Evaluate(input)));
    }

    [Theory]
    [InlineData(31, HealthSeverity.HealthOk)]
    [InlineData(29, HealthSeverity.HealthWarn)]
    [InlineData(6, HealthSeverity.HealthErr)]
    [InlineData(-1, HealthSeverity.HealthErr)]
    public void An_expiring_certificate_is_reported_with_the_name_of_its_owner(int days, HealthSeverity severity)
    {
        World world = CreateHealthyCluster();
        long now = 1_000 * 86_400_000L,
            ends = now + days * 86_400_000L + 1000;
        OsdStat osd = Stat(world, 2, used: 10);
        osd.CertificateExpiryUnixMs = ends;
        _stats.Record(world.Map, osd, [], world.NowMs);
        HealthReport report = HealthEvaluator.Evaluate(
            Input(world) with
            {
                NowUnixMs = now,
                MonitorStats = new Dictionary<string, MonitorStat> { ["b"] = new() { CaExpiryUnixMs = ends } },
                Caller = ("client.x", ends),
            }
        );
        Assert.Equal(severity, report.Status);
        string[] expected =
            severity == HealthSeverity.HealthOk
                ? []
                :
                [
                    "CA_CERTIFICATE_EXPIRING mon.b",
                    "CLIENT_CERTIFICATE_EXPIRING client.x",
                    "DAEMON_CERTIFICATE_EXPIRING osd.2",
                ];
        Assert.Equal(expected, report.Checks.Select(c => $"{c.Code} {c.Detail[0].Split(':')[0]}"));
    }

    [Theory]
    [InlineData("bc", "abc", false)]
    [InlineData("bc", "ab", false)]
    [InlineData("bc", "bc", true)]
    [InlineData("abc", "abc", true)]
    public void It_is_reported_if_no_monitor_can_issue_certificates(string lacking, string quorum, bool isReported)
    {
        HealthReport report = HealthEvaluator.Evaluate(
            Input(CreateHealthyCluster()) with
            {
                MonitorsInQuorum = [.. quorum.Select(static name => $"{name}")],
                MonitorStats = lacking.ToDictionary(
                    static name => $"{name}",
                    static _ => new MonitorStat { LacksCaKey = true }
                ),
            }
        );
        Assert.Equal(isReported, Codes(report).Contains("MON_CA_KEY_MISSING"));
    }

    [Theory]
    [InlineData(7ul, true)]
    [InlineData(8ul, false)]
    public void A_monitor_that_runs_with_a_revoked_key_is_reported(ulong keyId, bool isReported)
    {
        World world = CreateHealthyCluster();
        AuthRevokeOne revoke = new()
        {
            Entity = "mon.a",
            KeyId = 7,
            Confirm = true,
        };
        world.Command(new Command { AuthRevokeOne = revoke });
        Dictionary<string, MonitorStat> stats = new() { ["a"] = new MonitorStat { KeyId = keyId } };

        HealthReport report = HealthEvaluator.Evaluate(Input(world) with { MonitorStats = stats });

        Assert.Equal(isReported, Codes(report).Contains("MON_KEY_REVOKED"));
    }

    [Theory]
    [InlineData("next", "", "1 of 3")]
    [InlineData("", "former", "2 of 3")]
    [InlineData("", "", null)]
    public void A_CA_rotation_is_reported_until_its_last_step(string next, string former, string? steps)
    {
        HealthInput input = Input(CreateHealthyCluster());
        Maps.Wire.TrustedCaList trustedCas = new()
        {
            Next = Google.Protobuf.ByteString.CopyFromUtf8(next),
            Previous = Google.Protobuf.ByteString.CopyFromUtf8(former),
        };
        OsdMap map = input.Map with { Revocations = input.Map.Revocations with { TrustedCas = trustedCas } };
        HealthReport report = HealthEvaluator.Evaluate(input with { Map = map });
        Assert.Equal(steps is null ? [] : ["CA_ROTATION_INCOMPLETE"], report.Checks.Select(static c => c.Code));
        Assert.All(report.Checks, check => Assert.Contains(steps!, check.Summary, StringComparison.Ordinal));
    }

    [Fact]
    public void A_failed_daemon_is_reported_with_its_exit_reason_until_it_restarts()
    {
        World world = CreateHealthyCluster();
        ExitReport exitReport = new("disk failure", world.Map.Epoch, 0);
        HealthInput CreateInputWithReports() =>
            Input(world, quorum: ["a", "b"]) with
            {
                ExitReports = new Dictionary<string, ExitReport>
                {
                    ["osd.1"] = exitReport,
                    ["mon.c"] = exitReport,
                    ["mon.a"] = exitReport,
                },
            };
        Assert.Equal("1 failed daemon(s): mon.c", FindFailedCheck(CreateInputWithReports())?.Summary);
        world.MarkDown(1);

        // No longer in OSD_DOWN, but its disk still needs attention.
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 1 } } });
        Assert.Equal("2 failed daemon(s): mon.c, osd.1", FindFailedCheck(CreateInputWithReports())?.Summary);
        HealthCheck failed = FindFailedCheck(CreateInputWithReports())!;
        Assert.EndsWith("disk failure", failed.Detail[1], StringComparison.Ordinal);
        Assert.Contains("systemctl reset-failed cairn-osd@1;", RemedyTests.Render(failed), StringComparison.Ordinal);
        world.Reboot(1);
        Assert.Equal("1 failed daemon(s): mon.c", FindFailedCheck(CreateInputWithReports())?.Summary);
        world.MarkDown(1); // This time it reported no exit reason.
        Assert.Equal("1 failed daemon(s): mon.c", FindFailedCheck(CreateInputWithReports())?.Summary);

        static HealthCheck? FindFailedCheck(HealthInput input) =>
            HealthEvaluator.Evaluate(input).Checks.FirstOrDefault(c => c.Code == "FAILED_DAEMON");
    }

    [Fact]
    public void Scrub_errors_are_reported_by_the_OSD_that_has_the_bad_copies()
    {
        World world = CreateHealthyCluster();
        Report(world, "active+clean+inconsistent", sequence: 2, badOsd: 1);
        HealthCheck check = Evaluate(world).Checks.Single(c => c.Code == "OSD_SCRUB_ERRORS");
        Assert.Equal("16 scrub errors, all on osd.1", check.Summary);
        Assert.StartsWith(
            "osd.1 (root=default,host=host1) has 16 bad replica(s) in 8 PG(s)",
            Assert.Single(check.Detail),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void A_muted_check_does_not_affect_the_overall_status()
    {
        World world = CreateHealthyCluster();
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        Assert.Equal(HealthSeverity.HealthWarn, Evaluate(world).Status);
        world.Command(new Command { HealthMute = new Maps.Commands.HealthMute { Code = "OSDMAP_FLAGS" } });
        HealthReport report = Evaluate(world);
        Assert.Equal((HealthSeverity.HealthOk, true), (report.Status, report.Checks[0].Muted));
    }

    [Fact]
    public void A_monitor_out_of_quorum_is_a_warning()
    {
        Assert.Equal(
            "1/3 mons down, quorum a,b",
            Assert.Single(Evaluate(CreateHealthyCluster(), quorum: ["a", "b"]).Checks).Summary
        );
    }

    [Fact]
    public void An_OSD_with_an_invalid_location_is_a_lasting_warning()
    {
        World world = World.WithOsds(3);
        world.Command(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(3)) } });
        world.Apply(new Wire.Change { OsdBooted = World.CreateBoot(3, host: "default") });
        Assert.Equal(["OSD_NOT_IN_CRUSH_MAP"], Codes(Evaluate(world)));
        Assert.Single(world.State.Log.GetRecords(), static r =>
            r.Osd is { Osd: 3, Change: Maps.Records.OsdChange.NotPlaced }
        );
    }

    [Fact]
    public void A_monitor_that_refuses_a_rolled_back_leader_is_named()
    {
        Dictionary<string, MonitorStat> stats = new() { ["c"] = new MonitorStat { DivergedEpoch = 54 } };
        HealthReport report = HealthEvaluator.Evaluate(
            Input(CreateHealthyCluster(), quorum: ["a", "b"]) with
            {
                MonitorStats = stats,
            }
        );
        Assert.Contains("mon.c has the newest data", Assert.Single(report.Checks).Detail[0], StringComparison.Ordinal);
    }

    [Fact]
    public void A_down_OSD_that_is_out_is_not_reported()
    {
        World world = CreateHealthyCluster();
        world.MarkDown(0);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 0 } } });
        Assert.DoesNotContain("OSD_DOWN", Codes(Evaluate(world)));
    }

    [Fact]
    public void An_older_report_does_not_replace_a_newer_one()
    {
        World world = CreateHealthyCluster();
        Report(world, "active+clean+inconsistent", sequence: 5);
        Report(world, "active+clean", sequence: 4);
        Assert.Contains("PG_DAMAGED", Codes(Evaluate(world)));
    }

    [Fact]
    public void Rates_are_computed_from_counter_increases_over_the_last_seconds()
    {
        World world = CreateHealthyCluster();
        for (uint i = 1; i <= 6; i++)
        {
            world.NowMs += 1000;
            Report(world, "active+clean", sequence: i + 1, writes: 100 * i);
        }

        // 8 PGs with 100 writes per second each. The current second is not counted yet.
        Assert.Equal(8 * 100 * 5 / 6.0, _stats.Rates.WriteOps.GetRate(world.NowMs), 3);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(1000, true)]
    public void A_PG_report_is_accepted_only_from_its_primary_and_for_an_existing_epoch(
        uint epochsAhead,
        bool isPrimary
    )
    {
        World world = CreateHealthyCluster();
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
        _stats.Record(world.Map, Stat(world, reporter, used: 10), [stat], world.NowMs);
        PgView view = _stats
            .GetPgViews(ClusterMapping.Compute(world.Map, previous: null), world.NowMs, staleAfterMs: 60_000)
            .First();
        Assert.Equal(isPrimary && epochsAhead == 0 ? "down" : "active+clean", view.State);
    }

    [Fact]
    public void A_former_primary_cannot_lock_out_its_successor_with_newer_epochs()
    {
        World world = CreateHealthyCluster();
        var pg = new PgId(world.Map.Pools.Values.First().Id, 0);
        int former = world.Map.MapPg(pg).ActingPrimary.Value;
        Evaluate(world);
        world.MarkDown(former);
        int next = world.Map.MapPg(pg).ActingPrimary.Value;
        uint since = world.Map.Epoch.Value;
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });

        SendReport(former, since + 1);
        SendReport(next, since);
        SendReport(former, since + 1);
        Assert.Equal(next, Input(world).Pgs[0].Stat!.ActingPrimary);

        void SendReport(int osd, uint epoch)
        {
            PgStat stat = new()
            {
                Pool = pg.Pool,
                State = "active",
                ReportedEpoch = epoch,
                ReportedSequence = 9,
                ActingPrimary = osd,
            };
            _stats.Record(world.Map, Stat(world, osd, used: 10), [stat], world.NowMs);
        }
    }

    [Fact]
    public void A_host_is_reported_down_when_its_last_OSD_goes_down()
    {
        World world = World.WithOsds(6, perHost: 2);
        world.MarkDown(2);
        Assert.DoesNotContain("OSD_HOST_DOWN", Codes(Evaluate(world)));
        world.MarkDown(3);
        HealthCheck check = Assert.Single(Evaluate(world).Checks, static c => c.Code == "OSD_HOST_DOWN");
        Assert.StartsWith("host host1 (2 OSDs)", Assert.Single(check.Detail), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(84, "")]
    [InlineData(90, "POOL_NEAR_FULL")]
    [InlineData(100, "POOL_FULL")]
    public void A_pool_near_its_quota_raises_a_warning(ulong objects, string code)
    {
        World world = CreateHealthyCluster();
        world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = "quota_max_objects",
                    Value = "100",
                },
            }
        );
        Input(world).Pgs[0].Stat!.Objects = objects;
        Assert.Equal(code, string.Join(',', Codes(Evaluate(world))));
    }

    [Theory]
    [InlineData(8, "")]
    [InlineData(7, "TOO_MANY_PGS")]
    public void Too_many_PGs_per_OSD_raise_a_warning(uint limit, string code) =>
        Assert.Equal(
            code,
            string.Join(
                ',',
                Codes(HealthEvaluator.Evaluate(Input(CreateHealthyCluster()) with { MaxPgsPerOsd = limit }))
            )
        );

    /// <summary>The PGs keep their replica on the OSD that is out, so none of them is degraded.</summary>
    [Fact]
    public void Data_that_has_nowhere_to_go_raises_a_warning_and_no_useless_advice()
    {
        World world = CreateHealthyCluster();
        HealthInput before = Input(world);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 2 } } });
        PgView[] pgs =
        [
            .. before.Pgs.Select(v => v with { Mapping = world.Map.MapPg(v.Pg) with { Acting = v.Mapping.Acting } }),
        ];

        HealthCheck check = Assert.Single(HealthEvaluator.Evaluate(Input(world) with { Pgs = pgs }).Checks);
        Assert.Equal("TOO_FEW_OSDS", check.Code);
        Assert.Contains("cairn osd in osd.2", RemedyTests.Render(check), StringComparison.Ordinal);
        Assert.DoesNotContain(
            "osd out",
            SafeToDestroyChecker.Check(world.Map, [new OsdId(2)], pgs).Reason,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void Replicas_that_remain_after_the_size_was_lowered_raise_no_warning()
    {
        World world = CreateHealthyCluster();
        HealthInput before = Input(world);
        world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = "size",
                    Value = "2",
                    Force = true,
                },
            }
        );
        PgView[] pgs =
        [
            .. before.Pgs.Select(v => v with { Mapping = world.Map.MapPg(v.Pg) with { Acting = v.Mapping.Acting } }),
        ];

        Assert.DoesNotContain("TOO_FEW_OSDS", Codes(HealthEvaluator.Evaluate(Input(world) with { Pgs = pgs })));
    }

    private World CreateHealthyCluster()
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
                stat.ScrubErrorsByOsd.Add(new ScrubErrorCount { Osd = bad, Errors = 2 });
            }

            stat.Up.AddRange(mapping.Up.Select(o => o.Value));
            stat.Acting.AddRange(mapping.Acting.Select(o => o.Value));
            _stats.Record(world.Map, Stat(world, mapping.ActingPrimary.Value, used: 10), [stat], world.NowMs);
        }
    }

    private static OsdStat Stat(World world, int osd, ulong used) =>
        new()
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
    public void Scrubs_are_overdue_a_week_after_the_interval_of_their_primary_has_passed(
        int daysAgo,
        int deepDays,
        string codes
    )
    {
        const long DayMs = 86_400_000;
        World world = CreateHealthyCluster();
        HealthInput input = Input(world) with { NowUnixMs = (1 + daysAgo) * DayMs };
        foreach (PgView view in input.Pgs)
        {
            view.Stat!.LastScrubUnixMs = view.Stat.LastDeepScrubUnixMs = DayMs;
            _stats.GetOsdStat(view.Mapping.ActingPrimary)!.DeepScrubIntervalMs = (ulong)(deepDays * DayMs);
        }

        Assert.Equal(codes, string.Join(' ', Codes(HealthEvaluator.Evaluate(input))));
    }

    [Fact]
    public void Slow_heartbeats_are_reported_with_the_OSDs_at_both_ends()
    {
        World world = CreateHealthyCluster();
        _stats
            .GetOsdStat(new OsdId(0))!
            .SlowPeers.Add(
                new SlowPeer
                {
                    Osd = 1,
                    OnClusterNetwork = true,
                    RoundTripMs = 400,
                }
            );
        HealthCheck check = Assert.Single(Evaluate(world).Checks);
        Assert.Equal("OSD_SLOW_PING_TIME_BACK", check.Code);
        Assert.Matches("from osd.0 .* to osd.1 .* 400 ms", Assert.Single(check.Detail));
    }

    private HealthReport Evaluate(
        World world,
        long leaderForMs = 60_000,
        string[]? quorum = null,
        Dictionary<string, long>? clocks = null
    )
    {
        HealthInput input = Input(world, leaderForMs, quorum) with { MonitorClockSkewMs = clocks ?? [] };
        HealthReport report = HealthEvaluator.Evaluate(input);
        Assert.All(report.Checks, static check => Assert.NotEmpty(check.Remedies));
        return report;
    }

    private HealthInput Input(World world, long leaderForMs = 60_000, string[]? quorum = null) =>
        new(
            world.State,
            world.Map,
            [
                .. _stats.GetPgViews(
                    ClusterMapping.Compute(world.Map, previous: null),
                    world.NowMs,
                    staleAfterMs: 60_000
                ),
            ],
            _stats,
            ["a", "b", "c"],
            quorum ?? ["a", "b", "c"],
            DefaultPoolSize: 3,
            leaderForMs
        );

    private static string[] Codes(HealthReport report) => [.. report.Checks.Select(c => c.Code)];
}
