using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// The cluster log, which records who ran which command and when OSDs and the health changed. It is part of the
/// replicated state, so all monitors have the same log, including one that has just joined.
/// </summary>
/// <remarks>
/// The log is bounded, and the oldest records of the most frequent kind are dropped first. Ten thousand volumes that
/// are attached each night must not displace the record of who removed an OSD last month. The records of OSD state
/// changes are displaced only by newer ones, once they take up half of the log.
/// </remarks>
public sealed record ClusterLog
{
    private const string OsdTopic = "osd";

    public static ClusterLog Empty { get; } = new();

    /// <summary>The number of the newest record ever added, even if it has been trimmed.</summary>
    public ulong Newest { get; private init; }

    private ImmutableSortedDictionary<string, LogTopic> Topics { get; init; } =
        ImmutableSortedDictionary.Create<string, LogTopic>(StringComparer.Ordinal);

    private long Bytes { get; init; }

    /// <summary>The newest record of each health check that is currently raised.</summary>
    public IEnumerable<HealthRecord> RaisedChecks =>
        Topics
            .Values.Select(static t => t.Newest.Health)
            .Where(static h => h is { Severity: not HealthSeverity.HealthOk });

    public IEnumerable<ClusterRecord> GetRecords() =>
        Topics.Values.SelectMany(static t => t.Records).OrderBy(static r => r.Number);

    /// <summary>Returns the records that match a filter, oldest first.</summary>
    public IReadOnlyList<ClusterRecord> Find(RecordFilter filter)
    {
        IEnumerable<ClusterRecord> found = GetRecords().Where(r => ClusterRecordMatcher.Matches(r, filter));
        if (filter.Last != 0)
        {
            int count = (int)Math.Min(filter.Last, int.MaxValue);
            found = found.TakeLast(count);
        }

        return [.. found];
    }

    /// <summary>Returns up to the given number of a health check's newest records, oldest first.</summary>
    internal IReadOnlyList<ClusterRecord> GetLatestHealthRecords(string code, int count)
    {
        ImmutableList<ClusterRecord> all = Topics.GetValueOrDefault(code, LogTopic.Empty).Records;
        int available = Math.Min(all.Count, count);
        return all.GetRange(all.Count - available, available);
    }

    /// <param name="record">The record to add. This method assigns its number.</param>
    internal ClusterLog Append(ClusterRecord record)
    {
        record.Number = Newest + 1;
        return Add(record);
    }

    /// <summary>Trims the records that are too old or exceed the size limit.</summary>
    internal ClusterLog Trim(long maxBytes, long maxAgeMs, long clockMs)
    {
        ClusterLog log = WithoutExpired(maxAgeMs, clockMs);

        // The records of OSD changes can take up to half of the log, and only newer ones displace them.
        long maxOsdBytes = maxBytes / 2;
        while (log.Topics.TryGetValue(OsdTopic, out LogTopic? osdTopic) && osdTopic.Bytes > maxOsdBytes)
        {
            log = log.WithoutOldest(OsdTopic);
        }

        // The largest of the other topics is trimmed first, so that frequent records do not displace rare ones.
        while (log.Bytes > maxBytes)
        {
            string? largest = log.FindLargestTopic();
            if (largest is null)
            {
                break;
            }

            log = log.WithoutOldest(largest);
        }

        return log;
    }

    internal static ClusterLog Restore(IEnumerable<ClusterRecord> records, ulong newest)
    {
        ClusterLog log = Empty;
        foreach (ClusterRecord record in records)
        {
            log = log.Add(record);
        }

        return log with
        {
            Newest = newest,
        };
    }

    private ClusterLog WithoutExpired(long maxAgeMs, long clockMs)
    {
        ClusterLog log = this;
        foreach (string name in Topics.Keys)
        {
            while (log.HasExpiredRecord(name, maxAgeMs, clockMs))
            {
                log = log.WithoutOldest(name);
            }
        }

        return log;
    }

    private static string GetTopic(ClusterRecord record)
    {
        if (record.Osd is not null)
        {
            return OsdTopic;
        }

        if (record.Health is not null)
        {
            return record.Health.Code;
        }

        return $"command {record.Command?.Action}";
    }

    /// <summary>Whether the oldest record of a topic is too old, and can be trimmed.</summary>
    private bool HasExpiredRecord(string name, long maxAgeMs, long clockMs) =>
        Topics.TryGetValue(name, out LogTopic? topic) && topic.CanTrim && clockMs - topic.Oldest.ClockMs > maxAgeMs;

    private ClusterLog Add(ClusterRecord record)
    {
        string name = GetTopic(record);
        LogTopic topic = Topics.GetValueOrDefault(name, LogTopic.Empty);
        return this with
        {
            Newest = record.Number,
            Bytes = Bytes + record.CalculateSize(),
            Topics = Topics.SetItem(name, topic.Append(record)),
        };
    }

    private ClusterLog WithoutOldest(string name)
    {
        LogTopic topic = Topics[name];
        return this with
        {
            Bytes = Bytes - topic.Oldest.CalculateSize(),
            Topics = topic.Records.Count == 1 ? Topics.Remove(name) : Topics.SetItem(name, topic.WithoutOldest()),
        };
    }

    /// <summary>
    /// Returns the largest topic that can be trimmed, except for the OSD topic, or null if there is none.
    /// </summary>
    private string? FindLargestTopic() =>
        Topics
            .Where(static t => t.Key != OsdTopic && t.Value.CanTrim)
            .OrderByDescending(static t => t.Value.Bytes)
            .Select(static t => t.Key)
            .FirstOrDefault();
}
