using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Records;

/// <summary>
/// The records of one kind of command, of one health check, or of the OSDs, oldest first. There is at least one.
/// </summary>
internal sealed record LogTopic(ImmutableList<ClusterRecord> Records, long Bytes)
{
    public static LogTopic Empty { get; } = new([], 0);

    public ClusterRecord Oldest => Records[0];

    public ClusterRecord Newest => Records[^1];

    /// <summary>
    /// Whether the oldest record can be trimmed. A raised check keeps its newest record regardless of age; otherwise it
    /// would appear to be raised again.
    /// </summary>
    public bool CanTrim => Records.Count > 1 || !IsRaisedCheck;

    private bool IsRaisedCheck => Newest.Health is not null && Newest.Health.Severity != HealthSeverity.HealthOk;

    public LogTopic Append(ClusterRecord record) => new(Records.Add(record), Bytes + record.CalculateSize());

    public LogTopic WithoutOldest() => new(Records.RemoveAt(0), Bytes - Oldest.CalculateSize());
}
