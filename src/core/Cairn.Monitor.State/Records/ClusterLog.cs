using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// The cluster's log: who had what done, and since when its health is what it is. It is part of the state, so that every monitor has the
/// same, and one that joins has all of it.
/// </summary>
/// <remarks>
/// The log is bounded. It first drops the oldest records of the most frequent kind. Ten thousand volumes that are attached each night must
/// not push out the record of who removed an OSD last month.
/// </remarks>
public sealed record ClusterLog
{
    public static ClusterLog Empty { get; } = new();

    /// <summary>The number of the newest record ever added, even if it has been trimmed.</summary>
    public ulong Newest { get; private init; }

    private ImmutableSortedDictionary<string, LogTopic> Topics { get; init; } =
        ImmutableSortedDictionary.Create<string, LogTopic>(StringComparer.Ordinal);

    private long Bytes { get; init; }

    /// <summary>The newest record of each health check that is currently raised.</summary>
    public IEnumerable<HealthRecord> Standing =>
        Topics.Values.Select(static t => t.Newest.Health).Where(static h => h is { Severity: not HealthSeverity.HealthOk });

    public IEnumerable<ClusterRecord> InOrder() => Topics.Values.SelectMany(static t => t.Records).OrderBy(static r => r.Number);

    /// <summary>The records that match a filter, oldest first.</summary>
    public IReadOnlyList<ClusterRecord> Find(RecordFilter filter)
    {
        IEnumerable<ClusterRecord> found = InOrder().Where(r => RecordSearch.IsWanted(r, filter));
        return [.. filter.Last == 0 ? found : found.TakeLast((int)Math.Min(filter.Last, int.MaxValue))];
    }

    /// <summary>Up to the given number of a health check's newest records, oldest first.</summary>
    internal IReadOnlyList<ClusterRecord> LastOf(string code, int count)
    {
        ImmutableList<ClusterRecord> all = Topics.GetValueOrDefault(code, LogTopic.Empty).Records;
        return all.GetRange(Math.Max(0, all.Count - count), Math.Min(all.Count, count));
    }

    /// <param name="record">The record to add. This method assigns its number.</param>
    internal ClusterLog With(ClusterRecord record)
    {
        record.Number = Newest + 1;
        return Add(record);
    }

    /// <summary>Trims the records that are too old or exceed the size limit.</summary>
    internal ClusterLog Within(long bytesMax, long ageMaxMs, long clockMs)
    {
        ClusterLog log = this;
        foreach (string name in Topics.Keys)
        {
            while (log.Topics.TryGetValue(name, out LogTopic? topic) && topic.MayForget && clockMs - topic.Oldest.ClockMs > ageMaxMs)
            {
                log = log.WithoutOldestOf(name);
            }
        }

        while (log.Bytes > bytesMax && log.FindLargest() is { } largest)
        {
            log = log.WithoutOldestOf(largest);
        }

        return log;
    }

    internal static ClusterLog Restore(IEnumerable<ClusterRecord> records, ulong newest) =>
        records.Aggregate(Empty, static (log, record) => log.Add(record)) with { Newest = newest };

    private static string TopicOf(ClusterRecord record) => record.Health?.Code ?? $"command {record.Command?.Action}";

    private ClusterLog Add(ClusterRecord record)
    {
        string name = TopicOf(record);
        return this with
        {
            Newest = record.Number,
            Bytes = Bytes + record.CalculateSize(),
            Topics = Topics.SetItem(name, Topics.GetValueOrDefault(name, LogTopic.Empty).With(record)),
        };
    }

    private ClusterLog WithoutOldestOf(string name)
    {
        LogTopic topic = Topics[name];
        return this with
        {
            Bytes = Bytes - topic.Oldest.CalculateSize(),
            Topics = topic.Records.Count == 1 ? Topics.Remove(name) : Topics.SetItem(name, topic.WithoutOldest()),
        };
    }

    private string? FindLargest() =>
        Topics.Where(static t => t.Value.MayForget).OrderByDescending(static t => t.Value.Bytes).Select(static t => t.Key).FirstOrDefault();
}
