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

    /// <summary>An answer is reported as stale when it is older than this many slots.</summary>
    private const int MaxFreshSlots = 3;

    private const string SlowClusterMessage = "the cluster is slow to answer";

    private static readonly TimeSpan FetchTimeout = TimeSpan.FromSeconds(20);

    /// <summary>How long a request waits for a fetch if there is an older answer.</summary>
    private static readonly TimeSpan RefreshWait = TimeSpan.FromSeconds(2);

    private readonly Lock _lock = new();
    private readonly Dictionary<QueryKey, Entry> _entries = [];
    private long _generation;

    /// <summary>Makes every query fetch again, so that a change is visible at once.</summary>
    public void Invalidate() => Interlocked.Increment(ref _generation);

    /// <summary>
    /// Starts a fetch if one is needed, waits a limited time for it, and returns the latest answer. It throws if there
    /// is none.
    /// </summary>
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
        Task fetching;
        TimeSpan wait;
        lock (_lock)
        {
            entry = GetOrAddEntry(key);
            fetching = StartOrJoinFetch(entry, fetch);
            wait = GetWait(entry, outage);
        }

        // The fetch stores its answer or its error in the entry. If it takes too long, the previous answer is used.
        await fetching.WaitAsync(wait, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        lock (_lock)
        {
            return GetResult(entry, outage);
        }
    }

    /// <summary>Finds or adds an entry. The caller holds the lock.</summary>
    private Entry GetOrAddEntry(QueryKey key)
    {
        if (_entries.TryGetValue(key, out Entry? entry))
        {
            return entry;
        }

        if (_entries.Count >= MaxEntries)
        {
            EvictOneEntry();
        }

        entry = new Entry();
        _entries[key] = entry;
        return entry;
    }

    /// <summary>
    /// Removes the least recently used entry. Shared entries without parameters go last, so that one user's searches
    /// cannot displace the last known state.
    /// </summary>
    private void EvictOneEntry()
    {
        // False sorts before true.
        QueryKey victim = _entries.MinBy(static pair => (IsSharedWithoutParameters(pair.Key), pair.Value.Used)).Key;
        _entries.Remove(victim);
    }

    private static bool IsSharedWithoutParameters(QueryKey key) => key.Reader == "" && key.Parameters == "";

    /// <summary>Marks an entry as used, and starts a fetch if it needs one. The caller holds the lock.</summary>
    /// <returns>The latest fetch, which may already have ended.</returns>
    private Task StartOrJoinFetch(Entry entry, Func<CancellationToken, Task<ResponseBody>> fetch)
    {
        long now = time.GetTimestamp();
        entry.Used = now;
        if (NeedsFetch(entry, now))
        {
            entry.Started = now;
            entry.Generation = _generation;
            entry.Fetching = Task.Run(() => FetchAsync(entry, fetch));
        }

        return entry.Fetching!;
    }

    private bool NeedsFetch(Entry entry, long now)
    {
        if (entry.Fetching is null)
        {
            return true;
        }

        if (!entry.Fetching.IsCompleted)
        {
            return false;
        }

        long slotLength = entry.SlotSeconds * time.TimestampFrequency;
        bool isNewSlot = entry.Started / slotLength != now / slotLength;
        bool isInvalidated = entry.Generation != _generation;
        return isInvalidated || isNewSlot;
    }

    /// <summary>Returns how long a request waits for the entry's current fetch.</summary>
    private TimeSpan GetWait(Entry entry, string? outage)
    {
        if (entry.Body is null)
        {
            return outage is null ? FetchTimeout : RefreshWait;
        }

        if (outage is not null)
        {
            return TimeSpan.Zero;
        }

        TimeSpan remaining = RefreshWait - time.GetElapsedTime(entry.Started);
        return remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero;
    }

    /// <summary>
    /// Returns the cached answer and, if it is stale, the reason: a cluster outage, or else the last query's error, or
    /// else its age. If nothing is cached, the reason is thrown instead. The caller holds the lock.
    /// </summary>
    private CachedResult GetResult(Entry entry, string? outage)
    {
        TimeSpan age = time.GetElapsedTime(entry.Fetched);
        if (entry.Body is not null)
        {
            string? problem = outage ?? entry.Error?.Message;

            // Unless it is invalidated, an answer is refreshed at most once per time slot, so it is overdue only after
            // several slots.
            bool isOverdue = age.TotalSeconds > MaxFreshSlots * entry.SlotSeconds;
            if (problem is null && isOverdue)
            {
                problem = SlowClusterMessage;
            }

            return new CachedResult(entry.Body, age, problem);
        }

        if (outage is not null)
        {
            throw new AdminException(ErrorCode.TimedOut, outage);
        }

        throw entry.Error ?? new AdminException(ErrorCode.TimedOut, SlowClusterMessage);
    }

    /// <summary>Sends a query, and stores its answer or its error in the entry.</summary>
    private async Task FetchAsync(Entry entry, Func<CancellationToken, Task<ResponseBody>> fetch)
    {
        using CancellationTokenSource limit = new(FetchTimeout, time);
        try
        {
            ResponseBody body = await fetch(limit.Token);
            lock (_lock)
            {
                TimeSpan duration = time.GetElapsedTime(entry.Started);
                entry.SlotSeconds = AdaptSlotSeconds(entry.SlotSeconds, duration);
                entry.Body = body;
                entry.Error = null;
                entry.Fetched = time.GetTimestamp();
            }
        }
        catch (Exception e)
        {
            lock (_lock)
            {
                // The last answer outlasts an outage, but not any other error, such as a refusal.
                entry.Error = ApiHandler.Explain(e);
                if (!ApiHandler.IsOutage(entry.Error))
                {
                    entry.Body = null;
                }
            }
        }
    }

    /// <summary>
    /// Adapts the length of the slots, so that the cluster spends at most a quarter of its time on a query. One slow
    /// answer only doubles the length.
    /// </summary>
    private static int AdaptSlotSeconds(int slotSeconds, TimeSpan fetchDuration)
    {
        if (4 * fetchDuration.TotalSeconds > slotSeconds)
        {
            return Math.Min(slotSeconds * 2, MaxSlotSeconds);
        }

        if (8 * fetchDuration.TotalSeconds < slotSeconds)
        {
            return Math.Max(slotSeconds / 2, MinSlotSeconds);
        }

        return slotSeconds;
    }

    /// <summary>The state of one query. The cache's lock guards all of its fields.</summary>
    private sealed class Entry
    {
        /// <summary>The last answer, or null.</summary>
        public ResponseBody? Body;

        /// <summary>Why the last fetch failed, or null.</summary>
        public AdminException? Error;

        /// <summary>The latest fetch, which may have ended.</summary>
        public Task? Fetching;

        /// <summary>The timestamp at which the latest fetch started.</summary>
        public long Started;

        /// <summary>The timestamp at which the last answer arrived.</summary>
        public long Fetched;

        /// <summary>The timestamp of the last request.</summary>
        public long Used;

        /// <summary>The cache's generation when the latest fetch started.</summary>
        public long Generation;

        public int SlotSeconds = MinSlotSeconds;
    }
}
