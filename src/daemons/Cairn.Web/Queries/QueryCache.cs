using Cairn.Web.Api;

namespace Cairn.Web.Queries;

/// <param name="Reader">
/// The user and its capabilities, or empty for an answer that is the same for all who can read the status.
/// </param>
internal readonly record struct QueryKey(string Name, string Reader = "", string Parameters = "");

/// <param name="Problem">Why this is only the last known state, or null.</param>
internal sealed record CachedResult(ResponseBody Body, TimeSpan Age, string? Problem);

/// <summary>
/// Makes the cluster's load independent of the number of tabs. Time is divided into slots, and a query is sent at most
/// once in each. The slots are longer for a slow query. The last answer is kept for when the cluster stops answering.
/// </summary>
internal sealed class QueryCache(TimeProvider time)
{
    private const int MaxEntries = 200;
    private const int MinSlotSeconds = 2;
    private const int MaxSlotSeconds = 32;
    private const string Slow = "the cluster is slow to answer";

    private static readonly TimeSpan FetchTimeout = TimeSpan.FromSeconds(20);

    /// <summary>How long a request waits for a fetch if there is an older answer.</summary>
    private static readonly TimeSpan RefreshWait = TimeSpan.FromSeconds(2);

    private readonly Lock _lock = new();
    private readonly Dictionary<QueryKey, Entry> _entries = [];
    private long _generation;

    /// <summary>Makes every query fetch again, so that a change is visible at once.</summary>
    public void Invalidate() => Interlocked.Increment(ref _generation);

    /// <param name="outage">
    /// Why the cluster is known not to answer, or null. The last answer is then returned without waiting.
    /// </param>
    public async Task<CachedResult> GetAsync(
        QueryKey key,
        Func<CancellationToken, Task<ResponseBody>> fetch,
        string? outage = null
    )
    {
        Entry entry;
        (Task fetching, TimeSpan wait) = (Task.CompletedTask, TimeSpan.Zero);
        lock (_lock)
        {
            entry = GetEntry(key);
            long now = entry.Used = time.GetTimestamp(),
                slot = entry.SlotSeconds * time.TimestampFrequency;
            if (
                entry.Fetching is not { IsCompleted: false }
                && (entry.Fetching is null || entry.Generation != _generation || entry.Started / slot != now / slot)
            )
            {
                (entry.Started, entry.Generation) = (now, _generation);
                entry.Fetching = Task.Run(() => FetchAsync(entry, fetch));
            }

            fetching = entry.Fetching;
            wait =
                entry.Body is null ? (outage is null ? FetchTimeout : RefreshWait)
                : outage is null ? RefreshWait - time.GetElapsedTime(entry.Started)
                : TimeSpan.Zero;
        }

        await fetching
            .WaitAsync(wait > TimeSpan.Zero ? wait : TimeSpan.Zero, time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (_lock)
        {
            TimeSpan age = time.GetElapsedTime(entry.Fetched);
            return entry.Body is null
                ? throw (outage is null ? entry.Error : null) ?? new AdminException(ErrorCode.TimedOut, outage ?? Slow)
                : new(
                    entry.Body,
                    age,
                    outage ?? entry.Error?.Message ?? (age.TotalSeconds > 3 * entry.SlotSeconds ? Slow : null)
                );
        }
    }

    private Entry GetEntry(QueryKey key)
    {
        // One user's searches cannot displace the last known state.
        if (!_entries.ContainsKey(key) && _entries.Count >= MaxEntries)
        {
            _entries.Remove(_entries.MinBy(static e => (e.Key == new QueryKey(e.Key.Name), e.Value.Used)).Key);
        }

        return _entries.GetValueOrDefault(key) ?? (_entries[key] = new());
    }

    private async Task FetchAsync(Entry entry, Func<CancellationToken, Task<ResponseBody>> fetch)
    {
        using CancellationTokenSource limit = new(FetchTimeout, time);
        try
        {
            ResponseBody body = await fetch(limit.Token);
            lock (_lock)
            {
                // The cluster spends at most a quarter of its time on a query. One slow answer only doubles the slots.
                bool isSlow = 4 * time.GetElapsedTime(entry.Started).TotalSeconds > entry.SlotSeconds;
                bool isFast = 8 * time.GetElapsedTime(entry.Started).TotalSeconds < entry.SlotSeconds;
                entry.SlotSeconds = Math.Clamp(
                    entry.SlotSeconds
                        * (
                            isSlow ? 4
                            : isFast ? 1
                            : 2
                        )
                        / 2,
                    MinSlotSeconds,
                    MaxSlotSeconds
                );
                (entry.Body, entry.Error, entry.Fetched) = (body, null, time.GetTimestamp());
            }
        }
        catch (Exception e)
        {
            lock (_lock)
            {
                entry.Error = ApiHandler.Explain(e);
                entry.Body = ApiHandler.IsOutage(entry.Error) ? entry.Body : null;
            }
        }
    }

    private sealed class Entry
    {
        public ResponseBody? Body;
        public AdminException? Error;
        public Task? Fetching;
        public long Started,
            Fetched,
            Used,
            Generation;
        public int SlotSeconds = MinSlotSeconds;
    }
}
