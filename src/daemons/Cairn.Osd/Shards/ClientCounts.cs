using System.Collections.Immutable;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Maps.Stats;

namespace Cairn.Osd.Shards;

/// <summary>
/// Counts a shard's answers by client and pool. Counting allocates nothing, and the table has a fixed size: clients that find it full
/// are counted together. It is emptied every second, and a busy client comes early enough to get a place.
/// </summary>
/// <param name="nowMs">When counting begins.</param>
internal sealed class ClientCounts(long nowMs)
{
    public const int ClientsMax = 256;

    /// <summary>
    /// The rates cover this many seconds. That is the interval between two reports to the monitors, so no burst is missed.
    /// </summary>
    private const int Seconds = 5;

    // Clients that find the table full take one extra entry for each pool.
    private readonly Dictionary<Who, Counts> _counts = new(2 * ClientsMax);
    private volatile Second[] _past = [];
    private long _sinceMs = nowMs;

    /// <summary>
    /// Each client's load per second, averaged over the last seconds. A client may have several entries. Any thread may read this.
    /// </summary>
    public IEnumerable<ClientLoad> Rates
    {
        get
        {
            Second[] past = _past;
            double perSecond = 1000.0 / Math.Max(1000, past.Sum(static s => s.LengthMs));
            return past.SelectMany(static s => s.Clients).Select(c => Describe(c.Key, c.Value, perSecond));
        }
    }

    public void Add(EntityName client, string host, long pool, bool isWrite, long bytes, long tookUs)
    {
        Who who = new(client, host, pool);
        if (_counts.Count >= ClientsMax && !_counts.ContainsKey(who))
        {
            who = new Who(null, "", pool);
        }

        ref Counts counts = ref CollectionsMarshal.GetValueRefOrAddDefault(_counts, who, out _);
        ref Sums sums = ref isWrite ? ref counts.Writes : ref counts.Reads;
        sums.Operations++;
        sums.Bytes += bytes;
        sums.TookUs += tookUs;
    }

    /// <summary>Closes the current second. Extra ticks in between, such as after a change of the free space, are ignored.</summary>
    public void Tick(long nowMs)
    {
        if (nowMs - _sinceMs >= 500)
        {
            _past = [.. _past.TakeLast(Seconds - 1), new Second(nowMs - _sinceMs, [.. _counts])];
            _counts.Clear();
            _sinceMs = nowMs;
        }
    }

    private static ClientLoad Describe(Who who, Counts counts, double perSecond) => new()
    {
        Client = who.Client?.ToString() ?? "",
        Host = who.Host,
        Pool = who.Pool,
        ReadOps = counts.Reads.Operations * perSecond,
        WriteOps = counts.Writes.Operations * perSecond,
        ReadBytes = counts.Reads.Bytes * perSecond,
        WriteBytes = counts.Writes.Bytes * perSecond,
        ReadSeconds = counts.Reads.TookUs / 1e6 * perSecond,
        WriteSeconds = counts.Writes.TookUs / 1e6 * perSecond,
    };

    /// <param name="Client">Null stands for all clients that did not fit into the table.</param>
    private readonly record struct Who(EntityName? Client, string Host, long Pool);

    private sealed record Second(long LengthMs, ImmutableArray<KeyValuePair<Who, Counts>> Clients);

    private struct Sums
    {
        public long Operations;
        public long Bytes;
        public long TookUs;
    }

    private struct Counts
    {
        public Sums Reads;
        public Sums Writes;
    }
}
