using Cairn.Common;
using Cairn.Maps.Stats;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Why a daemon has recently rejected clients, and which clients keep exceeding its limits. Health checks report both.
/// Thread-safe.
/// </summary>
public sealed class RejectionLog(TimeProvider time)
{
    private const int MaxReasons = 8;

    private const int MaxTrackedExcesses = 256;

    private const int MaxReportedExcesses = 8;

    /// <summary>An excess is reported once it has occurred in this many seconds, so that a burst is not.</summary>
    private const int MinReportedSeconds = 5;

    /// <summary>Longer than the interval between two reports to the leader.</summary>
    private static readonly TimeSpan Retention = TimeSpan.FromSeconds(8);

    private static readonly TimeSpan OneSecond = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, long> _timestampByReason = [];
    private readonly Dictionary<ExcessKey, Streak> _excesses = [];

    /// <summary>The reasons recorded in the last few seconds, sorted.</summary>
    public IReadOnlyList<string> Reasons
    {
        get
        {
            lock (_gate)
            {
                IEnumerable<string> recent = _timestampByReason
                    .Where(r => time.GetElapsedTime(r.Value) < Retention)
                    .Select(static r => r.Key);
                return [.. recent.Order(StringComparer.Ordinal)];
            }
        }
    }

    /// <summary>The clients that keep exceeding a limit, with the most persistent first.</summary>
    public IReadOnlyList<ClientExcess> Excesses
    {
        get
        {
            lock (_gate)
            {
                IEnumerable<ClientExcess> persistent = _excesses
                    .Where(excess => GetSecondsIfRecent(excess.Value) >= MinReportedSeconds)
                    .Select(static excess => ToWire(excess.Key, excess.Value));
                return [.. persistent.OrderByDescending(static excess => excess.Seconds).Take(MaxReportedExcesses)];
            }
        }
    }

    /// <summary>Records that a client was rejected.</summary>
    public void Record(string reason)
    {
        lock (_gate)
        {
            _timestampByReason[reason] = time.GetTimestamp();
            if (_timestampByReason.Count > MaxReasons)
            {
                string oldestReason = _timestampByReason.MinBy(static r => r.Value).Key;
                _timestampByReason.Remove(oldestReason);
            }
        }
    }

    /// <summary>
    /// Records that a client was rejected or delayed because of its own consumption. Health names the client if this
    /// happens in five different seconds, without a pause of eight. Do not record the waits of an ordinary busy client.
    /// </summary>
    /// <param name="resource">A constant that completes "the limit on ...", such as "gRPC calls".</param>
    public void RecordExcess(EntityName client, string resource) => RecordExcess(client.ToString(), resource);

    /// <summary>Records the excess of a client that has no key of the cluster, such as a user of a gateway.</summary>
    public void RecordExcess(string client, string resource)
    {
        ExcessKey key = new(client, resource);
        lock (_gate)
        {
            Streak streak = _excesses.GetValueOrDefault(key);
            uint seconds = GetSecondsIfRecent(streak);
            bool isSameSecond = seconds > 0 && time.GetElapsedTime(streak.Timestamp) < OneSecond;
            if (isSameSecond)
            {
                return;
            }

            if (_excesses.Count >= MaxTrackedExcesses && !_excesses.ContainsKey(key))
            {
                ExcessKey shortest = _excesses.MinBy(excess => GetSecondsIfRecent(excess.Value)).Key;
                _excesses.Remove(shortest);
            }

            _excesses[key] = new Streak(seconds + 1, time.GetTimestamp());
        }
    }

    private static ClientExcess ToWire(ExcessKey key, Streak streak) =>
        new()
        {
            Client = key.Client,
            Resource = key.Resource,
            Seconds = streak.Seconds,
        };

    private uint GetSecondsIfRecent(Streak streak) =>
        time.GetElapsedTime(streak.Timestamp) < Retention ? streak.Seconds : 0;

    private readonly record struct ExcessKey(string Client, string Resource);

    /// <param name="Seconds">The number of seconds in which the limit was exceeded.</param>
    /// <param name="Timestamp">When the latest of those seconds began.</param>
    private readonly record struct Streak(uint Seconds, long Timestamp);
}
