using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.S3.Hosting;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Tests how gateways share their maintenance passes through the operation table.</summary>
public sealed class MaintenanceOperationTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    [Theory]
    [InlineData(true, "a b")]
    [InlineData(false, "")]
    public async Task A_queued_pass_continues_after_its_key_unless_the_bucket_is_another(bool isSame, string kept)
    {
        await Task.WhenAll(PutAsync("a", "x"), PutAsync("b", "x"), PutAsync("c", "x"));
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        OperationRun run = await StartPassAsync(cluster);
        await AddRuleThatExpiresEverythingAsync();
        MaintenanceCursor cursor = new()
        {
            AppliesLifecycle = true,
            Bucket = Name,
            BucketId = isSame ? bucket.Record.Id : "removed",
            Stage = MaintenanceStage.Versions,
            AfterKey = "b",
        };
        run.SetCheckpoint(new OperationCheckpoint { Cursor = cursor.ToByteString() });
        await run.DisposeAsync();

        OperationRecord pass = await ContinueAsync(cluster, run.Id);

        Assert.Equal(OperationPhase.Completed, pass.Phase);
        Assert.Equal(kept, string.Join(' ', await ListKeysAsync()));
    }

    [Fact]
    public async Task Nothing_expires_until_a_loss_of_the_catalog_has_been_acknowledged()
    {
        await PutAsync("a", "x");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        string pg = $"{bucket.Store.Pool.PoolId}.0";
        await using (await RecordedLoss.CreateAsync(S3.Cluster, cluster, pg, new("", "catalog")))
        {
            await AddRuleThatExpiresEverythingAsync();
            await ApplyRulesAsync();

            Assert.Equal(["a"], await ListKeysAsync());
            string report = await S3.Cluster.CairnAsync("loss", "ls");
            Assert.Contains("the S3 catalog was lost", report, StringComparison.Ordinal);
            Assert.Contains("are suspended", report, StringComparison.Ordinal);
        }

        await cluster.RefreshMapAsync();
        await ApplyRulesAsync();
        Assert.Empty(await ListKeysAsync());

        async Task ApplyRulesAsync()
        {
            OperationRun run = await StartPassAsync(cluster);
            MaintenanceCursor cursor = new() { AppliesLifecycle = true, Bucket = Name };
            run.SetCheckpoint(new OperationCheckpoint { Cursor = cursor.ToByteString() });
            await run.DisposeAsync();
            await ContinueAsync(cluster, run.Id);
        }
    }

    [Fact]
    public async Task A_damaged_bucket_fails_the_pass_which_can_be_resumed_after_the_repair()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext pool = await cluster.OpenPoolAsync("s3");
        Bucket bucket = await OpenBucketAsync(cluster, new());
        string index = $"index.{bucket.Record.Id}";
        const string GarbageEntry = "gkey\0id";
        OperationRun run = await StartPassAsync(cluster);
        await pool.SetOmapAsync(index, [new(GarbageEntry, new byte[] { 0xff })]);
        await run.DisposeAsync();

        OperationRecord failed = await ContinueAsync(cluster, run.Id);
        await pool.RemoveOmapKeysAsync(index, [GarbageEntry]);
        Assert.Equal(OperationPhase.Failed, failed.Phase);
        Assert.Contains(Name, failed.Outcome);

        await MonitorOperationChannel.For(cluster).SendAsync(new() { Resume = run.Id }, default);
        OperationRecord resumed = await ContinueAsync(cluster, run.Id);
        Assert.Equal(OperationPhase.Completed, resumed.Phase);
    }

    [Fact]
    public async Task Lifecycle_rules_that_have_failed_are_retried_before_they_are_due()
    {
        await PutAsync("a", "x");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        PoolContext pool = await cluster.OpenPoolAsync("s3");
        Bucket bucket = await OpenBucketAsync(cluster, new());
        string index = $"index.{bucket.Record.Id}";
        const string VersionEntry = "ckey\0id";
        OperationRun run = await StartPassAsync(cluster);
        await AddRuleThatExpiresEverythingAsync();
        await pool.SetOmapAsync(index, [new(VersionEntry, new byte[] { 0xff })]);
        MaintenanceCursor due = new() { AppliesLifecycle = true, Bucket = Name };
        run.SetCheckpoint(new OperationCheckpoint { Cursor = due.ToByteString() });
        await run.DisposeAsync();

        OperationRecord failed = await ContinueAsync(cluster, run.Id);
        await pool.RemoveOmapKeysAsync(index, [VersionEntry]);
        Assert.Equal(OperationPhase.Failed, failed.Phase);

        OperationRun next = await StartPassAsync(cluster);
        await next.DisposeAsync();
        OperationRecord retried = await ContinueAsync(cluster, next.Id);
        Assert.StartsWith("collected garbage", retried.Outcome);
        Assert.Empty(await ListKeysAsync());
    }

    [Fact]
    public async Task A_gateway_only_reads_the_table_while_a_pass_is_running_or_recent()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        OperationRecord latest = new() { Kind = OperationKind.S3Maintenance, Phase = OperationPhase.Running };
        MonitorOperationChannel readOnly = new(AnswerAsync, TimeProvider.System);
        long nowMs = TimeProvider.System.GetUtcNow().ToUnixTimeMilliseconds();
        BucketOptions options = new() { GetNowMs = () => nowMs };
        S3MaintenanceLoop gateway = await CreateLoopAsync(cluster, readOnly, options);

        await gateway.RunPassIfDueAsync(default);
        latest.Phase = OperationPhase.Completed;
        latest.EndedUnixMs = nowMs - TimeSpan.MillisecondsPerMinute;
        await gateway.RunPassIfDueAsync(default);

        Task<CommandResult> AnswerAsync(Command command, CancellationToken token)
        {
            Assert.NotNull(command.Operation.List);
            OperationReply reply = new() { Operations = { new OperationStatus { Record = latest } } };
            return Task.FromResult(new CommandResult { Status = CommandStatus.Ok, OperationReply = reply });
        }
    }

    [Fact]
    public void The_cursor_stays_before_a_key_that_may_have_more_versions()
    {
        Assert.Equal("a", MaintenancePass.FindLastFinishedKey([new("a", null), new("b", null), new("b", null)]));
        Assert.Null(MaintenancePass.FindLastFinishedKey([new("b", null), new("b", null)]));
    }

    /// <summary>Starts a pass as soon as no gateway of the fixture is running one.</summary>
    private static async Task<OperationRun> StartPassAsync(CairnClient cluster)
    {
        OperationRun? run = await Hang.UntilAsync(TryStartAsync, static started => started is not null);
        return run!;

        async Task<OperationRun?> TryStartAsync()
        {
            try
            {
                return await MonitorOperationChannel.For(cluster).StartAsync(S3MaintenanceLoop.Request, default);
            }
            catch (AdminException e) when (e.Reason == ErrorCode.InUse)
            {
                return null;
            }
        }
    }

    /// <summary>Lets a gateway continue a queued pass, and returns its record once that has ended or failed.</summary>
    private static async Task<OperationRecord> ContinueAsync(CairnClient cluster, ulong id)
    {
        MonitorOperationChannel operations = MonitorOperationChannel.For(cluster);
        S3MaintenanceLoop gateway = await CreateLoopAsync(cluster, operations, new BucketOptions());
        await gateway.RunPassIfDueAsync(default);

        OperationStatus status = await Hang.UntilAsync(
            () => operations.GetAsync(id, default),
            static status => status.Record.Phase != OperationPhase.Running
        );
        return status.Record;
    }

    private static async Task<S3MaintenanceLoop> CreateLoopAsync(
        CairnClient cluster,
        OperationChannel operations,
        BucketOptions options
    )
    {
        BucketStore store = await BucketStore.OpenAsync(cluster, options, default);
        return new S3MaintenanceLoop(store, operations, options, TimeSpan.MillisecondsPerDay, NullLogger.Instance);
    }

    private async Task AddRuleThatExpiresEverythingAsync()
    {
        LifecycleRule rule = new()
        {
            Filter = new() { LifecycleFilterPredicate = new LifecyclePrefixPredicate { Prefix = "" } },
            Status = LifecycleRuleStatus.Enabled,
            Expiration = new() { Date = new DateTime(2020, 1, 1, 0, 0, 0, DateTimeKind.Utc) },
        };
        await Client.PutLifecycleConfigurationAsync(Name, new() { Rules = [rule] });
    }
}
