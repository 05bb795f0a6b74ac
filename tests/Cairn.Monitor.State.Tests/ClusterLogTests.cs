using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class ClusterLogTests
{
    private const long MinuteMs = 60_000;

    private readonly World _world = World.WithOsds(3);
    private readonly HealthLogPolicy _policy = new();

    private IEnumerable<ClusterRecord> Health => _world.State.Log.Find(new RecordFilter { Kind = RecordKind.Health });

    [Fact]
    public void A_command_is_logged_once_with_its_sender_and_time()
    {
        Change command = _world.Change(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        command.Sender.Entity = "client.ops";
        command.Sender.Address = "10.0.0.5";
        _world.NowMs += MinuteMs;
        _world.WallAheadMs = 7;
        _world.Apply(command, command);
        _world.Apply(command); // Resent after a leader change.
        _world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "nonsense" } } });

        ClusterRecord record = Assert.Single(_world.State.Log.Find(new RecordFilter { Text = "osd set" }));
        Assert.Equal(
            ("client.ops", "10.0.0.5", "osd set noout", _world.Map.Epoch.Value),
            (record.Command.Entity, record.Command.Address, record.Command.CommandLine, record.Command.Epoch)
        );
        Assert.Equal((_world.NowMs + 7, _world.NowMs), (record.UnixMs, record.ClockMs));
    }

    [Fact]
    public void Padding_does_not_hide_any_part_of_a_grant()
    {
        string padded = $"allow r,{new string(' ', 600)}allow *,{new string(' ', 300)}allow r";
        _world.Command(
            new Command
            {
                AuthAdd = new()
                {
                    Entity = "client.x",
                    Caps = new() { Mon = padded, Osd = padded },
                },
            }
        );
        Assert.Equal(
            $"auth add client.x mon '{padded}' osd '{padded}'",
            Assert.Single(_world.State.Log.Find(new RecordFilter { Text = "auth add" })).Command.CommandLine
        );
    }

    [Fact]
    public void The_flag_that_skips_a_check_is_logged_however_long_the_command_is()
    {
        var flags =
            from action in Command.Descriptor.Oneofs[0].Fields
            from flag in action.MessageType.Fields.InDeclarationOrder()
            where flag.Name is "force" or "confirm" && action.Name != "volume"
            select (action, flag);
        Assert.All(flags, static pair =>
        {
            Command command = new();
            Google.Protobuf.IMessage message = pair.action.MessageType.Parser.ParseFrom([]);
            pair.action.Accessor.SetValue(command, message);
            pair.flag.Accessor.SetValue(message, true);
            foreach (
                var text in pair
                    .action.MessageType.Fields.InDeclarationOrder()
                    .Where(static f =>
                        f is { FieldType: Google.Protobuf.Reflection.FieldType.String, IsRepeated: false }
                    )
                    .Where(static f => f.Name != "autoscaler_reason")
            )
            {
                text.Accessor.SetValue(message, new string('x', 600));
            }

            Assert.EndsWith(
                pair.flag.Name == "force" ? " --force" : " --yes-i-really-mean-it",
                CommandFormatter.Format(command, MonitorState.Empty)
            );
        });
    }

    [Fact]
    public void The_most_frequent_records_are_trimmed_first_and_the_rest_survive_a_snapshot()
    {
        _world.Command(new Command { OsdOut = new OsdOut { Osds = { 1 } } });
        _world.Apply(CreateHealthChange("OSD_DOWN"));
        for (int i = 0; i < 1000; i++)
        {
            _world.Command(new Command { BlocklistAdd = new BlocklistAdd { Entity = $"client.c{i}" } });
        }

        ClusterLog log = _world.State.Log;
        ClusterRecord[] records = [.. log.GetRecords()];
        Assert.InRange(
            records.Sum(static r => r.CalculateSize()),
            (int)_world.Limits.LogBytesMax * 9 / 10,
            (int)_world.Limits.LogBytesMax
        );
        Assert.Single(records, static r => r.Command?.CommandLine == "osd out 1");
        Assert.Single(Health);
        Assert.Equal("osd blocklist add client.c999", records[^1].Command.CommandLine);
        Assert.Equal(log.Newest, records[^1].Number);

        ClusterLog restored = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State)).Log;
        Assert.Equal(records, restored.GetRecords());
        Assert.Equal(log.Newest, restored.Newest);
    }

    [Fact]
    public void Old_records_are_trimmed_except_for_checks_that_are_still_raised()
    {
        _world.Apply(CreateHealthChange("OSD_DOWN"));
        _world.Apply(CreateHealthChange("MON_DOWN"));
        _world.Apply(CreateHealthChange("MON_DOWN", HealthSeverity.HealthOk));
        _world.NowMs += (long)_world.Limits.LogAgeMaxMs + 1;
        _world.Command(new Command { OsdIn = new OsdIn { Osds = { 1 } } });
        Assert.Equal(
            ["OSD_DOWN", "osd in 1"],
            _world.State.Log.GetRecords().Select(static r => r.Health?.Code ?? r.Command.CommandLine)
        );
    }

    [Fact]
    public void Health_is_logged_only_when_it_differs_from_the_log()
    {
        PollHealth("OSD_DOWN");
        PollHealth("OSD_DOWN");
        PollHealth("OSD_DOWN", HealthSeverity.HealthErr);
        PollHealth(null, isProvisional: true); // A new leader has not received the report yet.
        PollHealth(null);
        PollHealth(null);
        Assert.Equal(
            [HealthSeverity.HealthWarn, HealthSeverity.HealthErr, HealthSeverity.HealthOk],
            Health.Select(static r => r.Health.Severity)
        );
        Assert.Single(Health.Select(static r => r.Health.SinceUnixMs).Distinct());
        Assert.Equal("OSD_DOWN is so", Health.Last().Health.Summary);
    }

    [Fact]
    public void Every_episode_of_OSD_DOWN_is_logged()
    {
        for (int i = 0; i < 40; i++)
        {
            PollHealth(i % 2 == 0 ? "OSD_DOWN" : null, afterMs: 5000);
        }

        Assert.Equal(40, Health.Count(static r => !r.Health.IsFlapping));
    }

    [Fact]
    public void A_flapping_check_does_not_flood_the_log_and_is_logged_when_it_clears()
    {
        const int Minutes = 24 * 60;
        for (int i = 0; i < Minutes * 2; i++)
        {
            PollHealth(i % 2 == 0 ? "SLOW_OPS" : null, afterMs: MinuteMs / 2);
        }

        int logged = Health.Count();
        Assert.InRange(logged, 20, (Minutes / 10) + 10);
        Assert.All(Health.Skip(6), static r => Assert.True(r.Health.IsFlapping));
        PollHealth(null, afterMs: 10 * MinuteMs);
        Assert.Equal(HealthSeverity.HealthOk, Health.Last().Health.Severity);

        // After a long stable period, it is logged normally again.
        PollHealth("SLOW_OPS", afterMs: 60 * MinuteMs);
        Assert.False(Health.Last().Health.IsFlapping);
    }

    [Fact]
    public void Omitted_episodes_leave_a_marked_gap_and_no_false_start_time()
    {
        for (int i = 0; i < 20; i++)
        {
            PollHealth(i % 2 == 0 ? "PG_DEGRADED" : null, afterMs: 5000);
        }

        PollHealth(null, afterMs: 20 * MinuteMs);
        Assert.Equal(
            (HealthSeverity.HealthOk, 7u),
            (Health.Last().Health.Severity, Health.Last().Health.OmittedEpisodes)
        );

        // A short episode is omitted, but a long one is logged with its true start, and so is its end.
        PollHealth("PG_DEGRADED", afterMs: 5000);
        PollHealth(null, afterMs: 5000);
        PollHealth("PG_DEGRADED", afterMs: 5000);
        PollHealth("PG_DEGRADED", afterMs: MinuteMs, ageMs: MinuteMs);
        Assert.Equal(
            (_world.NowMs - MinuteMs, 1u),
            (Health.Last().Health.SinceUnixMs, Health.Last().Health.OmittedEpisodes)
        );
        PollHealth(null, afterMs: 5000);
        HealthReport first = new() { IsProvisional = true, Checks = { new HealthCheck { Code = "PG_DEGRADED" } } };
        new HealthHistory().SetStartTimes(first, _world.NowMs + 5000, _world.State.Log);
        Assert.Equal(_world.NowMs + 5000, first.Checks[0].SinceUnixMs);
    }

    [Fact]
    public void Every_change_of_an_OSD_is_logged_and_other_records_do_not_displace_it()
    {
        for (ulong i = 0; i < 50; i++)
        {
            _world.MarkDown(1);
            _world.Reboot(1, incarnation: 2 + i);
        }

        _world.Command(new Command { OsdDown = new OsdDown { Osds = { 2 } } });
        _world.Apply(
            new Change
            {
                OsdMarkOut = new OsdMarkOut
                {
                    Osd = 2,
                    DownAt = _world.Osd(2).DownAt.Value,
                    Reason = "down for 5m",
                },
            }
        );
        for (int i = 0; i < 1000; i++)
        {
            _world.Apply(CreateHealthChange($"CODE_{i % 20}", HealthSeverity.HealthOk));
        }

        Assert.Equal(102, _world.State.Log.Find(new RecordFilter { Kind = RecordKind.Osd, Text = "osd.1" }).Count);
        Assert.Equal(
            ["Up host2 first start", "In host2 first start", "Down host2 by an administrator", "Out host2 down for 5m"],
            _world
                .State.Log.Find(new RecordFilter { Kind = RecordKind.Osd, Text = "host2" })
                .Select(static r => $"{r.Osd.Change} {r.Osd.Host} {r.Osd.Reason}")
        );
    }

    [Fact]
    public void A_search_for_an_OSD_finds_its_number_but_no_other_OSD()
    {
        World world = World.WithOsds(11);
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 10 } } });
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 2, 1 } } });
        world.Command(
            new Command
            {
                OsdReweight = new OsdReweight { Osd = 2, Weight = 1 },
            }
        );
        Assert.Equal(
            ["osd new (osd.1)", "Up", "In", "osd out 2 1", "Out"],
            world
                .State.Log.Find(new RecordFilter { Text = "osd.1" })
                .Select(static r => r.Command?.CommandLine ?? $"{r.Osd.Change}")
        );
    }

    [Fact]
    public void After_all_monitors_restart_a_check_gets_its_start_time_from_the_log()
    {
        PollHealth("OSD_DOWN");
        HealthReport first = new() { IsProvisional = true };
        first.Checks.AddRange([new HealthCheck { Code = "OSD_DOWN" }, new HealthCheck { Code = "MON_DOWN" }]);
        new HealthHistory().SetStartTimes(first, _world.NowMs + 5000, _world.State.Log);
        Assert.Equal([_world.NowMs, _world.NowMs + 5000], first.Checks.Select(static c => c.SinceUnixMs));
    }

    [Fact]
    public void A_search_returns_the_records_that_match_all_filters()
    {
        PollHealth("OSD_DOWN");
        long before = _world.NowMs;
        _world.NowMs += MinuteMs;
        _world.Command(new Command { OsdOut = new OsdOut { Osds = { 2 } } });
        _world.Command(new Command { OsdIn = new OsdIn { Osds = { 2 } } });

        Assert.Equal(["osd out 2", "osd in 2"], Find(new RecordFilter { SinceUnixMs = before + 1 }));
        Assert.Equal(
            ["osd in 2"],
            Find(
                new RecordFilter
                {
                    SinceUnixMs = before + 1,
                    Last = 1,
                    Kind = RecordKind.Command,
                }
            )
        );
        Assert.Equal(["OSD_DOWN"], Find(new RecordFilter { UntilUnixMs = before + 1, Kind = RecordKind.Health }));
        Assert.Equal(["osd out 2"], Find(new RecordFilter { Text = "OUT 2", Sender = "client.admin" }));
        Assert.Empty(Find(new RecordFilter { Sender = "client.other" }));
        Assert.Equal(["osd in 2"], Find(new RecordFilter { After = _world.State.Log.Newest - 2 }));

        string[] Find(RecordFilter filter) =>
            [
                .. _world
                    .State.Log.Find(filter)
                    .Where(static r => r.Osd is null)
                    .Select(static r => r.Health?.Code ?? r.Command.CommandLine),
            ];
    }

    [Fact]
    public void Every_kind_of_command_can_be_formatted() =>
        Assert.All(Command.Descriptor.Oneofs[0].Fields, static action =>
        {
            Command command = new();
            action.Accessor.SetValue(command, action.MessageType.Parser.ParseFrom([]));
            Assert.NotEqual($"{command.ActionCase}", CommandFormatter.Format(command, MonitorState.Empty));
        });

    private static Change CreateHealthChange(string code, HealthSeverity severity = HealthSeverity.HealthWarn) =>
        new()
        {
            HealthUpdate = new HealthUpdate
            {
                Changes =
                {
                    new HealthRecord { Code = code, Severity = severity },
                },
            },
        };

    /// <summary>Polls health as the leader does every few seconds.</summary>
    private void PollHealth(
        string? code,
        HealthSeverity severity = HealthSeverity.HealthWarn,
        bool isProvisional = false,
        long afterMs = 0,
        long ageMs = 0
    )
    {
        _world.NowMs += afterMs;
        long since = _world.NowMs - ageMs;
        HealthReport report = new() { IsProvisional = isProvisional };
        if (code is not null)
        {
            report.Checks.Add(
                new HealthCheck
                {
                    Code = code,
                    Severity = severity,
                    Summary = $"{code} is so",
                    SinceUnixMs = since,
                }
            );
        }

        HealthUpdate update = new() { Changes = { _policy.GetChangesToLog(_world.State.Log, report, _world.NowMs) } };
        if (update.Changes.Count > 0)
        {
            _world.Apply(new Change { HealthUpdate = update });
        }
    }
}
