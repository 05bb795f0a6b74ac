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

    /// <summary>The oldest event remains, and must be retried.</summary>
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
    private readonly LogRateLimiter _log = new();

    /// <summary>Sends a batch of a key's oldest events. Each is removed before the next is sent.</summary>
    public async Task<SendResult> SendAsync(BucketRecord bucket, string endpoint, string key, CancellationToken token)
    {
        try
        {
            BucketEvents queue = store.Open(bucket).Events;
            List<QueuedEvent> events = await queue.ListAsync(key, endpoint, token);
            if (events.Count == 0)
            {
                return SendResult.Done;
            }

            string? failure = await DeliverOrDiscardAsync(queue, events, token);
            if (failure is not null)
            {
                ReportFailure(bucket, endpoint, failure);
                return SendResult.Failed;
            }

            return events.Count == BucketEvents.MaxBatch ? SendResult.HasMore : SendResult.Done;
        }
        catch (CairnException e)
        {
            // The keys in other shards can still be delivered.
            ReportFailure(bucket, endpoint, e.Message);
            return SendResult.Failed;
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

    /// <returns>Null if all events have been removed, or else the reason why one has not.</returns>
    private async Task<string?> DeliverOrDiscardAsync(
        BucketEvents queue,
        List<QueuedEvent> events,
        CancellationToken token
    )
    {
        string name = events[0].Endpoint;
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord bucket = await queue.FindCurrentRecordAsync(view, token)
            ?? throw new S3Exception(NoSuchBucket, "The bucket does not exist.");
        if (store.Catalog.IsSuspended(bucket))
        {
            return "the bucket is suspended";
        }

        EndpointRecord? endpoint = await view.FindEndpointAsync(name, token);
        if (endpoint is null || !bucket.SendsTo(name))
        {
            await queue.RemoveAsync(events, token);
            statistics.Count(name, EventOutcome.Discarded, events.Count);
            return null;
        }

        string? bearerToken = await store.Endpoints.TryReadTokenAsync(endpoint, unseal, token);
        if (bearerToken is null)
        {
            return "the endpoint is not in effect";
        }

        if (!EndpointDirectory.Admits(endpoint, bucket.Owner))
        {
            return "the endpoint does not admit the owner of the bucket";
        }

        return await DeliverAsync(queue, bucket, new Webhook(endpoint, bearerToken), events, token);
    }

    private async Task<string?> DeliverAsync(
        BucketEvents queue,
        BucketRecord bucket,
        Webhook webhook,
        List<QueuedEvent> events,
        CancellationToken token
    )
    {
        foreach (QueuedEvent queued in events)
        {
            string? failure = await client.PostAsync(webhook, EventMessage.Format(bucket, queued), token);
            if (failure is not null)
            {
                return failure;
            }

            statistics.Count(queued.Endpoint, EventOutcome.Delivered);
            await queue.RemoveAsync([queued], token);
        }

        return null;
    }
}
