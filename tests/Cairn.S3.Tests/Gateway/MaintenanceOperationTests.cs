using System.Text.Json.Nodes;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Maintenance;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Metrics;
using Cairn.S3.Maintenance;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Tests the jobs of maintenance, and how gateways share them through the operation table.</summary>
public sealed class MaintenanceOperationTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    /// <summary>An object of this size has a piece in the data pool.</summary>
    private static readonly string Large = new('x', 5000);

    private static long NowMs => TimeProvider.System.GetUtcNow().ToUnixTimeMilliseconds();

    [Theory]
    [InlineData(true, "a b")]
    [InlineData(false, "")]
    public async Task A_queued_pass_continues_after_its_key_unless_the_bucket_is_another(bool isSame, string kept)
    {
        await Task.WhenAll(PutAsync("a", "x"), PutAsync("b", "x"), PutAsync("c", "x"));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        MaintenancePartition partition = MaintenancePartition.Of(MaintenanceKind.Lifecycle, bucket.Record);
        OperationRun run = await StartPassAsync(cluster, partition);
        await ExpireAsync(bucket, "");
        BucketPosition position = new()
        {
            BucketId = isSame ? bucket.Record.Id : "removed",
            Stage = MaintenanceStage.Versions,
            After = "b",
        };
        MaintenanceCursor cursor = new() { Buckets = { position } };
        run.SetCheckpoint(new OperationCheckpoint { Cursor = cursor.ToByteString() });

        OperationRecord pass = await HandOverAsync(cluster, partition, run);

        Assert.Equal(OperationPhase.Completed, pass.Phase);
        Assert.Equal(kept, string.Join(' ', await ListKeysAsync()));
    }

    [Fact]
    public async Task A_gateway_that_stops_leaves_its_position_in_the_checkpoint()
    {
        await EnableVersioningAsync();
        await Task.WhenAll(PutAsync("a", "x"), PutAsync("b", "x"), PutAsync("c", "x"));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        using CancellationTokenSource stopping = new();
        int markers = 0;
        Bucket bucket = await OpenBucketAsync(cluster, new() { NewId = StopAtSecondMarker });
        MaintenancePartition partition = MaintenancePartition.Of(MaintenanceKind.Lifecycle, bucket.Record);
        OperationRun run = await StartPassAsync(cluster, partition);
        await ExpireAsync(bucket, "a", "b", "c");

        MaintenanceSettings settings = CreateSettings(bucket.Store);
        using SliceQueue queue = new(settings.Time);
        MaintenancePass pass = new(settings, partition, queue, new BacklogReporter(settings), run);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => pass.RunAsync(stopping.Token));

        MaintenanceCursor cursor = MaintenanceCursor.Parser.ParseFrom(run.Checkpoint.Cursor);
        BucketPosition position = cursor.Buckets.Single(p => p.BucketId == bucket.Record.Id);
        Assert.Matches("^[ab]$", position.After);
        Assert.Contains("c", await ListKeysAsync());

        await HandOverAsync(cluster, partition, run);
        Assert.Empty(await ListKeysAsync());

        string StopAtSecondMarker()
        {
            if (++markers == 2)
            {
                stopping.Cancel();
            }

            return $"{Guid.NewGuid():N}";
        }
    }

    [Fact]
    public async Task Garbage_is_counted_and_collected_in_slices_that_another_job_continues()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await CreateGarbageAsync("a", "b", "c");
        Bucket bucket = await OpenBucketAsync(cluster, new() { SliceEntries = 2, GarbageDelay = TimeSpan.Zero });

        IMaintenanceJob first = await SurveyAsync(bucket, MaintenanceKind.Garbage);
        Assert.Equal((3, 3 * Large.Length), (first.Backlog.Count, first.Backlog.Bytes));

        // The first slice looks for finished uploads.
        Assert.True(await first.RunSliceAsync(default));
        Assert.True(await first.RunSliceAsync(default));
        Assert.Equal((1, Large.Length), (first.Backlog.Count, first.Backlog.Bytes));

        // The second job does not return to the keys that the first has passed.
        await CreateGarbageAsync("a");
        await FinishAsync(await SurveyAsync(bucket, MaintenanceKind.Garbage, first.Position));
        Assert.Single(await ListPiecesAsync(cluster));
    }

    [Fact]
    public async Task Neither_job_reads_the_objects_outside_the_prefixes_of_the_rules()
    {
        await Task.WhenAll(PutAsync("a/1", Large), PutAsync("z/1", Large));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new() { GarbageDelay = TimeSpan.Zero });
        string index = $"index.{bucket.Record.Id}";
        const string DamagedEntry = "cmiddle\0";
        await ExpireAsync(bucket, "z/", "a/");
        await bucket.Store.Pool.SetOmapAsync(index, [new(DamagedEntry, new byte[] { 0xff })]);
        try
        {
            await FinishAsync(await SurveyAsync(bucket, MaintenanceKind.Lifecycle));
            await FinishAsync(await SurveyAsync(bucket, MaintenanceKind.Garbage));
        }
        finally
        {
            await bucket.Store.Pool.RemoveOmapKeysAsync(index, [DamagedEntry]);
        }

        Assert.Empty(await ListPiecesAsync(cluster));
        Assert.False((await SurveyAsync(bucket, MaintenanceKind.Lifecycle)).IsDue);

        // A time that a wrong clock has written does not postpone the next pass.
        await LifecycleTime.WriteAsync(bucket, long.MaxValue, default);
        IMaintenanceJob next = await SurveyAsync(bucket, MaintenanceKind.Lifecycle);
        await LifecycleTime.WriteAsync(bucket, NowMs, default);
        Assert.True(next.IsDue);
    }

    [Fact]
    public async Task Nothing_expires_until_a_loss_of_the_catalog_has_been_acknowledged()
    {
        await PutAsync("a", "x");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        MaintenancePartition partition = MaintenancePartition.Of(MaintenanceKind.Lifecycle, bucket.Record);
        string pg = $"{bucket.Store.Pool.PoolId}.0";
        await using (await RecordedLoss.CreateAsync(S3.Cluster, cluster, pg, new("", "catalog")))
        {
            await ExpireAsync(bucket, "");
            await HandOverAsync(cluster, partition, await StartPassAsync(cluster, partition));

            Assert.Equal(["a"], await ListKeysAsync());
            string report = await S3.Cluster.CairnAsync("loss", "ls");
            Assert.Contains("the S3 catalog was lost", report, StringComparison.Ordinal);
            Assert.Contains("are suspended", report, StringComparison.Ordinal);
            CliResult refused = await S3.Cluster.TryCairnAsync("s3", "gc", "run", "--now");
            Assert.NotEqual(0, refused.ExitCode);
        }

        await cluster.RefreshMapAsync();
        await HandOverAsync(cluster, partition, await StartPassAsync(cluster, partition));
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task A_damaged_bucket_fails_the_pass_which_can_be_resumed_after_the_repair()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext pool = await cluster.OpenPoolAsync("s3");
        Bucket bucket = await OpenBucketAsync(cluster, new());
        MaintenancePartition partition = MaintenancePartition.Of(MaintenanceKind.Garbage, bucket.Record);
        string index = $"index.{bucket.Record.Id}";
        const string GarbageEntry = "gkey\0id";
        OperationRun run = await StartPassAsync(cluster, partition);
        await pool.SetOmapAsync(index, [new(GarbageEntry, new byte[] { 0xff })]);

        OperationRecord failed = await HandOverAsync(cluster, partition, run);
        await pool.RemoveOmapKeysAsync(index, [GarbageEntry]);
        Assert.Equal(OperationPhase.Failed, failed.Phase);
        Assert.Contains(Name, failed.Outcome);

        await MonitorOperationChannel.For(cluster).SendAsync(new() { Resume = run.Id }, default);
        OperationRecord resumed = await HandOverAsync(cluster, partition, run);
        Assert.Equal(OperationPhase.Completed, resumed.Phase);
    }

    [Fact]
    public async Task Lifecycle_rules_that_have_failed_are_retried_by_the_next_pass()
    {
        await PutAsync("a", "x");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext pool = await cluster.OpenPoolAsync("s3");
        Bucket bucket = await OpenBucketAsync(cluster, new());
        MaintenancePartition partition = MaintenancePartition.Of(MaintenanceKind.Lifecycle, bucket.Record);
        string index = $"index.{bucket.Record.Id}";
        const string VersionEntry = "ckey\0id";
        OperationRun run = await StartPassAsync(cluster, partition);
        await ExpireAsync(bucket, "");
        await pool.SetOmapAsync(index, [new(VersionEntry, new byte[] { 0xff })]);

        OperationRecord failed = await HandOverAsync(cluster, partition, run);
        await pool.RemoveOmapKeysAsync(index, [VersionEntry]);
        Assert.Equal(OperationPhase.Failed, failed.Phase);

        OperationRecord retried = await HandOverAsync(cluster, partition, await StartPassAsync(cluster, partition));
        Assert.Equal(OperationPhase.Completed, retried.Phase);
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task A_partition_without_work_gets_no_operation()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        MaintenancePartition partition = MaintenancePartition.Of(MaintenanceKind.Lifecycle, bucket.Record);
        MonitorOperationChannel unusable = new(static (_, _) => throw new InvalidOperationException(), cluster.Time);
        MaintenanceSettings settings = CreateSettings(bucket.Store);
        BacklogReporter reporter = new(settings);
        using S3MaintenanceLoop gateway = new(settings, unusable, reporter);

        await gateway.VisitAsync(partition, unfinished: null, default);

        Assert.True(reporter.IsRecent(partition));
    }

    [Fact]
    public async Task A_gateway_only_reads_the_table_while_other_gateways_run_the_passes()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();

        // By this clock, no partition has been surveyed recently.
        Bucket bucket = await OpenBucketAsync(cluster, new() { GetNowMs = static () => GetTimeInDays(30) });
        MonitorOperationChannel readOnly = new(AnswerAsync, cluster.Time);
        MaintenanceSettings settings = CreateSettings(bucket.Store);
        using S3MaintenanceLoop gateway = new(settings, readOnly, new BacklogReporter(settings));

        Assert.Null(await gateway.TryBeginVisitAsync(default));

        static Task<CommandResult> AnswerAsync(Command command, CancellationToken token)
        {
            OperationReply reply = new();
            foreach (MaintenancePartition partition in MaintenancePartition.All)
            {
                OperationRecord running = new()
                {
                    Kind = OperationKind.S3Maintenance,
                    Phase = OperationPhase.Running,
                    Request = partition.Request,
                };
                reply.Operations.Add(new OperationStatus { Record = running });
            }

            return Task.FromResult(new CommandResult { Status = CommandStatus.Ok, OperationReply = reply });
        }
    }

    [Fact]
    public async Task Every_gateway_reports_the_overdue_work_that_one_has_measured()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await CreateGarbageAsync("a");
        Bucket bucket = await OpenBucketAsync(cluster, new() { GetNowMs = static () => GetTimeInDays(3) });
        MaintenanceSettings settings = CreateSettings(bucket.Store);
        BacklogReporter measuring = new(settings);
        BacklogReporter other = new(settings);
        Assert.Empty(other.ListProblems());

        // A gateway of the fixture can replace a backlog at any time.
        await Hang.UntilAsync(async () =>
        {
            foreach (MaintenanceKind kind in Enum.GetValues<MaintenanceKind>())
            {
                IMaintenanceJob job = await SurveyAsync(bucket, kind);
                await measuring.PublishAsync(MaintenancePartition.Of(kind, bucket.Record), job.Backlog, default);
            }

            await other.RefreshAsync(default);
            return other.ListProblems().Count() == 2;
        });

        MetricPage page = new();
        other.AddTo(page);
        var metrics = page.Families.ToDictionary(static family => family.Name, static f => f.Samples[0].Value);
        Assert.True(metrics["cairn_s3_gc_due_bytes"] >= Large.Length);
        Assert.True(metrics["cairn_s3_gc_oldest_due_seconds"] >= TimeSpan.FromHours(71).TotalSeconds);
        Assert.True(metrics["cairn_s3_lifecycle_oldest_pass_seconds"] >= TimeSpan.FromHours(72).TotalSeconds);
    }

    [Fact]
    public async Task A_versioned_bucket_in_a_full_cluster_can_be_emptied_without_a_gateway_or_a_wait()
    {
        await EnableVersioningAsync();
        await PutAsync("a", Large);
        await PutAsync("b", Large);
        await PutAsync("b", Large);
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new() { GetNowMs = static () => GetTimeInDays(3) });
        LifecycleRule rule = CreateRule("");
        rule.NoncurrentVersionExpiration = new() { NoncurrentDays = 1 };
        await Client.PutLifecycleConfigurationAsync(Name, new() { Rules = [rule] });

        await WhileFullAsync(async () =>
        {
            // The OSD of the index rejects a write only once it has the map of this client.
            await cluster.RefreshMapAsync();

            // The current versions need delete markers, so only the noncurrent one expires, and the pass stays due.
            IMaintenanceJob lifecycle = await SurveyAsync(bucket, MaintenanceKind.Lifecycle);
            await FinishAsync(lifecycle);
            List<S3ObjectVersion> versions = (await Client.ListVersionsAsync(Name)).Versions;
            Assert.Equal(["a", "b"], versions.Select(static version => version.Key));
            Assert.True(lifecycle.IsDue);

            await LifecycleTime.WriteAsync(bucket, completedMs: 1234, default);
            Assert.Equal(1234, await LifecycleTime.ReadAsync(bucket, default));
            await LifecycleTime.WriteAsync(bucket, NowMs, default);

            await Task.WhenAll(versions.Select(v => Client.DeleteObjectAsync(Name, v.Key, v.VersionId)));
            string status = await S3.Cluster.CairnAsync("s3", "gc", "status", "--format", "json");
            JsonNode row = JsonNode.Parse(status)!.AsArray().Single(row => (string?)row!["bucket"] == Name)!;
            Assert.InRange((long)row["bytes"]!, 2 * Large.Length, 3 * Large.Length);

            await S3.Cluster.CairnAsync("s3", "gc", "run", "--now");
            Assert.Empty(await ListPiecesAsync(cluster));
        });
    }

    [Fact]
    public async Task A_split_that_has_run_out_of_space_does_not_keep_its_keys_from_being_deleted()
    {
        await PutAsync("a", "stays");
        await PutAsync("b", "moves");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Buckets.Index.ShardMap map = (await OpenBucketAsync(cluster, new())).Index.Map;
        Buckets.Index.IndexShard shard = await map.Editor.ReadActiveAsync("b", default);
        await map.Editor.CreateTargetAsync(shard, default);
        ObjectOperation freeze = shard.Change(static header =>
        {
            header.State = ShardState.Splitting;
            header.Boundary = "b";
        });
        await map.TryAsync(shard.Id, freeze, default);

        await WhileFullAsync(async () =>
        {
            await Client.DeleteObjectAsync(Name, "b");
            Assert.Equal(["a"], await ListKeysAsync());
        });

        Assert.Null(await map.TryAsync(shard.Header.Spare, new ObjectOperation().Stat(), default));
    }

    [Fact]
    [Soak]
    public async Task A_gateway_that_has_been_refused_space_does_not_wait_for_the_hour()
    {
        await PutAsync("a", Large);
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        long earlierMs = NowMs - (2 * TimeSpan.MillisecondsPerMinute);
        Bucket bucket = await OpenBucketAsync(cluster, new() { GetNowMs = () => earlierMs });
        await bucket.DeleteAsync("a", versionId: null, "alice", bypassGovernance: false, check: null, default);

        await WhileFullAsync(() => Hang.UntilAsync(async () => await ListPiecesAsync(cluster) is []));
    }

    private static long GetTimeInDays(int days) => NowMs + (days * TimeSpan.MillisecondsPerDay);

    private static MaintenanceSettings CreateSettings(BucketStore store) =>
        new(store, store.Options, () => store.NowMs, TimeProvider.System, NullLogger.Instance);

    private static async Task<IMaintenanceJob> SurveyAsync(
        Bucket bucket,
        MaintenanceKind kind,
        BucketPosition? start = null
    )
    {
        MaintainedBucket target = new(bucket.Record, IsRemoved: false, HasRules: true);
        IMaintenanceJob job = MaintenancePartition
            .Of(kind, bucket.Record)
            .CreateJob(CreateSettings(bucket.Store), new BucketMaintenance(bucket.Store), target, start);
        using SliceQueue queue = new(TimeProvider.System);
        await queue.RunAsync(job.SurveySliceAsync, default);
        return job;
    }

    private static async Task FinishAsync(IMaintenanceJob job)
    {
        using SliceQueue queue = new(TimeProvider.System);
        await queue.RunAsync(job.RunSliceAsync, default);
    }

    /// <summary>Starts a pass as soon as no gateway of the fixture is running one.</summary>
    private static async Task<OperationRun> StartPassAsync(CairnClient cluster, MaintenancePartition partition)
    {
        OperationRun? run = await Hang.UntilAsync(TryStartAsync, static started => started is not null);
        return run!;

        async Task<OperationRun?> TryStartAsync()
        {
            try
            {
                return await MonitorOperationChannel.For(cluster).StartAsync(partition.Request, default);
            }
            catch (AdminException e) when (e.Reason == ErrorCode.InUse)
            {
                return null;
            }
        }
    }

    /// <summary>Leaves a pass to a gateway, and returns its record once that has ended or failed.</summary>
    private static async Task<OperationRecord> HandOverAsync(
        CairnClient cluster,
        MaintenancePartition partition,
        OperationRun run
    )
    {
        await run.DisposeAsync();
        MonitorOperationChannel operations = MonitorOperationChannel.For(cluster);
        MaintenanceSettings settings = CreateSettings(await BucketStore.OpenAsync(cluster, new(), default));
        using S3MaintenanceLoop gateway = new(settings, operations, new BacklogReporter(settings));

        // A gateway of the fixture may have been faster.
        OperationRecord record = (await operations.GetAsync(run.Id, default)).Record;
        if (record.Phase == OperationPhase.Queued)
        {
            await gateway.VisitAsync(partition, record, default);
        }

        OperationStatus status = await Hang.UntilAsync(
            () => operations.GetAsync(run.Id, default),
            static status => status.Record.Phase != OperationPhase.Running
        );
        return status.Record;
    }

    private static LifecycleRule CreateRule(string prefix) =>
        new()
        {
            Id = $"expire {prefix}",
            Filter = new() { LifecycleFilterPredicate = new LifecyclePrefixPredicate { Prefix = prefix } },
            Status = LifecycleRuleStatus.Enabled,
            Expiration = new() { Date = new DateTime(2020, 1, 1, 0, 0, 0, DateTimeKind.Utc) },
        };

    /// <summary>Adds rules that expire everything below some prefixes, and makes the bucket's pass due.</summary>
    private async Task ExpireAsync(Bucket bucket, params string[] prefixes)
    {
        await Client.PutLifecycleConfigurationAsync(Name, new() { Rules = [.. prefixes.Select(CreateRule)] });
        await LifecycleTime.WriteAsync(bucket, GetTimeInDays(-1), default);
    }

    private async Task CreateGarbageAsync(params string[] keys)
    {
        await Task.WhenAll(keys.Select(key => PutAsync(key, Large)));
        await Task.WhenAll(keys.Select(key => Client.DeleteObjectAsync(Name, key)));
    }

    private Task<PutBucketVersioningResponse> EnableVersioningAsync() =>
        Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );

    private async Task WhileFullAsync(Func<Task> test)
    {
        // The writes that show when the OSDs have the flag use a bucket of their own.
        string probed = $"p{Name}";
        await Client.PutBucketAsync(probed);
        await using InProcessGateway gateway = await SwitchToOwnGatewayAsync();
        await S3.Cluster.CairnAsync("osd", "set", "full");
        try
        {
            await Hang.UntilAsync(async () => await TryPutAsync() == "InsufficientCapacity");
            await test();
        }
        finally
        {
            await S3.Cluster.CairnAsync("osd", "unset", "full");
            await S3.Cluster.WaitForCleanAsync();
        }

        await Hang.UntilAsync(async () => await TryPutAsync() is null);

        Task<string?> TryPutAsync()
        {
            PutObjectRequest probe = new()
            {
                BucketName = probed,
                Key = $"{Guid.NewGuid()}",
                ContentBody = "x",
            };
            return GetErrorAsync(Client.PutObjectAsync(probe));
        }
    }
}
