using System.Collections.Concurrent;
using System.Security.Cryptography;
using Cairn.Admin;
using Cairn.Backups.Operations;
using Cairn.Backups.Verification;
using Cairn.BackupService;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Backups.Tests;

/// <summary>Tests backups, verifications and restores as operations: who continues them, and how they end.</summary>
[Soak]
public sealed class BackupOperationTests(BackupFixture fixture) : IClassFixture<BackupFixture>, IAsyncLifetime
{
    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];
    private readonly byte[] _data = RandomNumberGenerator.GetBytes(4096);
    private readonly ConcurrentQueue<string> _notices = new();
    private CairnAdmin _admin = null!;
    private BackupCatalog _catalog = null!;
    private VolumeInfo _volume = null!;

    private InProcessCluster Cluster => fixture.Cluster;

    private string Location => Path.Combine(Cluster.DataDirectory, _name);

    public async ValueTask InitializeAsync()
    {
        _admin = new CairnAdmin(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"), _notices.Enqueue);
        _catalog = await _admin.Backups.OpenAsync(create: true);
        Directory.CreateDirectory(Location);
        await _catalog.AddTargetAsync(_name, new BackupLocation(Location));

        // The volume has data in two segments.
        _volume = await fixture.Pool.CreateAsync(_name, SegmentMap.Bytes + _data.Length);
        await using Volume volume = await fixture.Pool.OpenAsync(_name);
        await volume.WriteAsync(0, _data);
        await volume.WriteAsync(SegmentMap.Bytes, _data);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (BackupPolicy policy in await _catalog.ListPoliciesAsync())
        {
            await _catalog.RemovePolicyAsync(policy.Name);
        }

        await _admin.DisposeAsync();
    }

    [Fact]
    public async Task Workers_back_up_to_a_bucket_verify_it_and_continue_a_restore_at_its_checkpoint()
    {
        using MemoryBucket bucket = await UseBucketAsync();
        CliResult left = await Cluster.TryCairnAsync("backup", "create", _name, $"{_volume}", "--no-wait");
        Assert.Contains("can include later writes", left.Error);
        OperationRecord backup = await ExpectAsync(OperationPhase.Completed);
        Assert.DoesNotContain(Cluster.Address, $"{backup.Request}");
        await Cluster.CairnAsync("backup", "verify", _name, "--no-wait");
        Assert.Contains("1 of 1", (await ExpectAsync(OperationPhase.Completed)).Outcome);

        // The first attempt has copied the first segment.
        using BackupRepository source = await _catalog.OpenTargetAsync(_name);
        BackupInfo stored = await source.ListAsync().SingleAsync();
        OperationRequest request = BackupRequests.ForRestore(_name, await ReadTargetAsync(), stored.Id);
        request.Successor = OperationSuccessor.Worker;
        var job = await RestoreJob.BeginAsync(
            request,
            stored,
            fixture.Pool,
            $"{_name}-2",
            new RestoreOptions(),
            default
        );
        await job.Volume.WriteAsync(0, _data);
        job.Run.SetCheckpoint(new OperationCheckpoint { Offset = SegmentMap.Bytes });
        ConcurrentQueue<string> read = new();
        bucket.OnRequest = key =>
        {
            read.Enqueue(Path.GetFileName(key));
            return Task.CompletedTask;
        };
        await job.CloseAsync();

        await ExpectAsync(OperationPhase.Completed);
        Assert.DoesNotContain("0.index", read);
        await AssertRestoredAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_worker_refuses_a_directory_or_a_cluster_whatever_the_request_says(bool isCluster)
    {
        if (isCluster)
        {
            await _admin.Backups.RemoveTargetAsync(_name);
            await _catalog.AddClusterTargetAsync(_name, Cluster.ConfPath, "client.admin", "vms");
        }

        await QueueBackupAsync(OperationSuccessor.Worker);

        OperationRecord failed = await ExpectAsync(OperationPhase.Failed);
        Assert.Equal((uint)ErrorCode.PermissionDenied, failed.ErrorNumber);
        Assert.Empty(await fixture.Pool.Snapshots.ListAsync(_name));
    }

    [Fact]
    public async Task Without_a_successor_no_wait_starts_nothing_and_a_restore_is_resumed_locally()
    {
        CliResult refused = await Cluster.TryCairnAsync("backup", "create", _name, $"{_volume}", "--no-wait");
        ErrorAssert.Printed(ErrorCode.NotSupported, refused.Error, "no backup service is running");
        Assert.Empty(await ListAsync());

        var backup = await _admin.Backups.BeginBackupAsync(_name, _volume);
        BackupResult result = Assert.Single(await backup.RunAsync(new()));
        var restore = await _admin.Backups.BeginRestoreAsync(_name, result.Backup.Id, fixture.Pool, $"{_name}-2");
        await restore.LeaveToClusterAsync();
        await ExpectAsync(OperationPhase.Interrupted);

        await Cluster.CairnAsync("operation", "resume", $"{restore.Id}");
        await AssertRestoredAsync();
    }

    [Fact]
    public async Task A_backup_cannot_be_removed_until_its_restore_has_ended()
    {
        var backup = await _admin.Backups.BeginBackupAsync(_name, _volume);
        string id = Assert.Single(await backup.RunAsync(new())).Backup.Id;
        var restore = await _admin.Backups.BeginRestoreAsync(_name, id, fixture.Pool, $"{_name}-2");
        await restore.LeaveToClusterAsync();

        CliResult refused = await Cluster.TryCairnAsync("backup", "rm", _name, id);
        ErrorAssert.Printed(ErrorCode.InUse, refused.Error, $"cairn operation cancel {restore.Id}");

        await Cluster.CairnAsync("operation", "cancel", $"{restore.Id}");
        await Cluster.CairnAsync("backup", "rm", _name, id);
    }

    [Fact]
    public async Task A_backup_does_not_expire_until_its_restore_has_ended()
    {
        await Cluster.CairnAsync("backup", "policy", "add", _name, _name, "yearly=1", "--from", $"{_volume}");

        // The rule retains the first backup, and the newest one is always retained.
        await RunPolicyAsync();
        string needed = await RunPolicyAsync();
        var restore = await _admin.Backups.BeginRestoreAsync(_name, needed, fixture.Pool, $"{_name}-2");

        await RunPolicyAsync();
        using BackupRepository target = await _catalog.OpenTargetAsync(_name);
        Assert.Equal(3, await target.ListAsync().CountAsync());
        await restore.RunAsync(new());
        await AssertRestoredAsync();

        await RunPolicyAsync();
        Assert.Equal(2, await target.ListAsync().CountAsync());
    }

    [Fact]
    public async Task A_backup_waits_for_a_canceled_one_that_has_not_stopped_yet()
    {
        var first = await _admin.Backups.BeginBackupAsync(_name, _volume);
        await Cluster.CairnAsync("operation", "cancel", $"{first.Id}");

        var beginning = _admin.Backups.BeginBackupAsync(_name, _volume);
        await Hang.UntilAsync(() =>
            Task.FromResult(beginning.IsCompleted || _notices.Any(static n => n.Contains("another backup")))
        );
        Assert.False(beginning.IsCompleted);

        await first.LeaveToClusterAsync();
        var second = await beginning;
        Assert.Single(await second.RunAsync(new()));
    }

    [Theory]
    [InlineData("target")]
    [InlineData("volume")]
    public async Task A_failed_backup_ends_with_the_removal_of_its(string removed)
    {
        await FailBackupAsync();

        await Cluster.CairnAsync(
            removed == "target" ? ["backup", "target", "rm", _name] : ["volume", "rm", $"{_volume}"]
        );

        await ExpectAsync(OperationPhase.Canceled);
    }

    [Theory]
    [InlineData("", OperationPhase.Completed)]
    [InlineData("-other", OperationPhase.Failed)]
    public async Task A_failed_backup_is_resumed_on_a_replaced_target_only_at_the_same_location(
        string suffix,
        OperationPhase expected
    )
    {
        OperationRecord failed = await FailBackupAsync();
        Directory.CreateDirectory(Location + suffix);
        await _catalog.AddTargetAsync(_name, new BackupLocation(Location + suffix), replace: true);

        await Cluster.TryCairnAsync("operation", "resume", $"{failed.Id}");

        await ExpectAsync(expected);
    }

    [Fact]
    public async Task A_policy_that_fails_neither_adds_a_failed_operation_nor_replaces_a_manual_one()
    {
        OperationRecord manual = await FailBackupAsync();
        await using InProcessService service = await StartServiceAsync("daily=1");

        await Hang.UntilAsync(ListAsync, static all => all.Count > 1);
        await ExpectAsync(OperationPhase.Aborted);
        Assert.Equal(manual, (await ListAsync())[0]);
    }

    [Fact]
    public async Task The_service_continues_a_manual_backup_which_belongs_to_no_policy()
    {
        await using InProcessService service = await StartServiceAsync("10s=1");
        await Hang.UntilAsync(() => _admin.Cluster.ListServicesAsync(), static all => all.Count > 0);

        var backup = await _admin.Backups.BeginBackupAsync(_name, _volume, needsSuccessor: true);
        await backup.LeaveToClusterAsync();
        await Cluster.CairnAsync("operation", "wait", $"{backup.Id}");

        using BackupRepository target = await _catalog.OpenTargetAsync(_name);
        Assert.Single(await target.ListAsync().ToListAsync(), static b => b is { IsComplete: true, Policy: "" });
    }

    [Fact]
    public async Task Canceling_a_run_of_a_policy_is_remembered_and_is_not_a_failure()
    {
        using MemoryBucket bucket = await UseBucketAsync();
        bucket.OnRequest = static _ => new TaskCompletionSource().Task;
        await using InProcessService service = await StartServiceAsync("daily=1");
        await Hang.UntilAsync(ListAsync, static all => all.Count > 0);
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync(BackupCatalog.PoolName);
        await pool.CreateAsync(BackupScheduler.StatusObject, exclusive: false);
        string key = BackupScheduler.GetStatusKey((await _catalog.ReadAsync(default)).Policies[_name], _volume);

        await Cluster.CairnAsync("operation", "cancel", $"{(await ListAsync())[0].Id}");

        var records = await Hang.UntilAsync(
            () => pool.GetOmapAsync(BackupScheduler.StatusObject, [key]),
            static found => found.Count > 0
        );
        StatusRecord status = StatusRecord.Parser.ParseFrom(records[key]);
        Assert.NotEqual(0, status.CanceledUnixMs);
        Assert.Equal("", status.Error);
    }

    [Fact]
    public async Task Damage_fails_a_verification_and_a_wrong_ID_aborts_it_and_a_reader_records_none()
    {
        await Cluster.CairnAsync("backup", "create", _name, $"{_volume}");
        await Cluster.CairnAsync("auth", "add", $"client.{_name}", "mon", "allow r", "osd", "allow r");
        await Cluster.CairnAsync("auth", "issue", $"client.{_name}");
        await Cluster.CairnAsync("backup", "verify", _name, "--id", _name);
        Assert.Single(await ListAsync());

        await Cluster.TryCairnAsync("backup", "verify", _name, "0123456789abcdef-00000001-01234567");
        await ExpectAsync(OperationPhase.Aborted);

        File.Delete(Directory.GetFiles(Location, "0.0", SearchOption.AllDirectories).Single());
        await Cluster.TryCairnAsync("backup", "verify", _name);
        Assert.Contains("0.0 is missing", (await ExpectAsync(OperationPhase.Failed)).Outcome);
    }

    [Fact]
    public async Task A_verification_reports_each_segment_and_a_deletion_each_file()
    {
        await Cluster.CairnAsync("backup", "create", _name, $"{_volume}");
        using BackupRepository source = await _catalog.OpenTargetAsync(_name);
        ConcurrentQueue<long> percentages = new();
        VerificationProgress progress = new(caller: null, (done, total, _) => percentages.Enqueue(100 * done / total));

        BackupVerification verified = await source.VerifyAndTrackAsync([], progress, default).SingleAsync();
        Assert.Equal([0L, 50L, 100L], percentages.Distinct());

        BackupChain chain = source.GetChain(verified.Backup.Id);
        await chain.RemoveAsync(verified.Backup.Name, default);
        string[] packs = Directory.GetFiles(Location, "?.0", SearchOption.AllDirectories);
        ConcurrentQueue<int> remainingAtEachStep = new();
        chain.OnStep = () => remainingAtEachStep.Enqueue(packs.Count(File.Exists));

        await chain.CollectAsync(default);

        Assert.Equal(2, packs.Length);
        Assert.True(remainingAtEachStep.Count(remaining => remaining < packs.Length) >= packs.Length);
    }

    private Task<TargetRecord> ReadTargetAsync() => _catalog.ReadTargetAsync(_name, default);

    /// <returns>The ID of the new backup.</returns>
    private async Task<string> RunPolicyAsync()
    {
        TargetRecord target = await ReadTargetAsync();
        BackupOrder order = new(_name, target, [_volume]) { Policy = _name };
        OperationRequest request = BackupRequests.ForPolicy(order);

        IReadOnlyList<BackupResult> results = [];
        await using OperationRun run = await _catalog.Operations.StartAsync(request, default);
        await run.RunAsync(BackUpAsync, default);
        return Assert.Single(results).Backup.Id;

        async Task BackUpAsync(CancellationToken token) =>
            results = await new BackupRun(_catalog, order, run).RunAsync(token);
    }

    private async Task<MemoryBucket> UseBucketAsync()
    {
        MemoryBucket bucket = new(Cluster.Address);
        await _catalog.AddTargetAsync(_name, bucket.Location, replace: true);
        return bucket;
    }

    private async Task QueueBackupAsync(OperationSuccessor successor)
    {
        OperationRequest request = BackupRequests.ForBackup(new(_name, await ReadTargetAsync(), [_volume]));
        request.Successor = successor;
        OperationRun run = await _catalog.Operations.StartAsync(request, default);
        await run.DisposeAsync();
    }

    private async Task<OperationRecord> FailBackupAsync()
    {
        Directory.Delete(Location, recursive: true);
        await Cluster.TryCairnAsync("backup", "create", _name, $"{_volume}");
        return await ExpectAsync(OperationPhase.Failed);
    }

    private async Task<InProcessService> StartServiceAsync(string rule)
    {
        await Cluster.CairnAsync("backup", "policy", "add", _name, _name, rule, "--from", $"{_volume}");
        await Cluster.CairnAsync("backup", "setup");
        return InProcessService.Start(BackupCommandLine.Build(), "--conf", Cluster.ConfPath);
    }

    /// <summary>Lists this test's operations, oldest first.</summary>
    private async Task<List<OperationRecord>> ListAsync()
    {
        List<OperationStatus> all = await _catalog.Operations.ListAsync(new OperationQuery(), default);
        return [.. all.Select(static status => status.Record).Where(record => record.Request.BackupTarget == _name)];
    }

    /// <summary>Waits until the newest operation has ended or needs a person, and checks its phase.</summary>
    private async Task<OperationRecord> ExpectAsync(OperationPhase phase)
    {
        List<OperationRecord> all = await Hang.UntilAsync(ListAsync, static all =>
            all[^1].HasEnded || all[^1].IsHalted
        );
        Assert.True(all[^1].Phase == phase, $"expected {phase}, but found {all[^1]}");
        return all[^1];
    }

    private async Task AssertRestoredAsync()
    {
        await using Volume restored = await fixture.Pool.OpenAsync($"{_name}-2");
        byte[] content = new byte[_data.Length];
        await restored.ReadAsync(0, content);
        Assert.Equal(_data, content);
        await restored.ReadAsync(SegmentMap.Bytes, content);
        Assert.Equal(_data, content);
    }
}
