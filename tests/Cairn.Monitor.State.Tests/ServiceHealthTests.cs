using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests the registry of services, from their reports to the health checks.</summary>
public sealed class ServiceHealthTests
{
    private const long DayMs = 86_400_000;
    private const long PastTimeoutMs = ServiceTracker.TimeoutMs + 1;

    private static readonly string[] Codes =
    [
        "BACKUP_FAILING",
        "BACKUP_SERVICE_DOWN",
        "DAEMON_METRICS_UNAVAILABLE",
        "GATEWAY_DOWN",
        "GATEWAY_ERROR",
        "RECENT_CRASH",
        "S3_CLIENT_EXCEEDS_LIMITS",
        "SERVICE_CERTIFICATE_EXPIRING",
        "SERVICE_DOWN",
    ];

    private readonly World _world = World.WithOsds(3);
    private readonly ClusterStats _stats = new();
    private long _nowMs;

    public ServiceHealthTests() => AddClient("client.s3");

    private IReadOnlyList<ServiceReport> Services => _stats.Services.List(_world.State.Services);

    [Fact]
    public void A_missing_backup_service_is_reported_once_its_client_exists_and_the_leader_has_waited_for_it()
    {
        Assert.Empty(Evaluate());
        AddClient(ClientCaps.BackupService);
        Assert.Empty(Evaluate(leaderForMs: 1000));

        Report("client.s3", ServiceKind.S3, new() { Problems = { "x" } });
        Report("client.s3", ServiceKind.Backup, new() { Problems = { "another client's" } });
        Assert.Equal(["BACKUP_SERVICE_DOWN", "GATEWAY_ERROR"], Evaluate());

        Report("client.s3", ServiceKind.S3, new());
        Report(ClientCaps.BackupService, ServiceKind.Backup, new());
        Assert.Empty(Evaluate());

        Report(ClientCaps.BackupService, ServiceKind.Backup, new() { Problems = { "late" } });
        Assert.Equal(["BACKUP_FAILING"], Evaluate());

        Advance(PastTimeoutMs);
        Assert.Equal(["BACKUP_SERVICE_DOWN"], Evaluate());
    }

    [Fact]
    public void A_unit_that_dies_with_the_leader_is_down_under_every_later_leader_until_it_returns()
    {
        ReportUnit();
        ElectNewLeader();
        Advance(ServiceTracker.TimeoutMs);
        Assert.Empty(Evaluate());

        Advance(1);
        Assert.Equal(["SERVICE_DOWN"], Evaluate());

        ElectNewLeader();
        Assert.Equal(["SERVICE_DOWN"], Evaluate());
        Advance(30 * DayMs);
        Assert.Equal(["SERVICE_DOWN"], Evaluate());

        ReportUnit();
        Advance(1);
        Assert.Empty(Evaluate());
        Assert.Single(Services);
    }

    [Theory]
    [InlineData("its ID")]
    [InlineData("all that are down")]
    [InlineData("its client")]
    public void A_unit_that_is_down_can_be_removed_by(string what)
    {
        string id = ReportUnit();
        Advance(PastTimeoutMs);
        string running = Report("client.admin", ServiceKind.Nbd, new());

        Command command = what switch
        {
            "its ID" => new() { ServiceRemove = new() { Ids = { id } } },
            "all that are down" => new() { ServiceRemove = new() },
            _ => new() { AuthRemove = new() { Entity = "client.s3" } },
        };
        Assert.Equal(CommandStatus.Ok, _world.Command(command).Status);
        Advance(1);

        Assert.Empty(Evaluate());
        Assert.Equal(running, Assert.Single(Services).Instance.Id);
    }

    [Fact]
    public void A_silent_pod_leaves_a_log_record_but_no_warning()
    {
        string id = Report("client.s3", ServiceKind.S3, new() { Problems = { "x" } });
        Advance(PastTimeoutMs);

        Assert.Empty(Services);
        Assert.Empty(Evaluate());
        Assert.Contains(id, _world.State.Log.GetRecords().Last().Command.CommandLine, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(31, 8, false)]
    [InlineData(29, 8, true)]
    [InlineData(31, 6, true)]
    public void Either_certificate_is_reported_before_it_expires(int clientDays, int servedDays, bool isReported)
    {
        ServiceCondition condition = new()
        {
            ClientCertificateExpiryUnixMs = clientDays * DayMs,
            ServedCertificateExpiryUnixMs = servedDays * DayMs,
        };
        Report("client.s3", ServiceKind.Web, condition);
        Assert.Equal(isReported, Evaluate().Contains("SERVICE_CERTIFICATE_EXPIRING"));
    }

    [Fact]
    public void A_metrics_problem_is_reported_but_the_problems_of_a_kind_that_any_client_can_register_are_not()
    {
        Report("client.s3", ServiceKind.Nbd, new() { Problems = { "run this" }, MetricsProblem = "in use" });
        Assert.Equal(["DAEMON_METRICS_UNAVAILABLE"], Evaluate());
    }

    [Fact]
    public void A_client_that_exceeds_the_limits_of_a_gateway_is_reported_for_as_long_as_it_does()
    {
        ClientExcess excess = new() { Client = "user \e[2J", Resource = "bytes per second" };
        Report("client.s3", ServiceKind.S3, new() { ClientExcesses = { excess } });
        Assert.Equal(["S3_CLIENT_EXCEEDS_LIMITS"], Evaluate());
        Assert.Equal("user ?[2J", Assert.Single(Services).Condition.ClientExcesses[0].Client);

        Report("client.s3", ServiceKind.S3, new());
        Assert.Empty(Evaluate());
    }

    [Fact]
    public void Reports_are_printable_and_bounded_for_each_client()
    {
        Report("client.s3", ServiceKind.S3, new() { Problems = { "\e[2J" } });
        Assert.Equal(["?[2J"], Assert.Single(Services).Condition.Problems);

        ServiceCondition huge = new() { Problems = { Enumerable.Repeat(new string('x', 9999), 99) } };
        for (int host = 0; host < 300; host++)
        {
            Register("client.s3", new() { Kind = ServiceKind.S3, Host = $"{host}" }, huge);
        }

        Assert.Equal(ServiceRegistry.MaxInstancesPerClient, Services.Count);
        Assert.InRange(Services.Sum(static service => service.CalculateSize()), 1, 2 << 20);

        string other = Report("client.other", ServiceKind.S3, new());
        Assert.NotNull(_world.State.Services.Find(other));
    }

    [Fact]
    public void A_client_cannot_replace_the_registration_of_another()
    {
        string id = ReportUnit();
        ServiceInstance original = _world.State.Services.Find(id)!;

        string forged = Register("client.thief", original, new());

        Assert.NotEqual(id, forged);
        Assert.Equal("client.thief", _world.State.Services.Find(forged)!.Entity);
        Assert.Equal(original, _world.State.Services.Find(id));
    }

    [Theory]
    [InlineData("allow rx", ServiceKind.S3, true)]
    [InlineData("allow rx, profile volumes-backup pool=vms", ServiceKind.Backup, true)]
    [InlineData("allow r, profile gateway user=client.*", ServiceKind.Web, true)]
    [InlineData("profile volumes pool=vms", ServiceKind.Nbd, true)]
    [InlineData("profile volumes-read-only pool=vms", ServiceKind.Nbd, true)]
    [InlineData("profile volume-host", ServiceKind.CsiNode, true)]
    [InlineData("allow r, profile volumes-admin pool=k8s", ServiceKind.CsiController, true)]
    [InlineData("profile viewer", ServiceKind.S3, false)]
    [InlineData("profile viewer", ServiceKind.Web, false)]
    [InlineData("", ServiceKind.Nbd, false)]
    public void A_service_can_register_with_its_usual_capabilities(string caps, ServiceKind kind, bool isAllowed) =>
        Assert.Equal(isAllowed, ServicePolicy.CanRegister(MonCaps.Parse(caps), kind));

    [Fact]
    public void A_crash_report_loses_its_unknown_fields()
    {
        byte[] field15 = [0x7a, 3, 1, 2, 3];
        CrashReport report = CrashReport.Parser.ParseFrom(field15);

        Assert.Equal(0, CrashReportStore.ApplyLimits(report).CalculateSize());
    }

    [Fact]
    public void An_nbd_unit_is_not_expected_to_return()
    {
        Register("client.s3", new() { Kind = ServiceKind.Nbd, IsPermanent = true }, new());
        Advance(PastTimeoutMs);

        Assert.Empty(Services);
    }

    [Theory]
    [InlineData("allow r", false)]
    [InlineData("profile viewer", false)]
    [InlineData("allow rx", true)]
    public void Only_a_trusted_client_can_raise_warnings(string caps, bool isTrusted)
    {
        AddClient("client.a", caps);
        Report("client.a", ServiceKind.Nbd, new() { ClientCertificateExpiryUnixMs = 1, MetricsProblem = "run this" });
        CrashReport crash = new() { Id = "1", Daemon = "client.a" };
        _world.Apply(new Change { Crash = crash });

        string[] warnings = ["DAEMON_METRICS_UNAVAILABLE", "RECENT_CRASH", "SERVICE_CERTIFICATE_EXPIRING"];
        string[] expected = isTrusted ? warnings : [];
        Assert.Equal(expected, Evaluate());
    }

    [Fact]
    public void S3_is_reported_once_it_has_had_no_gateway_for_the_grace_period()
    {
        const long PastGraceMs = ServiceTracker.S3GatewayGraceMs + 1;
        Assert.Empty(Evaluate(PastGraceMs));

        _world.CreatePool("s3");
        Assert.Empty(Evaluate(leaderForMs: ServiceTracker.S3GatewayGraceMs));
        Assert.Equal(["GATEWAY_DOWN"], Evaluate(PastGraceMs));

        string id = Report("client.s3", ServiceKind.S3, new());
        Assert.Empty(Evaluate(PastGraceMs));

        Advance(1);
        _world.Apply(new Change { ServiceStopped = id });
        Advance(PastTimeoutMs);
        Assert.Empty(Evaluate(PastGraceMs));

        Advance(ServiceTracker.S3GatewayGraceMs);
        Assert.Equal(["GATEWAY_DOWN"], Evaluate(PastGraceMs));
    }

    [Fact]
    public void A_backup_service_has_a_minute_to_restart()
    {
        AddClient(ClientCaps.BackupService);
        string id = Report(ClientCaps.BackupService, ServiceKind.Backup, new());
        Advance(1);

        _world.Apply(new Change { ServiceStopped = id });
        Advance(1);
        Assert.Empty(Evaluate());

        Advance(ServiceTracker.TimeoutMs);
        Assert.Equal(["BACKUP_SERVICE_DOWN"], Evaluate());
    }

    [Fact]
    public void The_changes_of_each_client_are_limited_after_a_burst()
    {
        ServiceTracker tracker = _stats.Services;
        for (int i = 0; i < ServiceTracker.MaxChangeBurst; i++)
        {
            Assert.True(tracker.TryAdmitChange("client.a", 0));
        }

        Assert.False(tracker.TryAdmitChange("client.a", 0));
        Assert.True(tracker.TryAdmitChange("client.b", 0));
        Assert.True(tracker.TryAdmitChange("client.a", ServiceTracker.ChangeIntervalMs));
        Assert.False(tracker.TryAdmitChange("client.a", ServiceTracker.ChangeIntervalMs));
    }

    private void AddClient(string entity, string caps = "allow rx")
    {
        AuthAdd add = new()
        {
            Entity = entity,
            Caps = new() { Mon = caps },
        };
        _world.Command(new() { AuthAdd = add });
    }

    private string ReportUnit() => Register("client.s3", new() { Kind = ServiceKind.S3, IsPermanent = true }, new());

    private string Report(string entity, ServiceKind kind, ServiceCondition condition) =>
        Register(entity, new() { Kind = kind, Host = "a" }, condition);

    /// <returns>The ID of the instance.</returns>
    private string Register(string entity, ServiceInstance claimed, ServiceCondition condition)
    {
        ServiceInstance instance = ServicePolicy.Identify(entity, claimed);
        ChangeResult result = _world.Apply(new Change { ServiceStarted = instance })[0];
        if (result.Status == CommandStatus.Ok)
        {
            _stats.Services.Record(instance.Id, condition, _nowMs);
        }

        return instance.Id;
    }

    /// <summary>The new leader has only what is in a snapshot.</summary>
    private void ElectNewLeader()
    {
        _world.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));
        _stats.Clear();
        Advance(5 * ServiceTracker.TimeoutMs);
    }

    private void Advance(long ms)
    {
        _nowMs += ms;
        _world.Apply([.. _stats.Services.FindSilent(_world.State.Services, _world.Map, _nowMs)]);
    }

    private string[] Evaluate(long leaderForMs = PastTimeoutMs)
    {
        HealthInput input = new(_world.State, _world.Map, [], _stats, ["a"], ["a"], 3, leaderForMs)
        {
            StatsNowMs = _nowMs,
        };
        return [.. HealthEvaluator.Evaluate(input).Checks.Select(static check => check.Code).Intersect(Codes).Order()];
    }
}
