using System.Collections.Immutable;
using System.Globalization;
using Cairn.Admin.Monitors;
using Cairn.Admin.Status;
using Cairn.Client;
using Cairn.Maps.Stats;
using Cairn.Web.Api;
using Cairn.Web.Hosting;

namespace Cairn.Web.Queries;

/// <summary>The load of the whole cluster. A latency is null while there are no such operations.</summary>
internal sealed record LoadSample(
    long UnixSeconds,
    double ReadOps,
    double WriteOps,
    double ReadBytes,
    double WriteBytes,
    double? ReadMs,
    double? WriteMs
);

/// <param name="Samples">One for every five seconds of the last hour in which the cluster answered.</param>
internal sealed record ClusterHistory(ImmutableArray<LoadSample> Samples, CapacityForecast? Forecast);

/// <summary>
/// Watches the cluster even while nobody is logged in, for the charts, the forecast and the last known state.
/// </summary>
internal sealed class ClusterSampler(
    CairnAdmin admin,
    QueryCache cache,
    string? stateDirectory,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>The load is sampled at every tick, and the rest of the state once a minute.</summary>
    private const int TicksPerStateSample = 12;

    private const long LoadHistorySeconds = 3600;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);
    private static readonly string[] LastKnownQueries = ["overview", "topology", "pools"];

    private readonly string? _path = stateDirectory is null ? null : Path.Combine(stateDirectory, "capacity");
    private CapacityHistory _capacity = new([]);
    private CapacityForecast? _forecast;

    public ClusterHistory History { get; private set; } = new([], null);

    /// <summary>Why the monitors do not answer, or null if they do.</summary>
    public string? Outage { get; private set; }

    /// <summary>
    /// Whether the monitors' last answer was that the console's own certificate or client is no longer valid.
    /// </summary>
    public bool IsRefused { get; private set; }

    /// <summary>
    /// Samples the load at every tick, and the rest of the state once a minute. Whether the load can be sampled also
    /// shows whether the monitors answer.
    /// </summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        _capacity = LoadCapacityHistory();
        using PeriodicTimer timer = new(Interval, time);
        for (long tick = 0; ; tick++)
        {
            try
            {
                await SampleLoadAsync();
                IsRefused = false;
                if (Outage is not null)
                {
                    // The outage is over. The ticks are counted from 0 again, so that the state is sampled at once.
                    Outage = null;
                    tick = 0;
                    logger.Reconnected();
                }

                if (tick % TicksPerStateSample == 0)
                {
                    // This is not awaited, because it can take longer than a tick.
                    _ = SampleStateAsync();
                }
            }
            catch (Exception e) when (e is AdminException or OperationCanceledException)
            {
                await RecordFailureAsync(ApiHandler.Explain(e));
            }

            await timer.WaitForNextTickAsync(stopping);
        }
    }

    private async Task RecordFailureAsync(AdminException error)
    {
        string? reason = await DiagnoseAsync(error);
        if (Outage is null && reason is not null)
        {
            logger.Failed("query the monitors", reason);
        }

        Outage = reason;
        if (error.Status == CairnStatus.PermissionDenied)
        {
            IsRefused = true;
        }
    }

    /// <returns>The mean latency in milliseconds over all operations, or null if there are none.</returns>
    private static double? GetLatency(IoStats[] pools)
    {
        double opsPerSecond = pools.Sum(static p => p.OpsPerSecond);
        double weightedSum = pools.Sum(static p => p.LatencyMs * p.OpsPerSecond);
        return opsPerSecond > 0 ? Math.Round(weightedSum / opsPerSecond, 2) : null;
    }

    /// <summary>Adds the present load of all pools to the history of the last hour.</summary>
    private async Task SampleLoadAsync()
    {
        using CancellationTokenSource limit = new(Interval, time);
        ClusterLoad load = await admin.Cluster.GetLoadAsync(rows: 1, limit.Token);
        IoStats[] reads = [.. load.Pools.Select(static p => p.Reads)];
        IoStats[] writes = [.. load.Pools.Select(static p => p.Writes)];

        long now = time.GetUtcNow().ToUnixTimeSeconds();
        LoadSample sample = new(
            UnixSeconds: now,
            ReadOps: Math.Round(reads.Sum(static p => p.OpsPerSecond), 1),
            WriteOps: Math.Round(writes.Sum(static p => p.OpsPerSecond), 1),
            ReadBytes: Math.Round(reads.Sum(static p => p.BytesPerSecond)),
            WriteBytes: Math.Round(writes.Sum(static p => p.BytesPerSecond)),
            ReadMs: GetLatency(reads),
            WriteMs: GetLatency(writes)
        );

        AddToHistory(sample);
    }

    /// <summary>Appends a sample to the load history, and drops the samples that have expired.</summary>
    private void AddToHistory(LoadSample newest)
    {
        // Samples from the future are dropped too, so that the history stays in order if the clock is set back.
        long oldestKept = newest.UnixSeconds - LoadHistorySeconds;
        ImmutableArray<LoadSample> kept = History.Samples.RemoveAll(sample =>
            sample.UnixSeconds < oldestKept || sample.UnixSeconds >= newest.UnixSeconds
        );
        History = new ClusterHistory(kept.Add(newest), _forecast);
    }

    private async Task SampleStateAsync()
    {
        using CancellationTokenSource limit = new(4 * Interval, time);
        try
        {
            await RefreshLastKnownStateAsync();
            await SampleCapacityAsync(limit.Token);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or UnauthorizedAccessException)
        {
            logger.Failed("update the capacity forecast", ApiHandler.Explain(e).Message);
        }
    }

    /// <summary>Puts the answers into the cache that the console shows during an outage.</summary>
    private async Task RefreshLastKnownStateAsync()
    {
        foreach (ConsoleQuery query in QueryCatalog.All.Where(static q => LastKnownQueries.Contains(q.Name)))
        {
            await cache.GetAsync(new QueryKey(query.Name), token => FetchAsync(query, token));
        }

        Task<ResponseBody> FetchAsync(ConsoleQuery query, CancellationToken token) =>
            query.FetchAsync(new QueryContext(admin, this, CanReadStatus: true, Values: [], time, token));
    }

    /// <summary>Adds the present usage to the capacity history, and updates the forecast.</summary>
    private async Task SampleCapacityAsync(CancellationToken token)
    {
        SpaceUsage space = await admin.Cluster.GetSpaceUsageAsync(token);
        ClusterStatus status = await admin.Cluster.GetStatusAsync(token);

        // A new leader has no statistics for a few seconds, and would report empty pools.
        if (status.Data.PgStates.Keys.Any(static state => PgStateNames.Parse(state) == PgStates.Unknown))
        {
            return;
        }

        long now = time.GetUtcNow().ToUnixTimeSeconds();
        long used = space.Pools.Sum(static p => (long)p.UsedBytes);
        double room = GetRoom(space);

        CapacityHistory previous = _capacity;
        _capacity = previous.Add(now, used);
        _forecast = _capacity.Forecast(now, used, room);

        // The history is immutable, so Add returns the same instance only if nothing has changed.
        bool hasChanged = !ReferenceEquals(previous, _capacity);
        if (hasChanged)
        {
            await SaveCapacityHistoryAsync();
        }
    }

    /// <summary>Replaces the history's file in one step. Without a state directory, nothing is saved.</summary>
    private async Task SaveCapacityHistoryAsync()
    {
        if (_path is null)
        {
            return;
        }

        string newPath = $"{_path}.new";
        await File.WriteAllLinesAsync(newPath, _capacity.Samples.Select(FormatSample));
        File.Move(newPath, _path, overwrite: true);
    }

    /// <summary>Returns the raw space that can be used before the first pool, or the cluster, is full.</summary>
    private static double GetRoom(SpaceUsage space)
    {
        double room = space.AvailableBytes;
        foreach (Admin.Status.PoolUsage pool in space.Pools.Where(static p => p.Bytes > 0))
        {
            double rawBytesAvailable = (double)pool.AvailableBytes * pool.UsedBytes / pool.Bytes;
            room = Math.Min(room, rawBytesAvailable);
        }

        return room;
    }

    /// <summary>
    /// Explains a failed sample. After a timeout or a lost connection, it asks the monitors whether they have a quorum.
    /// </summary>
    /// <returns>Why the monitors do not answer, or null if the leader is merely slow.</returns>
    private async Task<string?> DiagnoseAsync(AdminException error)
    {
        if (!ApiHandler.IsOutage(error))
        {
            return error.Message;
        }

        using CancellationTokenSource limit = new(Interval, time);
        try
        {
            QuorumStatus quorum = await admin.Monitors.GetQuorumAsync(limit.Token);
            bool hasLeader = quorum.Leader != "";
            if (hasLeader)
            {
                return null;
            }

            // The banner has room for only the safest remedy.
            int responding = quorum.Monitors.Count(static monitor => monitor.Reachable == true);
            string problem = $"the monitors have no quorum; {responding} of {quorum.Monitors.Count} respond";
            string advice = quorum.Remedies.Count == 0 ? "" : $". {quorum.Remedies[0].Heading}";
            return $"{problem}{advice}. For all remedies, run 'cairn mon stat'";
        }
        catch (Exception e) when (e is AdminException or OperationCanceledException)
        {
            return "the monitors have no quorum, or the console cannot reach them";
        }
    }

    private CapacityHistory LoadCapacityHistory()
    {
        try
        {
            string[] lines = File.Exists(_path) ? File.ReadAllLines(_path) : [];
            return new CapacityHistory([.. lines.Select(ParseSample)]);
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or FormatException or OverflowException)
        {
            logger.Failed($"read {_path}, so the forecast starts again", e.Message);
            return new CapacityHistory([]);
        }
    }

    private static string FormatSample(CapacitySample sample) => $"{sample.UnixSeconds} {sample.Bytes}";

    private static CapacitySample ParseSample(string line)
    {
        string[] fields = line.Split(' ');
        if (fields.Length != 2)
        {
            throw new FormatException();
        }

        long unixSeconds = long.Parse(fields[0], CultureInfo.InvariantCulture);
        long bytes = long.Parse(fields[1], CultureInfo.InvariantCulture);
        return new CapacitySample(unixSeconds, bytes);
    }
}
