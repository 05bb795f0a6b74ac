using Cairn.Buckets.Events;
using Cairn.Buckets.Index;
using Cairn.Client;
using Cairn.S3.Events;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.S3.Tests.Gateway;

/// <summary>
/// Tests events and garbage while a part of the system fails. The catalog has no rules for these buckets, so the
/// gateways of the fixture do not deliver their events.
/// </summary>
public sealed class EventLimitTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private const string Endpoint = "hook";

    [Theory]
    [InlineData("s3:ObjectRemoved:Delete")]
    [InlineData("s3:LifecycleExpiration:*")]
    public async Task A_full_backlog_of_removals_refuses_new_versions(string type)
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket stored = await OpenBucketAsync(cluster, new() { EventListener = new FullBacklog() });
        BucketRecord record = stored.Record.Clone();
        record.Notifications.Add(new NotificationRule { Endpoint = Endpoint, Events = { type } });
        Bucket bucket = stored.Store.Open(record);
        bucket.DescribeRequest = static () => new EventRecord { Name = EventNames.Put };

        S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() => PutEmptyAsync(bucket, "new"));

        Assert.Equal(S3Error.SlowDown, refusal.Error);
        Assert.Contains(Endpoint, refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_unreadable_shard_hides_neither_the_events_nor_the_garbage_of_the_others()
    {
        string[] keys = ["a", "b", "c", "d", "e", "f"];
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await Task.WhenAll(keys.Select(key => PutAsync(key, new string('x', 5000))));
        foreach (string key in keys)
        {
            await Client.DeleteObjectAsync(Name, key);
            await AddEventAsync(bucket, key);
        }

        ShardMap map = bucket.Index.Map;
        await SplitAtAsync(map, "e");
        await SplitAtAsync(map, "c");
        IndexShard middle = await map.ReadAsync("c", addSteps: null, default);
        string[] reachable = ["a", "b", "e", "f"];

        await map.TryAsync(
            middle.Id,
            new ObjectOperation().SetXattr(IndexShard.HeaderName, new byte[] { 0xff }),
            default
        );
        try
        {
            List<Exception> failures = [];
            Assert.Equal(reachable.Length, (await bucket.Events.CountAsync(failures.Add, default))[Endpoint].Count);
            Assert.Equal(reachable, await bucket.Events.ListKeysAsync(Endpoint, after: "", failures.Add, default));
            Assert.Equal(2, failures.Count);

            CliResult collection = await S3.Cluster.TryCairnAsync("s3", "gc", "run", "--now");
            Assert.Contains(Name, collection.Output + collection.Error, StringComparison.Ordinal);
            Assert.Equal(keys.Length - reachable.Length, (await ListPiecesAsync(cluster)).Length);
        }
        finally
        {
            await map.TryAsync(
                middle.Id,
                new ObjectOperation().SetXattr(IndexShard.HeaderName, middle.RawHeader),
                default
            );
        }
    }

    [Fact]
    public async Task Events_without_a_rule_are_kept_until_a_loss_of_the_catalog_has_been_acknowledged()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        await AddEventAsync(bucket, "k");
        using WebhookClient client = new(cluster.Time);
        EventSender sender = new(bucket.Store, unseal: null!, client, new(), cluster.Time, NullLogger.Instance);

        string pg = $"{bucket.Store.Pool.PoolId}.0";
        await using (await RecordedLoss.CreateAsync(S3.Cluster, cluster, pg, new("", "catalog")))
        {
            Assert.Equal(SendResult.Failed, await sender.SendAsync(bucket.Record, Endpoint, "k", default));
            Assert.Single(await bucket.Events.ListAsync("k", Endpoint, default));
        }

        await cluster.RefreshMapAsync();
        Assert.Equal(SendResult.Done, await sender.SendAsync(bucket.Record, Endpoint, "k", default));
        Assert.Empty(await bucket.Events.ListAsync("k", Endpoint, default));
    }

    [Fact]
    public void Successes_do_not_shorten_the_backoff_and_only_an_unreachable_endpoint_makes_a_worker_yield()
    {
        SteppedClock clock = new();
        DeliveryBackoff backoff = new(clock);
        TimeSpan first = backoff.TakeDelay();
        backoff.Record(SendResult.Done);
        Assert.Equal(2 * first, backoff.TakeDelay());

        backoff.Record(SendResult.Failed);
        backoff.Record(SendResult.Rejected);
        clock.Position += DeliveryBackoff.TurnLength;
        backoff.Record(SendResult.Failed);
        Assert.False(backoff.ShouldYield);

        clock.Position += DeliveryBackoff.TurnLength;
        backoff.Record(SendResult.Failed);
        Assert.True(backoff.ShouldYield);
    }

    private static Task<ObjectRecord> PutEmptyAsync(Bucket bucket, string key) =>
        bucket.PutAsync(key, new Payload(Stream.Null, MaxLength: 0), static () => new(), check: null, default);

    private static async Task SplitAtAsync(ShardMap map, string boundary)
    {
        IndexShard shard = await map.ReadAsync(boundary, addSteps: null, default);
        await map.Editor.CreateTargetAsync(shard, default);
        ObjectOperation freeze = shard.Change(header =>
        {
            header.State = ShardState.Splitting;
            header.Boundary = boundary;
        });
        await map.TryAsync(shard.Id, freeze, default);
        await map.Editor.ReadActiveAsync(boundary, default);
        await map.PublishAsync(shard.Header.Spare, default);
    }

    private static Task AddEventAsync(Bucket bucket, string key)
    {
        QueuedEvent queued = new(key, Endpoint, Sequencer: "1", new EventRecord { Name = EventNames.Deleted });
        IndexEntry entry = new() { Event = queued.Record };
        return bucket.Index.UpdateAsync(
            key,
            [queued.EntryName],
            entries => entries.Set(Space.Event, queued.EntrySuffix, entry),
            default
        );
    }

    private sealed class FullBacklog : IEventListener
    {
        public bool HasRoom(BucketRecord bucket, string endpoint) => false;

        public void OnRecorded(EventBatch batch) { }

        public void OnOmitted(EventBatch batch) { }
    }

    private sealed class SteppedClock : TimeProvider
    {
        public TimeSpan Position { get; set; }

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => Position.Ticks;
    }
}
