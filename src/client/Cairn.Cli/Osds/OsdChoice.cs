using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;

namespace Cairn.Cli.Osds;

/// <summary>Selects OSDs by number, or all that are below a CRUSH bucket, because operators think in hosts.</summary>
internal static class OsdChoice
{
    public static Argument<string[]> Argument() => new("osd")
    {
        Description = "OSDs (3 or osd.3), or hosts and other buckets of the CRUSH map: all OSDs there.",
        Arity = ArgumentArity.OneOrMore,
    };

    /// <exception cref="CliException">A name is neither an OSD nor a bucket with OSDs.</exception>
    public static async Task<IReadOnlyList<int>> ResolveAsync(Invocation cli, string[] names, CancellationToken cancellationToken)
    {
        OsdMap? map = null;
        List<int> chosen = [];
        foreach (string name in names)
        {
            if (Arguments.TryParseOsd(name, out OsdId osd))
            {
                chosen.Add(osd.Value);
                continue;
            }

            map ??= await cli.Monitors.MapAsync(cancellationToken);
            int[] below = map.Crush.Tree.FindItem(name) is { } bucket
                ? [.. map.Crush.Tree.DevicesUnder(bucket).Where(o => map.Osd(new OsdId(o)) is not null)]
                : throw new CliException(
                    ErrorCode.HostNotFound, $"there is neither an OSD nor a host or other bucket '{name}': see 'cairn osd tree'");
            chosen.AddRange(below.Length > 0 ? below : throw new CliException(ErrorCode.HostNotFound, $"there is no OSD in '{name}'"));
        }

        return [.. chosen.Distinct()];
    }
}
