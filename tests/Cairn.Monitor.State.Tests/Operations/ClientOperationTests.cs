using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Tests.Volumes;
using Google.Protobuf;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Operations;

public sealed class ClientOperationTests
{
    private const int RunnerTimeoutSeconds = 12;

    private static readonly Caller Worker = new(2, "monitor");

    private readonly CatalogWorld _world = new();

    public ClientOperationTests()
    {
        Ok(_world.Create("db"));
        Ok(_world.Snapshot("db", "s"));
    }

    private OperationTable Table => _world.World.State.Operations;

    [Fact]
    public void A_successor_fences_the_silent_runner_and_completes_the_operation_with_its_job()
    {
        OperationAttempt first = BeginRestore();
        Ok(_world.Acquire(_world["db"].Key, _world["db"].Attachments[0]));
        _world.Advance(RunnerTimeoutSeconds);

        OperationAttempt second = Claim(first.Id);
        Assert.Empty(_world["db"].Attachments);
        Assert.Equal([first], Report(first).Dismissed);
        ResultAssert.Is(ErrorCode.VolumeInvalidated, Continue(first, Caller.Admin));

        Ok(Continue(second, Worker));
        Ok(_world.Finish(_world["db"]));
        Assert.Equal(OperationPhase.Completed, Table.Records[first.Id].Phase);
    }

    [Fact]
    public void A_runner_that_was_only_suspended_keeps_its_operation()
    {
        OperationAttempt import = Ok(_world.Begin("db", VolumeJobKind.ImportDiff)).Attempt;
        _world.Advance(RunnerTimeoutSeconds);
        Assert.Contains(
            $"cairn operation cancel {import.Id}",
            _world.GetHealth("OPERATION_FAILED"),
            StringComparison.Ordinal
        );

        Assert.Empty(Report(import).Dismissed);
        _world.Advance(1);
        Assert.Equal(OperationPhase.Running, Table.Records[import.Id].Phase);
    }

    [Fact]
    public void A_canceled_restore_ends_only_when_the_previous_content_and_size_are_back()
    {
        Ok(_world.Update("db", new() { Size = 2 * Size }));
        ulong id = BeginRestore().Id;
        Ok(_world.Operate(new() { Cancel = id }));
        ResultAssert.Is(ErrorCode.VolumeRestoring, _world.Open("db"));
        Assert.Equal(_world["db"].Record.Job.UndoSnapshot, _world["db"].Record.Job.Snapshot);

        Ok(Continue(Claim(id), Worker));
        Ok(_world.Finish(_world["db"]));
        Assert.Equal(OperationPhase.Canceled, Table.Records[id].Phase);
        Assert.Equal(2 * Size, _world["db"].Record.Size);
    }

    [Fact]
    public void A_copy_keeps_its_point_in_time_until_it_ends()
    {
        (ulong id, ulong snapshot) = BeginCopy();
        _world.Advance(45);

        ResultAssert.Is(ErrorCode.SnapshotNotFound, _world.Open("db", snapshot: $"{snapshot}"));
        Ok(
            _world.Run(
                "db",
                new()
                {
                    Open = new(),
                    Snapshot = $"{snapshot}",
                    Attempt = Claim(id),
                },
                Worker
            )
        );

        Ok(_world.Operate(new() { Cancel = id }));
        Assert.DoesNotContain(snapshot, _world.GetSnapshotIds(_world["db"]));
        ResultAssert.Is(ErrorCode.VolumeNotFound, _world.Open("copy"));
    }

    /// <summary>The runner has opened its source before the operation began, so that handle names no attempt.</summary>
    [Fact]
    public void Only_the_runner_of_a_copy_gets_its_expired_handle_on_the_source_back()
    {
        (ulong id, ulong snapshot) = BeginCopy();
        VolumeOpen open = new() { OpenedVersion = _world["db"].Record.Version };
        ChangeResult RegisterAgain(Caller by) => _world.Run("db", new() { Open = open, Snapshot = $"{snapshot}" }, by);

        _world.Expire(Caller.Admin);
        ResultAssert.Is(ErrorCode.SnapshotNotFound, RegisterAgain(Worker));
        Ok(RegisterAgain(Caller.Admin));

        // The snapshot stays hidden, and disappears with its last user.
        Ok(_world.Operate(new() { Cancel = id }));
        Ok(_world.RunAs(_world["db"].Key, _world["db"].Attachments.Single(), new() { Close = new() }));
        Assert.DoesNotContain(snapshot, _world.GetSnapshotIds(_world["db"]));
    }

    [Fact]
    public void A_delayed_checkpoint_does_not_replace_a_newer_one()
    {
        OperationAttempt attempt = BeginRestore();
        Ok(Update(attempt, OperationPhase.Running, new() { Sequence = 2, Offset = 8192 }));
        Ok(Update(attempt, OperationPhase.Running, new() { Sequence = 1, Offset = 4096 }));
        Assert.Equal(8192u, Table.Records[attempt.Id].Checkpoint.Offset);
    }

    [Fact]
    public void An_operation_that_kills_its_runners_fails_and_can_be_resumed()
    {
        ulong id = BeginRestore().Id;
        for (int i = 0; i < 4; i++)
        {
            _world.Advance(RunnerTimeoutSeconds);
            OperationUpdate samePosition = new()
            {
                Attempt = Claim(id),
                Phase = OperationPhase.Running,
                Checkpoint = new() { Sequence = (ulong)i + 1 },
            };
            Ok(_world.Operate(new() { Update = samePosition }, Worker));
        }

        _world.Advance(RunnerTimeoutSeconds);
        Assert.Empty(SelectWorkers());
        Assert.Contains($"cairn operation resume {id}", _world.GetHealth("OPERATION_FAILED"), StringComparison.Ordinal);

        Ok(_world.Operate(new() { Resume = id }));
        Assert.Single(SelectWorkers());
    }

    [Fact]
    public void A_runner_that_stays_blocked_is_in_health_with_its_reason()
    {
        OperationAttempt attempt = BeginRestore();
        for (int i = 0; i < 14; i++)
        {
            Report(attempt, "the pool is full");
            _world.Advance(5);
        }

        Assert.Contains("the pool is full", _world.GetHealth("OPERATION_STALLED"), StringComparison.Ordinal);
        Report(attempt);
        Assert.Equal("", _world.GetHealth("OPERATION_STALLED"));
    }

    [Fact]
    public void An_operation_that_stops_advancing_without_a_reason_names_its_backup_target()
    {
        OperationRequest verification = new() { Kind = OperationKind.BackupVerify, BackupTarget = "offsite" };
        OperationAttempt attempt = _world.Operate(new() { Start = verification }).OperationReply!.Attempt;
        Assert.Equal("", GetMessage());

        for (int i = 0; i < 7; i++)
        {
            Report(attempt);
            _world.Advance(5);
        }

        Assert.Contains("target 'offsite'", GetMessage(), StringComparison.Ordinal);
        Report(attempt, "the pool is full");
        Assert.Equal("the pool is full", GetMessage());

        string GetMessage() => _world.Operate(new() { List = new() }).OperationReply!.Operations[0].Message;
    }

    [Fact]
    public void Other_tenants_cannot_see_control_or_run_an_operation()
    {
        Caller outsider = _world.AddClient("outsider", "profile volumes-admin pool=gold");
        Caller neighbor = _world.AddClient("neighbor", "profile volumes pool=vms");
        OperationAttempt attempt = BeginRestore();
        _world.Advance(RunnerTimeoutSeconds);

        Assert.Empty(_world.Operate(new() { List = new() }, outsider).OperationReply!.Operations);
        ResultAssert.Is(ErrorCode.NotFound, _world.Operate(new() { Cancel = attempt.Id }, outsider));
        ResultAssert.Is(ErrorCode.PermissionDenied, _world.Operate(new() { Cancel = attempt.Id }, neighbor));
        ResultAssert.Is(ErrorCode.PermissionDenied, _world.Operate(new() { Claim = attempt }, neighbor));
        ResultAssert.Is(
            ErrorCode.PermissionDenied,
            _world.Operate(new() { Start = new() { Kind = OperationKind.Backup } }, neighbor)
        );
    }

    [Fact]
    public void No_worker_acts_for_an_owner_that_has_been_removed()
    {
        Caller thief = _world.AddClient("thief", "profile volumes pool=vms");
        ulong id = BeginRestore(thief).Id;
        _world.Advance(RunnerTimeoutSeconds);
        Ok(_world.World.Command(new Command { AuthRemove = new() { Entity = thief.Entity } }));
        _world.AddClient("thief", "profile volumes pool=vms");

        Assert.Empty(SelectWorkers());
        _world.Advance(1);
        Assert.Equal(OperationPhase.Failed, Table.Records[id].Phase);
    }

    [Fact]
    public void A_job_that_returns_from_the_trash_waits_for_a_person()
    {
        BeginRestore();
        Ok(_world.Remove("db", force: true));
        Assert.Empty(Table.Active);

        Ok(_world.Run("db", new() { Undelete = new() }));
        Assert.Equal(OperationPhase.Interrupted, Assert.Single(Table.Active).Phase);
        Assert.Equal(Caller.Admin.Entity, Table.Active[0].Owner);
    }

    [Fact]
    public void Recovered_monitors_do_not_continue_a_saved_operation()
    {
        BeginRestore();
        _world.Advance(RunnerTimeoutSeconds);
        _world.Recover(_world.World.State);
        Assert.Empty(SelectWorkers());
    }

    [Fact]
    public void Recovered_monitors_do_not_reuse_the_ID_of_a_lost_operation()
    {
        MonitorState backup = _world.World.State;
        ulong lost = BeginRestore().Id;
        _world.Recover(backup);
        Assert.True(Table.NextId > lost);
    }

    [Fact]
    public void Resuming_does_not_lend_an_administrators_rights_to_a_tenants_request()
    {
        Caller tenant = _world.AddClient("tenant", "profile volumes pool=vms");
        (ulong id, _) = BeginCopy(by: tenant);
        OperationUpdate failure = new() { Attempt = Table.Records[id].CurrentAttempt, Phase = OperationPhase.Failed };
        Ok(_world.Operate(new() { Update = failure }, tenant));

        Ok(_world.Operate(new() { Resume = id }));
        Assert.Equal(tenant.Entity, Assert.Single(SelectWorkers()).Owner);
    }

    [Fact]
    public void The_source_of_a_queued_copy_is_in_use_until_its_manager_cancels_the_copy()
    {
        Caller manager = _world.AddClient("manager", "profile volumes-admin pool=vms");
        (ulong id, _) = BeginCopy("gold/copy");
        _world.Advance(45);

        ResultAssert.Is(ErrorCode.VolumeInUse, _world.Remove("db"));
        ResultAssert.Is(ErrorCode.VolumeInUse, _world.Move("db", "gold/db"));
        Ok(_world.Operate(new() { Cancel = id }, manager));
        Ok(_world.Remove("db"));
    }

    [Fact]
    public void The_owner_of_a_copy_can_cancel_it_after_losing_access_to_the_source()
    {
        const string Destination = "profile volumes pool=gold";
        Caller owner = _world.AddClient("owner", $"profile volumes pool=vms, {Destination}");
        (ulong id, _) = BeginCopy("gold/copy", owner);
        _world.Advance(45);
        Capabilities caps = new() { Mon = Destination, Osd = Destination };
        Ok(
            _world.World.Command(
                new Command
                {
                    AuthCaps = new() { Entity = owner.Entity, Caps = caps },
                }
            )
        );

        Ok(_world.Operate(new() { Cancel = id }, owner));
    }

    [Fact]
    public void The_source_of_a_copy_is_in_use_before_its_new_runner_has_opened_it()
    {
        (ulong id, _) = BeginCopy();
        _world.Advance(45);
        Claim(id);

        ResultAssert.Is(ErrorCode.VolumeInUse, _world.Remove("db"));
    }

    [Fact]
    public void An_import_does_not_replace_a_queued_copy()
    {
        BeginCopy();
        _world.Advance(45);
        ResultAssert.Is(
            ErrorCode.VolumeExists,
            _world.Run(
                "copy",
                new()
                {
                    Create = new() { Size = Size, Import = new() },
                }
            )
        );
    }

    [Fact]
    public void Other_operations_leave_a_worker_for_a_restore()
    {
        for (int i = 0; i < WorkerPolicy.MaxWorkers; i++)
        {
            Ok(_world.Create($"v{i}"));
            Ok(_world.Move($"v{i}", $"gold/v{i}", steps: 1));
        }

        ulong id = BeginRestore().Id;
        _world.Advance(RunnerTimeoutSeconds);
        Assert.Contains(SelectWorkers(), operation => operation.Id == id);
    }

    [Fact]
    public void Blocked_operations_give_up_their_workers_and_stay_in_health()
    {
        List<OperationAttempt> blocked = [];
        for (int i = 0; i < WorkerPolicy.MaxWorkersPerOwner; i++)
        {
            Ok(_world.Create($"v{i}"));
            Ok(_world.Snapshot($"v{i}", "s"));
            OperationAttempt begun = Ok(_world.Begin($"v{i}", VolumeJobKind.Restore, "s")).Attempt;
            Ok(Update(begun, OperationPhase.Interrupted, new()));
            blocked.Add(Claim(begun.Id));
        }

        ulong waiting = BeginRestore().Id;
        var reports = blocked.Select(static a => new OperationReport { Attempt = a, WaitReason = "the pool is full" });
        for (int i = 0; i < 14; i++)
        {
            Ok(_world.Operate(new() { Heartbeat = new() { Reports = { reports } } }, Worker));
            _world.Advance(5);
        }

        OperationRecord[] working = [.. Table.Active.Where(static o => o.Phase == OperationPhase.Running)];
        Assert.Contains(WorkerPolicy.Select(_world.World.State, working), operation => operation.Id == waiting);
        Assert.Contains("the pool is full", _world.GetHealth("OPERATION_STALLED"), StringComparison.Ordinal);
    }

    [Fact]
    public void A_shrink_waits_for_a_writer_that_has_come_first()
    {
        Ok(_world.Begin("db", VolumeJobKind.Shrink));
        _world.Advance(RunnerTimeoutSeconds);
        Ok(_world.OpenAndLock("db", new Caller(3, "guest")));
        Assert.Empty(SelectWorkers());
    }

    [Fact]
    public void Only_those_who_may_scrub_start_or_control_a_scrub_and_it_keeps_its_owner()
    {
        Caller owner = _world.AddClient("owner", "profile operator", osdCaps: "");
        Caller colleague = _world.AddClient("colleague", "profile operator", osdCaps: "");
        Caller writer = _world.AddClient("writer", "allow rw");
        OperationRequest scrub = new() { Kind = OperationKind.Scrub, Successor = OperationSuccessor.Worker };
        ResultAssert.Is(ErrorCode.PermissionDenied, _world.Operate(new() { Start = scrub }, writer));

        OperationAttempt attempt = _world.Operate(new() { Start = scrub }, owner).OperationReply!.Attempt;
        Ok(
            _world.Operate(
                new()
                {
                    Update = new() { Attempt = attempt, Phase = OperationPhase.Failed },
                },
                owner
            )
        );

        ResultAssert.Is(ErrorCode.PermissionDenied, _world.Operate(new() { Resume = attempt.Id }, writer));
        Ok(_world.Operate(new() { Resume = attempt.Id }, colleague));
        Assert.Equal(owner.Entity, Assert.Single(SelectWorkers()).Owner);
    }

    [Fact]
    public void A_failed_pass_is_reported_until_a_retry_has_succeeded()
    {
        OperationCheckpoint checkpoint = new() { Sequence = 1, Cursor = ByteString.CopyFromUtf8("bucket") };
        Ok(Update(StartPass().Attempt, OperationPhase.Failed, checkpoint));

        OperationReply retry = StartPass();
        Assert.Equal(checkpoint, retry.Checkpoint);
        Assert.NotEmpty(_world.GetHealth("OPERATION_FAILED"));

        Ok(Update(retry.Attempt, OperationPhase.Failed, checkpoint));
        Ok(_world.Operate(new() { Resume = retry.Attempt.Id }));
        Assert.NotEmpty(_world.GetHealth("OPERATION_FAILED"));

        Ok(Update(StartPass().Attempt, OperationPhase.Completed, checkpoint));
        Assert.Null(StartPass().Checkpoint);
        Assert.Empty(_world.GetHealth("OPERATION_FAILED"));
    }

    [Fact]
    public void A_cursor_is_hidden_from_those_who_cannot_run_its_operation()
    {
        Caller viewer = _world.AddClient("viewer", "profile viewer", osdCaps: "");
        OperationAttempt pass = StartPass().Attempt;
        OperationCheckpoint checkpoint = new() { Sequence = 1, Cursor = ByteString.CopyFromUtf8("private/key") };
        Ok(Update(pass, OperationPhase.Running, checkpoint));

        Assert.Null(ReadCheckpoint(new OperationQuery(), viewer));
        Assert.Null(ReadCheckpoint(new OperationQuery { Id = pass.Id }, viewer));
        Assert.Equal(checkpoint, ReadCheckpoint(new OperationQuery(), Caller.Admin));

        OperationCheckpoint? ReadCheckpoint(OperationQuery query, Caller by) =>
            Assert.Single(_world.Operate(new() { List = query }, by).OperationReply!.Operations).Record.Checkpoint;
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_repeated_export_keeps_its_ID_only_if_it_writes_the_same_data(bool isDiff)
    {
        OperationRequest export = new()
        {
            Kind = OperationKind.Export,
            Volume = new OperationVolume { Pool = Vms, Id = _world["db"].Key.Id },
            File = "/db.raw",
            Key = "host:/db.raw",
        };
        ulong first = _world.Operate(new() { Start = export.Clone() }).OperationReply!.Attempt.Id;
        _world.Advance(RunnerTimeoutSeconds);

        export.AddOption(OperationRequest.DiffOption, $"{isDiff}");
        ulong second = _world.Operate(new() { Start = export }).OperationReply!.Attempt.Id;

        Assert.Equal(isDiff, second != first);
    }

    private OperationReply StartPass()
    {
        OperationRequest pass = new()
        {
            Kind = OperationKind.S3Maintenance,
            Key = "all",
            Successor = OperationSuccessor.Service,
            Expendable = true,
        };
        ChangeResult result = _world.Operate(new() { Start = pass });
        Ok(result);
        return result.OperationReply!;
    }

    private List<OperationRecord> SelectWorkers() => WorkerPolicy.Select(_world.World.State, working: []);

    private OperationAttempt BeginRestore(Caller? by = null) =>
        Ok(_world.Begin("db", VolumeJobKind.Restore, "s", by)).Attempt;

    private (ulong Id, ulong Snapshot) BeginCopy(string path = "copy", Caller? by = null)
    {
        ulong snapshot = Ok(_world.Run("db", new() { SnapshotCreate = new() { ReadOnly = true } }, by)).Snapshot;
        OperationVolume source = new()
        {
            Pool = Vms,
            Id = _world["db"].Key.Id,
            Snapshot = snapshot,
        };
        VolumeCommand copy = new()
        {
            Create = new() { Size = Size, Import = new() },
            Operation = new() { Kind = OperationKind.Copy, Source = source },
        };
        return (Ok(_world.Run(path, copy, by)).Attempt.Id, snapshot);
    }

    private ChangeResult Continue(OperationAttempt attempt, Caller by) =>
        _world.Run("db", new() { ContinueJob = new(), Attempt = attempt }, by);

    private ChangeResult Update(OperationAttempt attempt, OperationPhase phase, OperationCheckpoint checkpoint) =>
        _world.Operate(
            new()
            {
                Update = new()
                {
                    Attempt = attempt,
                    Phase = phase,
                    Checkpoint = checkpoint,
                },
            }
        );

    private OperationAttempt Claim(ulong id)
    {
        ChangeResult result = _world.Operate(new() { Claim = Table.Records[id].CurrentAttempt }, Worker);
        Ok(result);
        return result.OperationReply!.Attempt;
    }

    private OperationReply Report(OperationAttempt attempt, string waitReason = "")
    {
        OperationReport report = new() { Attempt = attempt, WaitReason = waitReason };
        return _world.Operate(new() { Heartbeat = new() { Reports = { report } } }).OperationReply!;
    }
}
