using System.Collections.Concurrent;
using System.Net;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Cluster.Tests.Harness;
using Cairn.S3.Tests.Gateway;

namespace Cairn.Cluster.Tests.S3;

[Collection(nameof(GatewayFixture))]
public sealed class EventProcessTests(GatewayFixture s3)
{
    private const int Writers = 4;
    private const int KeysPerWriter = 5;

    private readonly string _name = $"b-{Guid.NewGuid():N}";

    /// <summary>Each key has one writer, so its writes are in the order of their commits.</summary>
    private readonly ConcurrentQueue<AcknowledgedWrite> _acknowledged = [];

    [Fact]
    [Soak]
    public async Task Every_acknowledged_write_has_its_event_in_order_while_gateways_and_the_receiver_are_killed()
    {
        await using EventReceiver receiver = new(s3.Cluster.Address, port: 7580);
        await receiver.StartAsync();
        await CreateBucketAsync(receiver);

        using CancellationTokenSource stop = new();
        Task[] writers =
        [
            .. Enumerable.Range(0, Writers).Select(writer => Task.Run(() => WriteAsync(writer, stop.Token))),
        ];
        foreach (GatewayProcess victim in s3.Gateways)
        {
            await MakeProgressAsync(writers);
            await victim.DisposeAsync();
            await MakeProgressAsync(writers);
            await victim.StartAsync();

            await receiver.DisposeAsync();
            await MakeProgressAsync(writers);
            await receiver.StartAsync();
            await WaitForEventsAsync(receiver);
        }

        // The last events have no receiver, and every process that knows of them is then killed.
        await receiver.DisposeAsync();
        await MakeProgressAsync(writers);
        await stop.CancelAsync();
        await Task.WhenAll(writers);
        await Task.WhenAll(s3.Gateways.Select(static gateway => gateway.DisposeAsync().AsTask()));
        await receiver.StartAsync();
        await Task.WhenAll(s3.Gateways.Select(static gateway => gateway.StartAsync()));
        await WaitForEventsAsync(receiver);

        AssertOrdered(receiver);
        await s3.Cluster.CairnAsync("s3", "endpoint", "rm", _name, "--yes-i-really-mean-it");
    }

    private async Task CreateBucketAsync(EventReceiver receiver)
    {
        await s3.Cluster.CairnAsync("s3", "endpoint", "add", _name, receiver.Url);
        using AmazonS3Client client = s3.Gateways[0].Connect(s3.User);
        await client.PutBucketAsync(_name);

        TopicConfiguration rule = new()
        {
            Topic = $"arn:aws:sns:::{_name}",
            Events = [EventType.ObjectCreatedAll, EventType.ObjectRemovedAll],
        };
        await client.PutBucketNotificationAsync(new() { BucketName = _name, TopicConfigurations = [rule] });
    }

    /// <summary>Creates and deletes some keys, through both gateways in turn.</summary>
    private async Task WriteAsync(int writer, CancellationToken stop)
    {
        using AmazonS3Client first = s3.Gateways[0].Connect(s3.User);
        using AmazonS3Client second = s3.Gateways[1].Connect(s3.User);
        for (int step = 0; !stop.IsCancellationRequested; step++)
        {
            string key = $"{writer}-{step % KeysPerWriter}";
            AmazonS3Client client = step % 2 == 0 ? first : second;
            try
            {
                await PutAndSometimesDeleteAsync(client, key, step);
            }
            catch (Exception e)
                when (e
                        is HttpRequestException
                            or IOException
                            or AmazonS3Exception { StatusCode: HttpStatusCode.ServiceUnavailable }
                )
            {
                // The outcome is unknown, so an event may or may not arrive.
            }
        }
    }

    private async Task PutAndSometimesDeleteAsync(AmazonS3Client client, string key, int step)
    {
        PutObjectResponse put = await client.PutObjectAsync(
            new()
            {
                BucketName = _name,
                Key = key,
                ContentBody = $"{step}",
            }
        );
        _acknowledged.Enqueue(new AcknowledgedWrite(key, put.ResponseMetadata.RequestId));
        if (step % 3 == 0)
        {
            DeleteObjectResponse deletion = await client.DeleteObjectAsync(_name, key);
            _acknowledged.Enqueue(new AcknowledgedWrite(key, deletion.ResponseMetadata.RequestId));
        }
    }

    private Task MakeProgressAsync(Task[] writers)
    {
        int target = _acknowledged.Count + 100;
        return Hang.UntilAsync(() =>
            Task.FromResult(_acknowledged.Count >= target || writers.Any(static w => w.IsFaulted))
        );
    }

    /// <summary>Waits for the events of the writes that have been acknowledged so far.</summary>
    private Task<int> WaitForEventsAsync(EventReceiver receiver)
    {
        string[] requestIds = [.. _acknowledged.Select(static write => write.RequestId)];
        IEnumerable<string> arrived = receiver.Accepted.Select(static a => a.Event.ResponseElements.XAmzRequestId);
        return Hang.UntilAsync(
            () => Task.FromResult(requestIds.Except(arrived).Count()),
            static missing => missing == 0
        );
    }

    private void AssertOrdered(EventReceiver receiver)
    {
        foreach (var events in receiver.ListFirstArrivals("/").GroupBy(static e => e.S3.Object.Key))
        {
            string[] sequencers = [.. events.Select(static e => e.S3.Object.Sequencer)];
            Assert.Equal(sequencers.Order(StringComparer.Ordinal), sequencers);

            string[] written =
            [
                .. _acknowledged.Where(write => write.Key == events.Key).Select(static write => write.RequestId),
            ];
            IEnumerable<string> arrived = events.Select(static e => e.ResponseElements.XAmzRequestId);
            Assert.Equal(written, arrived.Where(written.ToHashSet().Contains));
        }
    }

    private readonly record struct AcknowledgedWrite(string Key, string RequestId);
}
