using Cairn.Cli.Shell;

namespace Cairn.Cli.Scrub;

internal sealed record ScrubView(bool Deep, int Pgs, IReadOnlyList<string> Inconsistent, ulong Errors, double Seconds)
{
    public void Write(TextWriter output)
    {
        output.WriteLine(
            $"{(Deep ? "deep-scrubbed" : "scrubbed")} {Pgs} PG(s) in {UnitFormatter.FormatDuration(TimeSpan.FromSeconds(Seconds))}: "
                + $"{(Errors == 0 ? "no errors" : $"{Errors} error(s)")}");
        foreach (string pg in Inconsistent)
        {
            output.WriteLine(
                $"  {pg} is inconsistent: run 'cairn pg list-inconsistent {pg}' to list the objects, "
                + $"or 'cairn scrub --repair {pg}' to repair them from the authoritative copy");
        }
    }
}
