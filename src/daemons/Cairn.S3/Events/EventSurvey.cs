using System.Collections.Concurrent;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Events;
using Cairn.Client;
using Cairn.Metrics;

namespace Cairn.S3.Events;

/// <summary>
/// Periodically counts the events of all buckets that have rules. That finds the events of gateways that have died, and
/// supplies the metrics and the problems for health. New events do not wait for it.
/// </summary>
internal sealed class EventSurvey(
    BucketStore store,
    EventDispatcher dispatcher,
    SecretUnsealer unseal,
    TimeSpan maintenanceInterval,
    TimeProvider time
)
{
    private const int MaxConcurrentBuckets = 4;

    /// <summary>A gateway can report eight problems of all kinds.</summary>
    private const int MaxProblems = 3;

    /// <summary>The pause after a slow survey is this many times its duration, which limits the load.</summary>
    private const int PauseFactor = 20;

    private static readonly TimeSpan UsualInterval = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan MaxInterval = TimeSpan.FromMinutes(5);
    private static readonly TimeSpan OmissionLifetime = TimeSpan.FromMinutes(10);

    private readonly TimeSpan _interval = maintenanceInterval < UsualInterval ? maintenanceInterval : UsualInterval;
    private volatile Result _latest = new(Endpoints: [], Problems: []);

    /// <summary>The age at which an event that has not been delivered is a problem.</summary>
    private TimeSpan MaxAge => 2 * _interval;

    public async Task RunAsync(CancellationToken stopping)
    {
        try
        {
            while (true)
            {
                long started = time.GetTimestamp();
                await SurveyOrReportAsync(stopping);

                long pauseTicks = PauseFactor * time.GetElapsedTime(started).Ticks;
                TimeSpan pause = TimeSpan.FromTicks(Math.Clamp(pauseTicks, _interval.Ticks, MaxInterval.Ticks));
                await Task.Delay(pause, time, stopping);
            }
        }
        finally
        {
            await dispatcher.WaitForWorkersAsync();
        }
    }

    public IEnumerable<string> ListProblems()
    {
        EventDispatcher.Omission? omission = dispatcher.LastOmission;
        if (omission is null || time.GetElapsedTime(omission.Timestamp) > OmissionLifetime)
        {
            return _latest.Problems;
        }

        string problem =
            $"objects were deleted from bucket '{omission.Bucket}' without their events, because the cluster was full; "
            + "compare what its receivers know with a listing of the bucket";
        return _latest.Problems.Prepend(problem);
    }

    public void AddTo(MetricPage page)
    {
        dispatcher.Statistics.AddTo(page);

        MetricFamily counts = page.AddGauge("cairn_s3_event_backlog", "Undelivered events of all gateways.");
        MetricFamily ages = page.AddGauge("cairn_s3_event_backlog_age_seconds", "Age of the oldest undelivered event.");
        foreach (IGrouping<string, Backlog> endpoint in _latest.Endpoints)
        {
            counts.Add(endpoint.Sum(static backlog => backlog.Count), ("endpoint", endpoint.Key));
            ages.Add(endpoint.Max(static backlog => backlog.AgeSeconds), ("endpoint", endpoint.Key));
        }
    }

    /// <summary>The monitors report outages themselves.</summary>
    private static bool IsOutage(Exception failure) => failure is CairnException { IsTransient: true };

    private async Task SurveyOrReportAsync(CancellationToken stopping)
    {
        try
        {
            _latest = await SurveyAsync(stopping);
        }
        catch (Exception e) when (!stopping.IsCancellationRequested)
        {
            if (!IsOutage(e))
            {
                _latest = _latest with { Problems = [$"cannot look for undelivered events: {e.Message}"] };
            }
        }
    }

    private async Task<Result> SurveyAsync(CancellationToken token)
    {
        ConcurrentQueue<Backlog> backlogs = [];
        ConcurrentQueue<string> failures = [];
        ConcurrentQueue<string> bucketIds = [];
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = MaxConcurrentBuckets, CancellationToken = token };
        await Parallel.ForEachAsync(store.Endpoints.ListBucketsAsync(token), parallel, VisitAsync);
        dispatcher.RetainEstimates([.. bucketIds]);

        IGrouping<string, Backlog>[] endpoints = [.. backlogs.GroupBy(static backlog => backlog.Endpoint)];
        List<string> problems = [];
        foreach (IGrouping<string, Backlog> endpoint in endpoints.OrderBy(static e => e.Key, StringComparer.Ordinal))
        {
            string? problem = await FindProblemAsync(endpoint.Key, [.. endpoint], token);
            if (problem is not null)
            {
                problems.Add(problem);
            }
        }

        return new Result(endpoints, [.. problems.Concat(failures).Take(MaxProblems)]);

        async ValueTask VisitAsync(NotifyingBucket bucket, CancellationToken _)
        {
            Exception? failure = null;
            try
            {
                bucketIds.Enqueue(bucket.Record.Id);
                failure = await SurveyBucketAsync(bucket, backlogs);
            }
            catch (S3Exception e) when (e.Error == NoSuchBucket)
            {
                // The index has just been purged.
            }
            catch (Exception e) when (!token.IsCancellationRequested)
            {
                failure = e;
            }

            if (failure is not null)
            {
                failures.Enqueue($"cannot read all events of bucket '{bucket.Record.Name}': {failure.Message}");
            }
        }
    }

    /// <returns>Why a shard of the index has not been counted, or null.</returns>
    private async Task<Exception?> SurveyBucketAsync(NotifyingBucket bucket, ConcurrentQueue<Backlog> backlogs)
    {
        // Health already reports a suspended bucket, and its events wait until it has been approved.
        BucketRecord record = bucket.Record;
        if (store.Catalog.IsSuspended(record))
        {
            return null;
        }

        // Maintenance soon discards the events of a removed bucket, so they need nobody's attention.
        BacklogEstimate estimate = await dispatcher.SurveyAsync(record);
        if (bucket.IsRemoved)
        {
            return null;
        }

        foreach (string endpoint in record.ListEndpoints())
        {
            EventBacklog? found = estimate.Counted.GetValueOrDefault(endpoint);

            // A time in the future comes from a wrong clock, and must not hide a backlog.
            double ageSeconds = found is null ? 0 : Math.Abs((store.NowMs - found.OldestMs) / 1000.0);
            backlogs.Enqueue(new Backlog(record.Name, record.Owner, endpoint, found?.Count ?? 0, ageSeconds));
        }

        return estimate.ShardFailure;
    }

    /// <summary>Returns the most fundamental problem of an endpoint with its remedy, or null if it has none.</summary>
    private async Task<string?> FindProblemAsync(string name, Backlog[] backlogs, CancellationToken token)
    {
        string safeName = EndpointDirectory.FormatName(name);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        EndpointRecord? endpoint = await view.FindEndpointAsync(name, token);
        if (endpoint is null)
        {
            return $"the events of bucket '{backlogs[0].Bucket}' are discarded, because the endpoint '{safeName}' does "
                + $"not exist; run 'cairn s3 endpoint add {safeName} URL', or remove the rules that name it with "
                + $"'cairn s3 endpoint rm {safeName} --yes-i-really-mean-it'";
        }

        if (await store.Endpoints.TryReadTokenAsync(endpoint, unseal, token) is null)
        {
            return $"the endpoint '{safeName}' gets no events, because it predates a lockout, was altered, or its key "
                + $"is lost; {EndpointDirectory.FormatRemedy(name)}";
        }

        Backlog? excluded = Array.Find(backlogs, backlog => !EndpointDirectory.Admits(endpoint, backlog.Owner));
        if (excluded is not null)
        {
            return $"the events of bucket '{excluded.Bucket}' wait, because the endpoint '{safeName}' does not admit "
                + $"its owner; repeat 'cairn s3 endpoint add {safeName} URL --replace' with all its options and a "
                + "further --user, or remove the bucket's rule with an S3 client";
        }

        return FindDelay(name, backlogs);
    }

    private string? FindDelay(string endpoint, Backlog[] backlogs)
    {
        if (backlogs.All(static backlog => backlog.Count == 0))
        {
            dispatcher.Statistics.ForgetFailure(endpoint);
            return null;
        }

        Backlog? worst = backlogs
            .Where(backlog => backlog.Count >= dispatcher.MaxBacklog || backlog.AgeSeconds > MaxAge.TotalSeconds)
            .MaxBy(static backlog => backlog.Count);
        if (worst is null)
        {
            return null;
        }

        string effect = worst.Count >= dispatcher.MaxBacklog ? ", so writes are refused" : "";
        string? failure = dispatcher.Statistics.FindLastFailure(endpoint);
        string reason = failure is null ? "" : $"; the last failure was: {failure}";
        return $"{worst.Count} event(s) of bucket '{worst.Bucket}' have waited for the endpoint '{endpoint}' for up to "
            + $"{worst.AgeSeconds:0} s{effect}; repair the receiver, or see 'cairn s3 event ls' and "
            + $"'cairn s3 event discard --help'{reason}";
    }

    /// <summary>The undelivered events of one bucket for one endpoint, which can be none.</summary>
    private sealed record Backlog(string Bucket, string Owner, string Endpoint, long Count, double AgeSeconds);

    private sealed record Result(IGrouping<string, Backlog>[] Endpoints, string[] Problems);
}
