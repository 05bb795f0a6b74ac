using System.Net;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.Common;

namespace Cairn.S3.Tests.Gateway;

/// <summary>
/// Tests event notifications with a real receiver. Each endpoint is named after its path and the bucket.
/// </summary>
public sealed class EventTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private const int ReceiverPort = 7580;

    [Fact]
    public async Task Each_write_through_any_gateway_reaches_the_endpoint_in_order()
    {
        const string Key = "in/a b+ü";
        string certificate = S3.Gateways[0].CertificatePath;
        string tokenFile = Path.Combine(S3.Cluster.DataDirectory, "token");
        await File.WriteAllTextAsync(tokenFile, "sesame\n");
        await using EventReceiver receiver = new(S3.Cluster.Address, ReceiverPort, certificate);
        await receiver.StartAsync();
        Assert.Equal("InvalidArgument", await GetErrorAsync(ConfigureAsync("in/", "all")));

        await AddEndpointAsync(receiver, "all", "--token-file", tokenFile, "--ca-file", certificate, "--user", "alice");
        await ConfigureAsync("in/", "all");
        QueueConfiguration stored = (await Clients[1].GetBucketNotificationAsync(Name)).QueueConfigurations.Single();
        Assert.Equal("in/", stored.Filter.S3KeyFilter.FilterRules.Single().Value);

        await PutAsync("outside", "x");
        PutObjectResponse put = await PutAsync(Key, "first");
        await Clients[1].DeleteObjectAsync(Name, Key);
        await Clients[1].DeleteObjectAsync(Name, Key);
        await Client.PutBucketVersioningAsync(
            new()
            {
                BucketName = Name,
                VersioningConfig = new() { Status = VersionStatus.Enabled },
            }
        );
        CopyObjectResponse copy = await Clients[1].CopyObjectAsync(Name, "outside", Name, Key);
        await Client.CompleteMultipartUploadAsync(await UploadPartAsync(Key));
        await Client.PutObjectTaggingAsync(
            new()
            {
                BucketName = Name,
                Key = Key,
                Tagging = new() { TagSet = [new() { Key = "a", Value = "b" }] },
            }
        );
        await Clients[1].DeleteObjectTaggingAsync(new() { BucketName = Name, Key = Key });
        await Client.DeleteObjectAsync(Name, Key);

        string[] expected =
        [
            "s3:ObjectCreated:Put",
            "s3:ObjectRemoved:Delete",
            "s3:ObjectCreated:Copy",
            "s3:ObjectCreated:CompleteMultipartUpload",
            "s3:ObjectTagging:Put",
            "s3:ObjectTagging:Delete",
            "s3:ObjectRemoved:DeleteMarkerCreated",
        ];
        await WaitForAsync(receiver, "all", expected.Length);
        var events = receiver.ListFirstArrivals("/all");
        Assert.Equal(expected, events.Select(static e => e.EventName.Value));
        Assert.All(events, static e => Assert.Equal("in/a+b%2B%C3%BC", e.S3.Object.Key));
        Assert.Equal(events.OrderBy(static e => e.S3.Object.Sequencer, StringComparer.Ordinal), events);
        Assert.Equal(put.ETag.Trim('"'), events[0].S3.Object.ETag);
        Assert.Equal(put.ResponseMetadata.RequestId, events[0].ResponseElements.XAmzRequestId);
        Assert.Equal(copy.VersionId, events[2].S3.Object.VersionId);
        Assert.All(receiver.Accepted, static arrival => Assert.Equal("Bearer sesame", arrival.Authorization));

        CliResult refused = await S3.Cluster.TryCairnAsync("s3", "endpoint", "rm", GetEndpoint("all"));
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refused.Error, "1 bucket(s)");
        await RemoveEndpointAsync("all");
        Assert.Empty((await Client.GetBucketNotificationAsync(Name)).QueueConfigurations ?? []);
    }

    [Fact]
    public async Task A_failing_endpoint_is_reported_and_limits_writes_but_loses_nothing_and_delays_no_other()
    {
        await using EventReceiver receiver = new(S3.Cluster.Address, ReceiverPort);
        receiver.Respond = static (path, _) =>
            path == "/bad" ? HttpStatusCode.TemporaryRedirect : HttpStatusCode.NoContent;
        await receiver.StartAsync();
        await AddEndpointAsync(receiver, "bad");
        await AddEndpointAsync(receiver, "good");
        await ConfigureAsync(prefix: "", "bad", "good");

        await using InProcessGateway gateway = new(S3.Cluster, 7500, "--gc-delay", "4s", "--max-event-backlog", "3");
        await gateway.StartAsync();
        using AmazonS3Client client = gateway.Connect(S3.User);
        foreach (string key in (string[])["a-poison", "b", "c"])
        {
            await Hang.UntilAsync(async () => await TryPutAsync(client, key) is null);
        }

        Assert.Equal("SlowDown", await TryPutAsync(client, "d"));
        await client.DeleteObjectAsync(Name, "b");
        await WaitForAsync(receiver, "good", count: 4);
        Assert.Matches($@"{GetEndpoint("bad")} +4 .* a-poison", await S3.Cluster.CairnAsync("s3", "event", "ls"));
        await Hang.UntilAsync(GetHealthAsync, static health => health.Contains("status 307", StringComparison.Ordinal));

        receiver.Respond = static (_, key) => key == "a-poison" ? HttpStatusCode.BadRequest : HttpStatusCode.NoContent;
        await WaitForAsync(receiver, "bad", count: 3);
        await Hang.UntilAsync(async () => await TryPutAsync(client, "d") is null);
        Assert.Empty(receiver.ListFirstArrivals("/elsewhere"));

        string discarded = await S3.Cluster.CairnAsync(
            "s3",
            "event",
            "discard",
            Name,
            GetEndpoint("bad"),
            "--key",
            "a-poison",
            "--yes-i-really-mean-it"
        );
        Assert.StartsWith("discarded 1 event(s)", discarded, StringComparison.Ordinal);
        await Hang.UntilAsync(GetHealthAsync, health => !health.Contains(Name, StringComparison.Ordinal));
        await RemoveEndpointAsync("bad");
        await RemoveEndpointAsync("good");
    }

    [Fact]
    public async Task The_events_that_a_dead_gateway_has_left_are_delivered_even_if_the_bucket_has_been_removed()
    {
        await using EventReceiver receiver = new(S3.Cluster.Address, ReceiverPort);
        await receiver.StartAsync();
        await AddEndpointAsync(receiver, "late");
        await ConfigureAsync(prefix: "", "late");

        // This store has no listener, like a gateway that is killed after each commit. An import causes no event.
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        ObjectRecord version = await PutEmptyAsync(bucket, "k");
        await bucket.ExpireAsync("k", version.Id, nowMs: 0, static _ => true, default);
        await Client.DeleteBucketAsync(Name);

        await using InProcessGateway gateway = new(S3.Cluster, 7500);
        await gateway.StartAsync();
        await WaitForAsync(receiver, "late", count: 1);
        Assert.Equal("s3:LifecycleExpiration:Delete", receiver.ListFirstArrivals("/late").Single().EventName.Value);
        await RemoveEndpointAsync("late");
    }

    [Fact]
    public async Task An_endpoint_that_was_altered_or_predates_a_lockout_is_not_in_effect()
    {
        string name = GetEndpoint("planted");
        await S3.Cluster.CairnAsync("s3", "endpoint", "add", name, "http://127.0.0.1:1/");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        BucketStore store = await BucketStore.OpenAsync(cluster, new(), default);
        EndpointRecord original = await store.Catalog.ListEndpointsAsync(default).SingleAsync(e => e.Name == name);

        EndpointRecord[] forgeries =
        [
            new(original) { Url = "http://127.0.0.1:2/" },
            new(original) { LockoutId = ~original.LockoutId },
        ];
        foreach (EndpointRecord forged in forgeries)
        {
            await store.Catalog.UpdateAsync(transaction => PlantAsync(transaction, forged), default);
            Assert.Matches($"{name} .* not in effect", await S3.Cluster.CairnAsync("s3", "endpoint", "ls"));
        }

        CliResult check = await S3.Cluster.TryCairnAsync("secret", "check");
        Assert.Contains($"endpoint add {name} URL --replace", check.Output, StringComparison.Ordinal);
        await S3.Cluster.CairnAsync("s3", "endpoint", "add", name, "http://127.0.0.1:1/", "--replace");
        Assert.Matches($"{name} .* active", await S3.Cluster.CairnAsync("s3", "endpoint", "ls"));
        await RemoveEndpointAsync("planted");

        static Task<bool> PlantAsync(CatalogTransaction transaction, EndpointRecord forged)
        {
            transaction.Set(S3Catalog.Endpoints + forged.Name, forged);
            return Task.FromResult(true);
        }
    }

    [Fact]
    [Soak]
    public async Task A_missing_endpoint_and_a_full_cluster_are_reported_and_do_not_keep_a_bucket_from_being_emptied()
    {
        // A restore stores rules without checking their endpoints.
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new());
        BucketDescription backup = bucket.Store.Transfer.ExportBucket(bucket.Record);
        backup.Settings.Notifications.Add(
            new NotificationRule
            {
                Id = new string('i', 255),
                Endpoint = GetEndpoint("missing"),
                Events = { "s3:ObjectCreated:*", "s3:ObjectRemoved:*" },
            }
        );
        await bucket.Store.Transfer.ImportBucketAsync(backup, default);

        await using InProcessGateway gateway = new(S3.Cluster, 7500, "--gc-delay", "4s", "--max-event-backlog", "1");
        await gateway.StartAsync();
        using AmazonS3Client client = gateway.Connect(S3.User);
        await Hang.UntilAsync(async () => await TryPutAsync(client, "a") is null);
        await Hang.UntilAsync(async () => await TryPutAsync(client, "b") is null);
        await WaitForHealthAsync($"endpoint '{GetEndpoint("missing")}' does not exist");

        await S3.Cluster.CairnAsync("osd", "set", "full");
        try
        {
            await Hang.UntilAsync(async () =>
                await GetErrorAsync(PutAsync($"{Guid.NewGuid()}", "x")) == "InsufficientCapacity"
            );
            await Task.WhenAll((await ListKeysAsync()).Select(key => client.DeleteObjectAsync(Name, key)));
            await WaitForHealthAsync("without their events");
        }
        finally
        {
            await S3.Cluster.CairnAsync("osd", "unset", "full");
            await S3.Cluster.WaitForCleanAsync();
        }

        await Hang.UntilAsync(async () => await GetErrorAsync(PutAsync("again", "x")) is null);
        await RemoveEndpointAsync("missing");
        await Hang.UntilAsync(async () => (await bucket.Events.CountAsync(default)).Count == 0);
    }

    private static Task<ObjectRecord> PutEmptyAsync(Bucket bucket, string key) =>
        bucket.PutAsync(key, new Payload(Stream.Null, MaxLength: 0), static () => new(), check: null, default);

    private static Task WaitForAsync(EventReceiver receiver, string path, int count) =>
        Hang.UntilAsync(() => Task.FromResult(receiver.ListFirstArrivals($"/{path}").Length >= count));

    private Task<string> WaitForHealthAsync(string text) =>
        Hang.UntilAsync(GetHealthAsync, health => health.Contains(text, StringComparison.Ordinal));

    private string GetEndpoint(string path) => $"{path}-{Name}";

    private Task<string> AddEndpointAsync(EventReceiver receiver, string path, params string[] options) =>
        S3.Cluster.CairnAsync(["s3", "endpoint", "add", GetEndpoint(path), $"{receiver.Url}/{path}", .. options]);

    private Task<string> RemoveEndpointAsync(string path) =>
        S3.Cluster.CairnAsync("s3", "endpoint", "rm", GetEndpoint(path), "--yes-i-really-mean-it");

    private Task<string?> TryPutAsync(AmazonS3Client client, string key) =>
        GetErrorAsync(
            client.PutObjectAsync(
                new()
                {
                    BucketName = Name,
                    Key = key,
                    ContentBody = "x",
                }
            )
        );

    /// <summary>Sends the events of the keys with a prefix to the endpoints with some paths.</summary>
    private Task<PutBucketNotificationResponse> ConfigureAsync(string prefix, params string[] paths)
    {
        IEnumerable<QueueConfiguration> rules = paths.Select(path => new QueueConfiguration
        {
            Queue = $"arn:aws:sqs:::{GetEndpoint(path)}",
            Events =
            [
                EventType.ObjectCreatedAll,
                EventType.ObjectRemovedAll,
                "s3:ObjectTagging:*",
                "s3:LifecycleExpiration:*",
            ],
            Filter = new() { S3KeyFilter = new() { FilterRules = [new("Prefix", prefix)] } },
        });
        return Client.PutBucketNotificationAsync(new() { BucketName = Name, QueueConfigurations = [.. rules] });
    }
}
