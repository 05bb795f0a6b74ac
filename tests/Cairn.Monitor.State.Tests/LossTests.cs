using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Losses;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Tests;

public sealed class LossTests
{
    private static readonly PgId Pg = new(1, 0);

    private readonly World _world = RemedyExamples.CreateWorld();

    [Fact]
    public void An_accepted_loss_is_reported_until_it_is_acknowledged_and_peering_keeps_its_record()
    {
        Assert.Equal(CommandStatus.Ok, Accept(Observe()).Status);
        Epoch accepted = _world.Map.Epoch;
        Assert.Equal("pg 1.0 of pool 'data' lost all of its objects", FindCheck()!.Detail[0]);

        Acknowledge(accepted.Value - 1);
        Assert.NotNull(FindCheck());
        Acknowledge(accepted.Value);

        Assert.Null(FindCheck());
        Assert.Equal(accepted, OsdMap.Decode(_world.Map.Encode()).Losses.GetAcceptedIn(Pg, LossKind.AllObjects));
    }

    [Fact]
    public void A_loss_cannot_be_acknowledged_with_a_future_epoch()
    {
        Accept(Observe());
        LossAcknowledge acknowledge = new() { ThroughEpoch = _world.Map.Epoch.Value + 1 };

        ChangeResult result = _world.Command(new Command { LossAcknowledge = acknowledge });

        ResultAssert.Is(ErrorCode.InvalidArgument, result);
        Assert.Single(_world.Map.Losses.Unacknowledged);
    }

    [Fact]
    public void A_waiting_operation_advises_a_search_for_the_data_before_it_offers_to_give_it_up()
    {
        Remedies.RemedyCatalog catalog = new(RemedyExamples.WithPendingLoss());

        string[] titles = [.. catalog.For(new HealthCheck { Code = "OPERATION_STALLED" }).Select(r => r.Title)];

        Assert.Contains("Find the data of PG 1.0", titles);
        Assert.StartsWith("Give up", titles[^1], StringComparison.Ordinal);
    }

    [Fact]
    public void A_loss_is_not_accepted_without_confirmation()
    {
        ResultAssert.Is(ErrorCode.ConfirmationRequired, Accept(Observe(), confirm: false));

        Assert.Empty(_world.Map.Losses.Records);
    }

    [Theory]
    [InlineData("active+clean")]
    [InlineData("peering")]
    [InlineData("stale+incomplete")]
    public void Only_an_incomplete_PG_can_be_given_up(string state) =>
        ResultAssert.Is(ErrorCode.PgUnavailable, Accept(Observe(state)));

    [Theory]
    [InlineData(LossKind.AllObjects, false, false)]
    [InlineData(LossKind.RecentWrites, true, false)]
    [InlineData(LossKind.RecentWrites, false, true)]
    public void The_command_must_name_the_loss_that_the_PG_reports(LossKind reported, bool allObjects, bool isAccepted)
    {
        ClusterObservation seen = Observe();
        seen.Pgs[0].Stat!.PendingLoss = reported;

        Accept(seen, allObjects: allObjects);

        Assert.Equal(isAccepted ? [reported] : [], _world.Map.Losses.Records.Select(static record => record.Kind));
    }

    [Theory]
    [InlineData("s3", "catalog", false, "the S3 catalog may lack its latest changes", "rules and garbage collection")]
    [InlineData("s3", "maintenance", true, "the S3 maintenance state was lost", "rules and garbage collection")]
    [InlineData("s3", "index.1", false, "DATA_LOST", "rules and garbage collection")]
    [InlineData("cairn-backup", "config", true, "the backup configuration was lost", "no backup expires")]
    public void Health_names_the_object_of_a_service_and_what_is_suspended(
        string pool,
        string name,
        bool isDeleted,
        string loss,
        string suspension
    )
    {
        _world.CreatePool(pool);
        LossRecordUnfound record = new()
        {
            Pg = $"{_world.Map.ObjectToPg(_world.Map.FindPool(pool)!.Id, "", name)}",
            Delete = isDeleted,
            Count = 1,
            Objects = { new LostObject("", name).ToWire() },
        };

        _world.Command(new Command { LossRecordUnfound = record });

        string check = $"{FindCheck()}";
        Assert.Contains(loss, check, StringComparison.Ordinal);
        Assert.Contains(suspension, check, StringComparison.Ordinal);
    }

    [Fact]
    public void A_lost_S3_catalog_is_set_up_again_before_the_repair_that_reads_it()
    {
        _world.CreatePool("s3");
        LossRecordUnfound record = new()
        {
            Pg = $"{_world.Map.ObjectToPg(_world.Map.FindPool("s3")!.Id, "", "catalog")}",
            Delete = true,
            Count = 1,
            Objects = { new LostObject("", "catalog").ToWire() },
        };
        _world.Command(new Command { LossRecordUnfound = record });

        Remedy remedy = LossRemedies.ForRecordedLosses(RemedyExamples.CreateInput(_world, "active")).First();

        Assert.Matches("s3 setup.*repair", $"{remedy}");
    }

    [Fact]
    public void A_safe_remedy_for_a_loss_needs_no_confirmation()
    {
        IEnumerable<RemedyArgument> arguments = RemedyExamples
            .For("DATA_LOST")
            .SelectMany(static remedies => remedies)
            .Where(static remedy => remedy.Risk == RemedyRisk.None)
            .SelectMany(static remedy => remedy.Steps.Where(static step => step.Command is not null))
            .SelectMany(static step => step.Command.Arguments);

        Assert.DoesNotContain(arguments, static argument => argument.Option == "--yes-i-really-mean-it");
    }

    [Fact]
    public void A_PG_that_waits_for_an_OSD_cannot_be_given_up()
    {
        ClusterObservation seen = Observe();
        seen.Pgs[0].Stat!.BlockedBy.Add(2);

        Assert.Contains("may still have data on osd.2", Accept(seen).Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_OSD_that_is_up_but_silent_is_reconnected_or_else_stopped_for_a_moment(bool isRefusal)
    {
        HealthInput input = RemedyExamples.WithPendingLoss();
        PgView view = input.Pgs[0];
        OsdId silent = view.Mapping.Acting[^1];
        view.Stat!.BlockedBy.Add(silent.Value);
        Remedies.RemedyCatalog catalog = new(input);
        Command accept = new() { LossAccept = new() { Pgs = { $"{Pg}" } } };

        Remedy[] remedies = isRefusal
            ? catalog.ForRefusal(accept, ErrorCode.PgUnavailable)
            : catalog.For(new HealthCheck { Code = "PG_AVAILABILITY" });

        Assert.Equal($"Reconnect {silent} to {view.Mapping.ActingPrimary}", remedies.FirstOrDefault()?.Title);
        Assert.Equal(RemedyRisk.LosesData, remedies[^1].Risk);
        IEnumerable<string> steps = remedies[^1]
            .Steps.Where(static step => step.Task is not null || step.Command is not null)
            .Select(static step => step.Command?.Name ?? $"{step.Task.Action} {step.Task.Daemon}");
        Assert.Equal(["loss ls", $"StopDaemon {silent}", "loss accept", $"StartDaemon {silent}"], steps);
    }

    [Fact]
    public void A_report_from_before_the_start_of_an_OSD_is_not_believed()
    {
        _world.MarkDown(2);
        ClusterObservation seen = Observe();
        _world.Reboot(2);

        ResultAssert.Is(ErrorCode.PgUnavailable, Accept(seen));
    }

    [Fact]
    public void A_repeated_command_does_not_discard_the_recreated_PG()
    {
        ClusterObservation seen = Observe();
        Accept(seen);

        ResultAssert.Is(ErrorCode.PgUnavailable, Accept(seen));
    }

    [Fact]
    public void A_record_covers_the_PGs_that_are_split_from_its_own()
    {
        var loss = new LossRecord(new PgId(1, 2), PgNum: 6, LossKind.AllObjects);

        IEnumerable<int> covered = Enumerable.Range(0, 16).Where(seed => loss.Covers(new PgId(1, (uint)seed)));

        Assert.Equal([2, 6, 10, 14], covered);
    }

    [Fact]
    public void Unfound_objects_are_logged_and_recorded_once_each_until_they_are_acknowledged()
    {
        RecordUnfound("a", "b");
        RecordUnfound("b", "c");

        LossRecord loss = Assert.Single(_world.Map.Losses.Records);
        Assert.Equal(["a", "b", "c"], loss.Objects.Select(static lost => lost.Name));
        Assert.False(loss.HasUnlistedObjects);
        Assert.Contains(
            "pg mark-unfound-lost 1.0 delete",
            string.Join('\n', _world.State.Log.GetRecords()),
            StringComparison.Ordinal
        );

        Acknowledge(_world.Map.Epoch.Value);
        Assert.Empty(_world.Map.Losses.Unacknowledged);
        Assert.Empty(Assert.Single(_world.Map.Losses.Records).Objects);
    }

    [Fact]
    public void The_names_of_unfound_objects_take_limited_room_in_the_map()
    {
        int before = _world.Map.Encode().Length;

        RecordUnfound([.. Enumerable.Range(0, 1000).Select(static i => $"{i}".PadRight(500, 'x'))]);

        Assert.InRange(_world.Map.Encode().Length - before, 1, LossHandler.MaxNameBytes);
        Assert.True(Assert.Single(_world.Map.Losses.Records).HasUnlistedObjects);
    }

    [Fact]
    public void The_records_of_a_pool_are_removed_with_it()
    {
        Accept(Observe());

        PoolRemove remove = new()
        {
            Name = "data",
            ConfirmName = "data",
            Confirm = true,
        };
        _world.Command(new Command { PoolRemove = remove });

        Assert.Empty(_world.Map.Losses.Records);
    }

    private ClusterObservation Observe(string state = "incomplete")
    {
        HealthInput input = RemedyExamples.CreateInput(_world, state);
        input.Pgs[0].Stat!.PendingLoss = LossKind.AllObjects;
        input.Pgs[0].Stat!.ReportedEpoch = _world.Map.Epoch.Value;
        return new ClusterObservation(input.Pgs, [], []);
    }

    private ChangeResult Accept(ClusterObservation seen, bool confirm = true, bool allObjects = true)
    {
        LossAccept accept = new()
        {
            Pgs = { $"{Pg}" },
            AllObjects = allObjects,
            Confirm = confirm,
        };
        Change change = _world.Change(new Command { LossAccept = accept });
        return SafetyPolicy.Check(_world.State, change, seen) ?? _world.Apply(change)[0];
    }

    private void RecordUnfound(params string[] names)
    {
        LossRecordUnfound record = new()
        {
            Pg = $"{Pg}",
            Delete = true,
            Count = (ulong)names.Length,
            Objects = { names.Select(static name => new LostObject("", name).ToWire()) },
        };
        _world.Command(new Command { LossRecordUnfound = record });
    }

    private void Acknowledge(uint epoch) =>
        _world.Command(new Command { LossAcknowledge = new() { ThroughEpoch = epoch } });

    private HealthCheck? FindCheck()
    {
        HealthReport report = HealthEvaluator.Evaluate(RemedyExamples.CreateInput(_world, "active+clean"));
        return report.Checks.SingleOrDefault(static check => check.Code == "DATA_LOST");
    }
}
