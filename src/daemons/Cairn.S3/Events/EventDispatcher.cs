using System.Collections.Concurrent;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Events;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Events;

/// <summary>
/// Receives the events that this gateway commits, runs an <see cref="EventWorker"/> for each bucket and endpoint that
/// has some, and limits their backlogs.
/// </summary>
/// <param name="maxBacklog">The number of events of one bucket for one endpoint at which writes are refused.</param>
/// <param name="stopping">Ends all workers.</param>
internal sealed class EventDispatcher(long maxBacklog, TimeProvider time, ILogger logger, CancellationToken stopping)
    : IEventListener,
        IDisposable
{
    private readonly WebhookClient _client = new(time);

    /// <summary>The estimates, by the ID of their bucket.</summary>
    private readonly ConcurrentDictionary<string, BacklogEstimate> _estimates = new();

    /// <summary>The workers that are running. The dictionary is also its own lock.</summary>
    private readonly Dictionary<Route, RunningWorker> _workers = [];

    private BucketStore _store = null!;
    private EventSender _sender = null!;
    private volatile Omission? _lastOmission;

    public EventStatistics Statistics { get; } = new();

    public long MaxBacklog => maxBacklog;

    /// <summary>The last deletion that was committed without its events, or null.</summary>
    public Omission? LastOmission => _lastOmission;

    /// <summary>
    /// Completes the construction. The store's options refer to this object, so the store is created later.
    /// </summary>
    public void Attach(BucketStore store, SecretUnsealer unseal)
    {
        _store = store;
        _sender = new EventSender(store, unseal, _client, Statistics, time, logger);
    }

    public bool HasRoom(BucketRecord bucket, string endpoint)
    {
        if (GetEstimate(bucket).HasRoom(endpoint))
        {
            return true;
        }

        Statistics.Count(endpoint, EventOutcome.Refused);
        CountIfDue(bucket, endpoint);
        return false;
    }

    public void OnRecorded(EventBatch batch)
    {
        foreach (QueuedEvent queued in batch.Events)
        {
            GetEstimate(batch.Bucket).AddRecorded(queued.Endpoint);
            CountIfDue(batch.Bucket, queued.Endpoint);
            AddWork(batch.Bucket, queued.Endpoint, worker => worker.Hint(queued.Key));
        }
    }

    public void OnOmitted(EventBatch batch)
    {
        _lastOmission = new Omission(batch.Bucket.Name, time.GetTimestamp());
        foreach (QueuedEvent queued in batch.Events)
        {
            Statistics.Count(queued.Endpoint, EventOutcome.Omitted);
        }
    }

    /// <summary>Counts the backlogs of a bucket by endpoint, and has them delivered.</summary>
    public async Task<BacklogEstimate> SurveyAsync(BucketRecord bucket)
    {
        BacklogEstimate estimate = GetEstimate(bucket);
        if (estimate.TryBeginCount())
        {
            await CountAsync(bucket, estimate);
        }

        IReadOnlyDictionary<string, EventBacklog> backlogs = estimate.Counted;
        foreach (string endpoint in bucket.ListEndpoints().Where(backlogs.ContainsKey))
        {
            AddWork(bucket, endpoint, static worker => worker.RequestScan());
        }

        return estimate;
    }

    /// <summary>Drops the estimates of all buckets but those that still have rules.</summary>
    public void RetainEstimates(HashSet<string> bucketIds)
    {
        foreach (string id in _estimates.Keys.Where(id => !bucketIds.Contains(id)))
        {
            _estimates.TryRemove(id, out _);
        }
    }

    /// <summary>Waits until the workers of a gateway that is stopping have released their locks.</summary>
    public Task WaitForWorkersAsync()
    {
        lock (_workers)
        {
            return Task.WhenAll(_workers.Values.Select(static running => running.Completion));
        }
    }

    public void Dispose() => _client.Dispose();

    private BacklogEstimate GetEstimate(BucketRecord bucket) =>
        _estimates.GetOrAdd(bucket.Id, _ => new BacklogEstimate(maxBacklog, time));

    private void CountIfDue(BucketRecord bucket, string endpoint)
    {
        BacklogEstimate estimate = GetEstimate(bucket);
        if (estimate.IsCountDue(endpoint) && estimate.TryBeginCount())
        {
            _ = Task.Run(() => CountInBackgroundAsync(bucket, estimate), CancellationToken.None);
        }
    }

    private async Task CountInBackgroundAsync(BucketRecord bucket, BacklogEstimate estimate)
    {
        // If the failure lasts, the next survey fails too, and reports it.
        await CountAsync(bucket, estimate).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task CountAsync(BucketRecord bucket, BacklogEstimate estimate)
    {
        Dictionary<string, EventBacklog>? counted = null;
        Exception? shardFailure = null;
        try
        {
            counted = await _store.Open(bucket).Events.CountAsync(e => shardFailure ??= e, stopping);
        }
        finally
        {
            estimate.EndCount(counted, shardFailure);
        }
    }

    /// <summary>Gives work to the worker for a bucket and an endpoint, and starts that worker if necessary.</summary>
    private void AddWork(BucketRecord bucket, string endpoint, Action<EventWorker> add)
    {
        Route route = new(bucket.Id, endpoint);
        lock (_workers)
        {
            if (!_workers.TryGetValue(route, out RunningWorker? running))
            {
                // The worker looks for work under this lock, so it cannot end before it has got this work.
                EventWorker worker = new(_store, bucket, endpoint, _sender, time);
                running = new RunningWorker(worker, Task.Run(() => RunAsync(route, worker), CancellationToken.None));
                _workers[route] = running;
            }

            add(running.Worker);
        }
    }

    private async Task RunAsync(Route route, EventWorker worker)
    {
        try
        {
            while (!TryRetire(route, worker))
            {
                await worker.StepAsync(stopping);
            }
        }
        catch (Exception) when (stopping.IsCancellationRequested)
        {
            // The events remain in the index, where another gateway finds them.
        }
    }

    private bool TryRetire(Route route, EventWorker worker)
    {
        lock (_workers)
        {
            return !worker.HasWork && _workers.Remove(route);
        }
    }

    /// <param name="Timestamp">When it happened, on the monotonic clock.</param>
    public sealed record Omission(string Bucket, long Timestamp);

    private readonly record struct Route(string BucketId, string Endpoint);

    private sealed record RunningWorker(EventWorker Worker, Task Completion);
}
