using System.Collections.Immutable;
using System.Globalization;
using Cairn.Admin.Status;
using Cairn.Client;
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
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);
    private static readonly string[] LastKnownQueries = ["overview", "topology", "pools"];

    private readonly string? _path = stateDirectory is null ? null : Path.Combine(stateDirectory, "capacity");
    private CapacityHistory _capacity = new([]);
    private CapacityForecast? _forecast;

    public ClusterHistory History { get; private set; } = new([], null);

    /// <summary>Why the monitors do not answer, or null if they do.</summary>
    public string? Outage { get; private set; }

    /// <summary>
    /// Whether their last answer was that the console's own certificate or client is no longer valid.
    /// </summary>
    public bool IsRefused { get; private set; }

    public async Task RunAsync(CancellationToken stopping)
    {
        _capacity = Load();
        using PeriodicTimer timer = new(Interval, time);
        for (long tick = 0; ; tick++)
        {
            try
            {
                await SampleLoadAsync();
                IsRefused = false;
                if (Outage is not null)
                {
                    (Outage, tick) = (null, 0);
                    logger.Reconnected();
                }

                _ = tick % 12 == 0 ? SampleStateAsync() : null;
            }
            catch (Exception e) when (e is AdminException or OperationCanceledException)
            {
                string? reason = await DiagnoseAsync(ApiHandler.Explain(e));
                if (Outage is null && reason is not null)
                {
                    logger.Failed("query the monitors", reason);
                }

                (Outage, IsRefused) = (
                    reason,
                    IsRefused || ApiHandler.Explain(e).Status == CairnStatus.PermissionDenied
                );
            }

            await timer.WaitForNextTickAsync(stopping);
        }
    }

    private static double? GetLatency(IoStats[] pools) =>
        pools.Sum(static p => p.OpsPerSecond) is > 0 and var ops
            ? Math.Round(pools.Sum(static p => p.LatencyMs * p.OpsPerSecond) / ops, 2)
            : null;

    private async Task SampleLoadAsync()
    {
        using CancellationTokenSource limit = new(Interval, time);
        IReadOnlyList<LoadRow> pools = (await admin.Cluster.GetLoadAsync(rows: 1, limit.Token)).Pools;
        (IoStats[] reads, IoStats[] writes) = (
            [.. pools.Select(static p => p.Reads)],
            [.. pools.Select(static p => p.Writes)]
        );
        long now = time.GetUtcNow().ToUnixTimeSeconds();
        LoadSample sample = new(
            now,
            Math.Round(reads.Sum(static p => p.OpsPerSecond), 1),
            Math.Round(writes.Sum(static p => p.OpsPerSecond), 1),
            Math.Round(reads.Sum(static p => p.BytesPerSecond)),
            Math.Round(writes.Sum(static p => p.BytesPerSecond)),
            GetLatency(reads),
            GetLatency(writes)
        );
        History = new(
            History.Samples.RemoveAll(s => s.UnixSeconds >= now || s.UnixSeconds < now - 3600).Add(sample),
            _forecast
        );
    }

    private async Task SampleStateAsync()
    {
        using CancellationTokenSource limit = new(4 * Interval, time);
        try
        {
            foreach (ConsoleQuery query in QueryCatalog.All.Where(static q => LastKnownQueries.Contains(q.Name)))
            {
                await cache.GetAsync(new(query.Name), token =>
                    query.FetchAsync(new(admin, this, true, [], time, token))
                );
            }

            // A new leader has no statistics for a few seconds, and would report empty pools.
            SpaceUsage space = await admin.Cluster.GetSpaceUsageAsync(limit.Token);
            if ((await admin.Cluster.GetStatusAsync(limit.Token)).Data.PgStates.ContainsKey("unknown"))
            {
                return;
            }

            (long now, long used) = (
                time.GetUtcNow().ToUnixTimeSeconds(),
                space.Pools.Sum(static p => (long)p.UsedBytes)
            );
            double room = space
                .Pools.Where(static p => p.Bytes > 0)
                .Select(static p => (double)p.AvailableBytes * p.UsedBytes / p.Bytes)
                .Append(space.AvailableBytes)
                .Min();
            (CapacityHistory before, _capacity) = (_capacity, _capacity.Add(now, used));
            _forecast = _capacity.Forecast(now, used, room);
            if (_path is not null && !ReferenceEquals(before, _capacity))
            {
                await File.WriteAllLinesAsync(
                    $"{_path}.new",
                    _capacity.Samples.Select(static s => $"{s.UnixSeconds} {s.Bytes}")
                );
                File.Move($"{_path}.new", _path, overwrite: true);
            }
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or UnauthorizedAccessException)
        {
            logger.Failed("update the capacity forecast", ApiHandler.Explain(e).Message);
        }
    }

    /// <returns>Null if the leader is merely slow.</returns>
    private async Task<string?> DiagnoseAsync(AdminException error)
    {
        using CancellationTokenSource limit = new(Interval, time);
        try
        {
            return !ApiHandler.IsOutage(error) ? error.Message
                : await admin.Monitors.GetQuorumAsync(limit.Token) is { Leader: "" } quorum
                    ? $"the monitors have no quorum; {quorum.Monitors.Count(m => m.Reachable == true)} of {quorum.Monitors.Count} respond"
                : null;
        }
        catch (Exception e) when (e is AdminException or OperationCanceledException)
        {
            return "the monitors have no quorum, or the console cannot reach them";
        }
    }

    private CapacityHistory Load()
    {
        static long Parse(string text) => long.Parse(text, CultureInfo.InvariantCulture);
        try
        {
            return new([
                .. (File.Exists(_path) ? File.ReadAllLines(_path) : []).Select(static line =>
                    line.Split(' ') is [var at, var bytes] ? (Parse(at), Parse(bytes)) : throw new FormatException()
                ),
            ]);
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or FormatException or OverflowException)
        {
            logger.Failed($"read {_path}, so the forecast starts again", e.Message);
            return new([]);
        }
    }
}
