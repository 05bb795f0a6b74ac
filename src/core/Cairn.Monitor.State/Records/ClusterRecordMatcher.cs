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
        && (
            filter.Sender.Length == 0
            || filter.Sender == record.Command?.Entity
            || filter.Sender == record.Command?.Address
            || filter.Sender == record.Command?.Via
        )
        && (filter.Text.Length == 0 || GetSearchableFields(record).Any(t => Contains(t, filter.Text)));

    private static bool IsOfKind(ClusterRecord record, RecordKind kind) =>
        kind switch
        {
            RecordKind.Command => record.Command is not null,
            RecordKind.Health => record.Health is not null,
            RecordKind.Osd => record.Osd is not null,
            _ => true,
        };

    /// <summary>
    /// Searches for a substring that does not end within a number, so that "osd.1" does not find osd.10.
    /// </summary>
    private static bool Contains(string field, string text)
    {
        for (int at = 0; (at = field.IndexOf(text, at, StringComparison.OrdinalIgnoreCase)) >= 0; at++)
        {
            int end = at + text.Length;
            if (end == field.Length || !char.IsAsciiDigit(field[end - 1]) || !char.IsAsciiDigit(field[end]))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Returns the names of the OSDs that a command line refers to by number.</summary>
    private static IEnumerable<string> GetOsdNames(string commandLine)
    {
        string[] arguments = commandLine.Split(' ') switch
        {
            ["osd", "reweight" or "primary-affinity", var osd, ..] => [osd],
            ["osd", "new", "--id", var osd, ..] => [osd],
            [
                "osd",
                "in"
                or "out"
                or "down"
                or "destroy"
                or "rm"
                or "lost"
                or "drain"
                or "replace"
                or "retire",
                .. var osds,
            ] => osds,
            [
                "osd",
                "set-group"
                or "unset-group"
                or "pg-temp"
                or "primary-temp"
                or "pg-upmap"
                or "pg-upmap-items",
                _,
                .. var osds,
            ] => osds,
            ["osd", "crush", "set-device-class", _, .. var osds] => osds,
            ["osd", "crush", "rm-device-class", .. var osds] => osds,
            _ => [],
        };
        return arguments
            .SelectMany(static a => a.Split('>'))
            .TakeWhile(static a => a.All(char.IsAsciiDigit))
            .Select(static a => $"osd.{a}");
    }

    private static string[] GetSearchableFields(ClusterRecord record) =>
        record switch
        {
            { Command: { } command } =>
            [
                command.Entity,
                command.Via,
                command.Address,
                command.CommandLine,
                .. GetOsdNames(command.CommandLine),
            ],
            { Osd: { } osd } => [$"osd.{osd.Osd} {osd.Change}", osd.Host, osd.Reason],
            { Health: { } health } => [health.Code, health.Summary],
            _ => [],
        };
}
