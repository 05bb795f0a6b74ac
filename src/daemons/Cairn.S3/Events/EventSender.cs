using System.Collections.Concurrent;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Events;
using Cairn.Client;
using Cairn.Hosting.Listening;
using Cairn.S3.Hosting;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Events;

internal enum SendResult
{
    /// <summary>The events that the key had at the start have been delivered or discarded.</summary>
    Done,

    /// <summary>A batch has been delivered or discarded, and the key may have more.</summary>
    HasMore,

    /// <summary>The endpoint has refused the oldest event, which must be retried.</summary>
    Rejected,

    /// <summary>The oldest event must be retried, because the endpoint or the cluster is unavailable.</summary>
    Failed,
}

/// <summary>
/// Delivers the events of one key to one endpoint, under the settings that the catalog has at that time.
/// </summary>
internal sealed class EventSender(
    BucketStore store,
    SecretUnsealer unseal,
    WebhookClient client,
    EventStatistics statistics,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>The limit for all buckets together. Each endpoint has its own, so a slow one delays no other.</summary>
    private const int MaxBatchesPerEndpoint = 64;

    /// <summary>After this time, a batch gives up its slot, and reads the settings again for the rest.</summary>
    private static readonly TimeSpan MaxBatchTime = TimeSpan.FromSeconds(2);

    private readonly ConcurrentDictionary<string, SemaphoreSlim> _slots = new();
    private readonly LogRateLimiter _log = new();

    /// <summary>Sends a batch of a key's oldest events. Each is removed before the next is sent.</summary>
    public async Task<SendResult> SendAsync(BucketRecord bucket, string endpoint, string key, CancellationToken token)
    {
        // The slot comes first, so that a batch that waits holds neither events nor settings that can become stale.
        SemaphoreSlim slots = _slots.GetOrAdd(endpoint, static _ => new(MaxBatchesPerEndpoint));
        await slots.WaitAsync(token);
        try
        {
            BucketEvents queue = store.Open(bucket).Events;
            List<QueuedEvent> events = await queue.ListAsync(key, endpoint, token);
            return events.Count == 0 ? SendResult.Done : await DeliverOrDiscardAsync(queue, events, token);
        }
        catch (CairnException e)
        {
            // The keys in other shards can still be delivered.
            return Fail(bucket, endpoint, e.Message);
        }
        finally
        {
            slots.Release();
        }
    }

    /// <summary>Counts a failure, and logs it at a limited rate.</summary>
    public void ReportFailure(BucketRecord bucket, string endpoint, string reason)
    {
        statistics.CountFailure(endpoint, reason);
        if (_log.TryAcquire(time))
        {
            logger.Deferred($"send the events of bucket '{bucket.Name}' to endpoint '{endpoint}'", reason);
        }
    }

    private static SendResult Complete(List<QueuedEvent> removed) =>
        removed.Count == BucketEvents.MaxBatch ? SendResult.HasMore : SendResult.Done;

    private SendResult Fail(BucketRecord bucket, string endpoint, string reason)
    {
        ReportFailure(bucket, endpoint, reason);
        return SendResult.Failed;
    }

    private async Task<SendResult> DeliverOrDiscardAsync(
        BucketEvents queue,
        List<QueuedEvent> events,
        CancellationToken token
    )
    {
        // Its guard against losses covers only what is read after its creation.
        BucketMaintenance maintenance = new(store);
        string name = events[0].Endpoint;
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord bucket = await queue.FindCurrentRecordAsync(view, token)
            ?? throw new S3Exception(NoSuchBucket, "The bucket does not exist.");
        if (store.Catalog.IsSuspended(bucket))
        {
            return Fail(bucket, name, "the bucket is suspended");
        }

        EndpointRecord? endpoint = await view.FindEndpointAsync(name, token);
        if (endpoint is null || !bucket.SendsTo(name))
        {
            // A loss may have rolled the catalog back to before the rule or the endpoint was added.
            if (!await maintenance.AllowsRemovalAsync(token))
            {
                return Fail(bucket, name, "the endpoint or its rule may have been lost; see 'cairn loss ls'");
            }

            await queue.RemoveAsync(events, token);
            statistics.Count(name, EventOutcome.Discarded, events.Count);
            return Complete(events);
        }

        string? bearerToken = await store.Endpoints.TryReadTokenAsync(endpoint, unseal, token);
        if (bearerToken is null)
        {
            return Fail(bucket, name, "the endpoint is not in effect");
        }

        if (!EndpointDirectory.Admits(endpoint, bucket.Owner))
        {
            return Fail(bucket, name, "the endpoint does not admit the owner of the bucket");
        }

        return await DeliverAsync(queue, bucket, new Webhook(endpoint, bearerToken), events, token);
    }

    private async Task<SendResult> DeliverAsync(
        BucketEvents queue,
        BucketRecord bucket,
        Webhook webhook,
        List<QueuedEvent> events,
        CancellationToken token
    )
    {
        long startedAt = time.GetTimestamp();
        foreach (QueuedEvent queued in events)
        {
            DeliveryFailure? failure = await client.PostAsync(webhook, EventMessage.Format(bucket, queued), token);
            if (failure is not null)
            {
                ReportFailure(bucket, queued.Endpoint, failure.Reason);
                return failure.IsRejection ? SendResult.Rejected : SendResult.Failed;
            }

            statistics.Count(queued.Endpoint, EventOutcome.Delivered);
            await queue.RemoveAsync([queued], token);
            if (time.GetElapsedTime(startedAt) > MaxBatchTime)
            {
                return SendResult.HasMore;
            }
        }

        return Complete(events);
    }
}
