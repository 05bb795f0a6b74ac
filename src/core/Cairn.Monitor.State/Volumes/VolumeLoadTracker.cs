using Cairn.Maps.Stats;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>The I/O of an open volume and its snapshots.</summary>
/// <param name="Total">The sums since it was opened, or since this monitor became the leader.</param>
/// <param name="Rate">The recent I/O per second.</param>
public sealed record VolumeLoadReport(string Pool, string Volume, ClientLoad Total, ClientLoad Rate);

/// <summary>Adds up the load in the heartbeats. It keeps state only for open handles.</summary>
internal sealed class VolumeLoadTracker
{
    /// <summary>A rate lasts until the next heartbeat should have arrived, with this much to spare.</summary>
    private const long GraceMs = 2_000;

    private const ulong MaxIntervalMs = 60_000;

    private const double MicrosecondsPerSecond = 1e6;
    private const double MsPerSecond = 1000;

    private readonly SortedDictionary<VolumeKey, TrackedVolume> _volumes = [];

    /// <summary>
    /// Adds a handle's I/O since its last report to the volume's total, and replaces the handle's rate. A report
    /// without a load means that the handle has no rate.
    /// </summary>
    public void Record(VolumeKey volume, VolumeSession session, ulong handle, VolumeLoad? load, long nowMs)
    {
        if (!_volumes.TryGetValue(volume, out TrackedVolume? tracked))
        {
            tracked = new TrackedVolume();
            _volumes.Add(volume, tracked);
        }

        // This handle's previous rate is dropped, and so are the expired rates of all handles.
        tracked.Rates.RemoveAll(rate => rate.IsOf(session, handle) || rate.UntilMs < nowMs);
        if (load?.Reads is null || load.Writes is null)
        {
            return;
        }

        ClientLoad sums = new()
        {
            ReadOps = load.Reads.Ops,
            ReadBytes = load.Reads.Bytes,
            ReadSeconds = load.Reads.LatencyUs / MicrosecondsPerSecond,
            WriteOps = load.Writes.Ops,
            WriteBytes = load.Writes.Bytes,
            WriteSeconds = load.Writes.LatencyUs / MicrosecondsPerSecond,
        };
        tracked.Total.Add(sums);

        tracked.Rates.Add(CreateRate(session, handle, load, sums, nowMs));
    }

    /// <summary>
    /// Converts the sums of one report's interval to a rate per second, which is valid until the next report is
    /// overdue.
    /// </summary>
    private static HandleRate CreateRate(
        VolumeSession session,
        ulong handle,
        VolumeLoad load,
        ClientLoad sums,
        long nowMs
    )
    {
        double intervalsPerSecond = MsPerSecond / Math.Max(load.IntervalMs, 1);
        ClientLoad perSecond = new ClientLoad().Add(sums, factor: intervalsPerSecond);
        long untilMs = nowMs + (long)Math.Min(load.IntervalMs, MaxIntervalMs) + GraceMs;
        return new HandleRate(session, handle, perSecond, untilMs);
    }

    /// <summary>Forgets the volumes that no longer have an open handle.</summary>
    public void RemoveClosed(VolumeCatalog catalog)
    {
        foreach (VolumeKey key in _volumes.Keys.ToArray())
        {
            CatalogVolume? volume = catalog.Find(key);
            if (volume is null || !volume.Attended.Any())
            {
                _volumes.Remove(key);
            }
        }
    }

    public IReadOnlyList<VolumeLoadReport> GetReports(CatalogView view, long nowMs)
    {
        List<VolumeLoadReport> reports = [];
        foreach ((VolumeKey key, TrackedVolume tracked) in _volumes)
        {
            CatalogVolume? volume = view.Catalog.Find(key);
            if (volume is null || volume.Record.Trash is not null)
            {
                continue;
            }

            IEnumerable<ClientLoad> currentRates = tracked
                .Rates.Where(r => r.UntilMs >= nowMs)
                .Select(static r => r.Rate);
            ClientLoad rate = ClientLoadAggregator.Sum(currentRates, key.Pool);
            string pool = view.GetPoolName(key.Pool);
            reports.Add(new VolumeLoadReport(pool, volume.Record.Name, tracked.Total.Clone(), rate));
        }

        return reports;
    }

    private sealed class TrackedVolume
    {
        public ClientLoad Total { get; } = new();

        /// <summary>The latest rate of each handle.</summary>
        public List<HandleRate> Rates { get; } = [];
    }

    private sealed record HandleRate(VolumeSession Session, ulong Handle, ClientLoad Rate, long UntilMs)
    {
        public bool IsOf(VolumeSession session, ulong handle) => Session == session && Handle == handle;
    }
}
