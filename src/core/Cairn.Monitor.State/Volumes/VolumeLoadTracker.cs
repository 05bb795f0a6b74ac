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

    private readonly SortedDictionary<VolumeKey, (ClientLoad Total, List<HandleRate> Rates)> _volumes = [];

    public void Record(VolumeKey volume, VolumeSession session, ulong handle, VolumeLoad? load, long nowMs)
    {
        if (!_volumes.TryGetValue(volume, out var entry))
        {
            _volumes.Add(volume, entry = (new(), []));
        }

        entry.Rates.RemoveAll(rate => (rate.Session, rate.Handle) == (session, handle) || rate.UntilMs < nowMs);
        if (load is { Reads: { } reads, Writes: { } writes })
        {
            ClientLoad sums = new()
            {
                ReadOps = reads.Ops,
                ReadBytes = reads.Bytes,
                ReadSeconds = reads.LatencyUs / 1e6,
                WriteOps = writes.Ops,
                WriteBytes = writes.Bytes,
                WriteSeconds = writes.LatencyUs / 1e6,
            };
            entry.Total.Add(sums);
            long untilMs = nowMs + (long)Math.Min(load.IntervalMs, MaxIntervalMs) + GraceMs;
            entry.Rates.Add(
                new(session, handle, new ClientLoad().Add(sums, 1000.0 / Math.Max(load.IntervalMs, 1)), untilMs)
            );
        }
    }

    public void RemoveClosed(VolumeCatalog catalog) =>
        _volumes
            .Keys.Where(key => catalog.Find(key)?.LiveHandles.Any() != true)
            .ToList()
            .ForEach(key => _volumes.Remove(key));

    public IReadOnlyList<VolumeLoadReport> GetReports(CatalogView view, long nowMs) =>
        [
            .. from entry in _volumes
            let volume = view.Catalog.Find(entry.Key)
            where volume is { Record.Trash: null }
            select new VolumeLoadReport(
                view.GetPoolName(entry.Key.Pool),
                volume.Record.Name,
                entry.Value.Total.Clone(),
                ClientLoadAggregator.Sum(
                    entry.Value.Rates.Where(r => r.UntilMs >= nowMs).Select(static r => r.Rate),
                    entry.Key.Pool
                )
            ),
        ];

    private sealed record HandleRate(VolumeSession Session, ulong Handle, ClientLoad Rate, long UntilMs);
}
