using Cairn.Maps.Records;

namespace Cairn.Monitor.State.Records;

/// <summary>Decides whether a record matches a search of the cluster log.</summary>
internal static class ClusterRecordMatcher
{
    public static bool Matches(ClusterRecord record, RecordFilter filter) =>
        record.Number > filter.After
        && record.UnixMs >= filter.SinceUnixMs
        && (filter.UntilUnixMs == 0 || record.UnixMs < filter.UntilUnixMs)
        && IsOfKind(record, filter.Kind)
        && (filter.Sender.Length == 0 || filter.Sender == record.Command?.Entity || filter.Sender == record.Command?.Address
            || filter.Sender == record.Command?.Via)
        && (filter.Text.Length == 0 || GetSearchableFields(record).Any(t => t.Contains(filter.Text, StringComparison.OrdinalIgnoreCase)));

    private static bool IsOfKind(ClusterRecord record, RecordKind kind) => kind switch
    {
        RecordKind.Command => record.Command is not null,
        RecordKind.Health => record.Health is not null,
        _ => true,
    };

    private static string[] GetSearchableFields(ClusterRecord record) => record switch
    {
        { Command: { } command } => [command.Entity, command.Via, command.Address, command.CommandLine],
        { Health: { } health } => [health.Code, health.Summary],
        _ => [],
    };
}
