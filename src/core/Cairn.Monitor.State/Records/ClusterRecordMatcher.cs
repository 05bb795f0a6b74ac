using Cairn.Maps.Records;

namespace Cairn.Monitor.State.Records;

/// <summary>Decides whether a record matches a search of the cluster log.</summary>
internal static class ClusterRecordMatcher
{
    public static bool Matches(ClusterRecord record, RecordFilter filter) =>
        record.Number > filter.After
        && IsInPeriod(record, filter)
        && IsOfKind(record, filter.Kind)
        && MatchesSender(record, filter.Sender)
        && MatchesText(record, filter.Text);

    private static bool IsInPeriod(ClusterRecord record, RecordFilter filter)
    {
        bool isBeforeEnd = filter.UntilUnixMs == 0 || record.UnixMs < filter.UntilUnixMs;
        return record.UnixMs >= filter.SinceUnixMs && isBeforeEnd;
    }

    private static bool MatchesSender(ClusterRecord record, string sender)
    {
        if (sender.Length == 0)
        {
            return true;
        }

        CommandRecord? command = record.Command;
        if (command is null)
        {
            return false;
        }

        return sender == command.Entity || sender == command.Address || sender == command.Via;
    }

    private static bool MatchesText(ClusterRecord record, string text) =>
        text.Length == 0 || GetSearchableFields(record).Any(field => Contains(field, text));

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
        int start = field.IndexOf(text, StringComparison.OrdinalIgnoreCase);
        while (start >= 0)
        {
            int end = start + text.Length;
            bool endsWithinNumber =
                end != field.Length && char.IsAsciiDigit(field[end - 1]) && char.IsAsciiDigit(field[end]);
            if (!endsWithinNumber)
            {
                return true;
            }

            start = field.IndexOf(text, start + 1, StringComparison.OrdinalIgnoreCase);
        }

        return false;
    }

    /// <summary>Returns the names of the OSDs that a command line refers to by number.</summary>
    private static IEnumerable<string> GetOsdNames(string commandLine)
    {
        // An upmap item is a pair of OSDs, such as 1>4. The list of OSDs ends at the first word that is not a number.
        return GetOsdArguments(commandLine.Split(' '))
            .SelectMany(static argument => argument.Split('>'))
            .TakeWhile(static word => word.All(char.IsAsciiDigit))
            .Select(static number => $"osd.{number}");
    }

    /// <summary>Returns the words of a command line in which OSD numbers are expected.</summary>
    private static IEnumerable<string> GetOsdArguments(string[] words)
    {
        if (words.Length <= 2 || words[0] != "osd")
        {
            return [];
        }

        string subcommand = words[1];
        string[] arguments = words[2..];
        return subcommand switch
        {
            "reweight" or "primary-affinity" => arguments.Take(1),
            "in" or "out" or "down" or "destroy" or "rm" or "lost" or "drain" or "replace" or "retire" => arguments,

            // The first argument of these commands is a flag or a PG.
            "set-group" or "unset-group" => arguments.Skip(1),
            "pg-temp" or "primary-temp" or "pg-upmap" or "pg-upmap-items" => arguments.Skip(1),

            "new" when arguments[0] == "--id" => arguments.Skip(1).Take(1),
            "crush" when arguments[0] == "set-device-class" => arguments.Skip(2),
            "crush" when arguments[0] == "rm-device-class" => arguments.Skip(1),
            _ => [],
        };
    }

    private static string[] GetSearchableFields(ClusterRecord record)
    {
        CommandRecord? command = record.Command;
        if (command is not null)
        {
            IEnumerable<string> osdNames = GetOsdNames(command.CommandLine);
            return [command.Entity, command.Via, command.Address, command.CommandLine, .. osdNames];
        }

        OsdChangeRecord? osd = record.Osd;
        if (osd is not null)
        {
            return [$"osd.{osd.Osd} {osd.Change}", osd.Host, osd.Reason];
        }

        HealthRecord? health = record.Health;
        return health is null ? [] : [health.Code, health.Summary];
    }
}
