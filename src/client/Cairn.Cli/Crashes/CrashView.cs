using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Maps.Records;

namespace Cairn.Cli.Crashes;

internal sealed record CrashView(
    string Id,
    string Daemon,
    long UnixMs,
    string Version,
    uint Times,
    bool Archived,
    string Reason,
    string Stack,
    IReadOnlyList<string> Log)
{
    public static CrashView From(CrashReport report) =>
        new(report.Id, report.Daemon, report.UnixMs, report.Version, report.CrashCount, report.Archived, report.Reason, report.Stack,
            [.. report.Log]);

    public void Write(TextWriter output)
    {
        string repeats = Times > 1 ? $" (latest of {Times} occurrences)" : "";
        WriteLines(output, "", [$"{Daemon} {Version} at {UnitFormatter.FormatTimestamp(UnixMs)}{repeats}", Reason]);
        if (Stack.Length > 0)
        {
            output.WriteLine("exception:");
            WriteLines(output, "    ", Stack.Split('\n'));
        }

        string journal = $"journalctl -u cairn-{Daemon.Replace('.', '@')}";
        WriteLines(output, "", [Log.Count > 0 ? "recent log lines:" : $"for recent log lines, run this on the daemon's host: {journal}"]);
        WriteLines(output, "    ", Log);
    }

    private static void WriteLines(TextWriter output, string indent, IEnumerable<string> lines)
    {
        foreach (string line in lines)
        {
            output.WriteLine(indent + PrintableText.Sanitize(line.TrimEnd('\r')));
        }
    }
}
