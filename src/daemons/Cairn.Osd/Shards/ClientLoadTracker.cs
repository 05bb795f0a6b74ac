using System.Collections.Immutable;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Maps.Stats;

namespace Cairn.Osd.Shards;

/// <summary>
/// Counts a shard's completed operations by client and pool. Counting does not allocate, and the table has a fixed
/// size: clients that do not fit are aggregated. It is cleared every second, and a busy client arrives early enough to
/// get an entry.
/// </summary>
/// <param name="nowMs">The time at which counting starts.</param>
internal sealed class ClientLoadTracker(long nowMs)
{
    public const int MaxClients = 256;

    /// <summary>
    /// The number of seconds that the rates cover. This is the interval between reports to the monitors, so no burst is
    /// missed.
    /// </summary>
    private const int WindowSeconds = 5;

    /// <summary>A tick that comes sooner than this after the previous one does not close the second.</summary>
    private const long MinIntervalMs = 500;

    private const double MillisecondsPerSecond = 1e3;
    private const double MicrosecondsPerSecond = 1e6;

    // Clients that do not fit share one extra entry per pool.
    private readonly Dictionary<ClientKey, Counters> _counters = new(2 * MaxClients);
    private volatile IntervalSample[] _samples = [];
    private long _sinceMs = nowMs;

    /// <summary>
    /// Each client's load per second, averaged over the last seconds. A client may have several entries. Any thread may
    /// read this.
    /// </summary>
    public IEnumerable<ClientLoad> Rates
    {
        get
        {
            IntervalSample[] samples = _samples;
            long windowMs = samples.Sum(static sample => sample.LengthMs);
            double perSecond = MillisecondsPerSecond / Math.Max(MillisecondsPerSecond, windowMs);
            return samples
                .SelectMany(static sample => sample.Clients)
                .Select(entry => ToClientLoad(entry.Key, entry.Value, perSecond));
        }
    }

    public void Add(EntityName client, string host, long pool, bool isWrite, long bytes, long latencyUs)
    {
        ClientKey clientKey = new(client, host, pool);
        if (_counters.Count >= MaxClients && !_counters.ContainsKey(clientKey))
        {
            clientKey = new ClientKey(Client: null, Host: "", pool);
        }

        ref Counters counters = ref CollectionsMarshal.GetValueRefOrAddDefault(_counters, clientKey, out _);
        ref OpTotals opTotals = ref isWrite ? ref counters.Writes : ref counters.Reads;
        opTotals.Operations++;
        opTotals.Bytes += bytes;
        opTotals.LatencyUs += latencyUs;
    }

    /// <summary>
    /// Closes the current second. Extra ticks in between, such as after a change of the free space, are ignored.
    /// </summary>
    public void Tick(long nowMs)
    {
        long lengthMs = nowMs - _sinceMs;
        if (lengthMs < MinIntervalMs)
        {
            return;
        }

        var sample = new IntervalSample(lengthMs, [.. _counters]);
        _samples = [.. _samples.TakeLast(WindowSeconds - 1), sample];
        _counters.Clear();
        _sinceMs = nowMs;
    }

    private static ClientLoad ToClientLoad(ClientKey clientKey, Counters counters, double perSecond) =>
        new()
        {
            Client = clientKey.Client?.ToString() ?? "",
            Host = clientKey.Host,
            Pool = clientKey.Pool,
            ReadOps = counters.Reads.Operations * perSecond,
            WriteOps = counters.Writes.Operations * perSecond,
            ReadBytes = counters.Reads.Bytes * perSecond,
            WriteBytes = counters.Writes.Bytes * perSecond,
            ReadSeconds = counters.Reads.LatencyUs / MicrosecondsPerSecond * perSecond,
            WriteSeconds = counters.Writes.LatencyUs / MicrosecondsPerSecond * perSecond,
        };

    /// <param name="Client">The client, or null for the aggregate of all clients that did not fit in the table.</param>
    private readonly record struct ClientKey(EntityName? Client, string Host, long Pool);

    private sealed record IntervalSample(long LengthMs, ImmutableArray<KeyValuePair<ClientKey, Counters>> Clients);

    private struct OpTotals
    {
        public long Operations;
        public long Bytes;
        public long LatencyUs;
    }

    private struct Counters
    {
        public OpTotals Reads;
        public OpTotals Writes;
    }
}
