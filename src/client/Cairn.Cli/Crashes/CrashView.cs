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
    public static CrashView Of(CrashReport of) =>
        new(of.Id, of.Daemon, of.UnixMs, of.Version, of.Times, of.Archived, of.Reason, of.Stack, [.. of.Log]);

    public void Write(TextWriter output)
    {
        string often = Times > 1 ? $", {Times} times; this is the last" : "";
        WriteLines(output, "", [$"{Daemon} {Version} at {Units.Timestamp(UnixMs)}{often}", Reason]);
        if (Stack.Length > 0)
        {
            output.WriteLine("exception:");
            WriteLines(output, "    ", Stack.Split('\n'));
        }

        string journal = $"journalctl -u cairn-{Daemon.Replace('.', '@')}";
        WriteLines(output, "", [Log.Count > 0 ? "last lines of its log:" : $"its last lines are in its host's journal: {journal}"]);
        WriteLines(output, "    ", Log);
    }

    private static void WriteLines(TextWriter output, string indent, IEnumerable<string> lines)
    {
        foreach (string line in lines)
        {
            output.WriteLine(indent + PrintableText.Of(line.TrimEnd('\r')));
        }
    }
}
