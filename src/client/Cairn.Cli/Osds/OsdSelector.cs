using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;

namespace Cairn.Cli.Osds;

/// <summary>Selects OSDs by ID or by CRUSH bucket, because administrators usually work with entire hosts.</summary>
internal static class OsdSelector
{
    public static Argument<string[]> CreateArgument() => new("osd")
    {
        Description = "OSDs (3 or osd.3), or CRUSH buckets such as hosts. Specifying a bucket selects all OSDs in that bucket.",
        Arity = ArgumentArity.OneOrMore,
    };

    /// <exception cref="CliException">A name is neither an OSD nor a bucket that contains OSDs.</exception>
    public static async Task<IReadOnlyList<int>> ResolveAsync(Invocation cli, string[] names, CancellationToken cancellationToken)
    {
        OsdMap? map = null;
        List<int> chosen = [];
        foreach (string name in names)
        {
            if (ArgumentFactory.TryParseOsd(name, out OsdId osd))
            {
                chosen.Add(osd.Value);
                continue;
            }

            map ??= await cli.Monitors.GetMapAsync(cancellationToken);
            int[] below = map.Crush.Tree.FindItem(name) is { } bucket
                ? [.. map.Crush.Tree.GetDevicesUnder(bucket).Where(o => map.GetOsd(new OsdId(o)) is not null)]
                : throw new CliException(
                    ErrorCode.HostNotFound, $"'{name}' is not an OSD, host or other CRUSH bucket; see 'cairn osd tree'");
            chosen.AddRange(below.Length > 0 ? below : throw new CliException(ErrorCode.HostNotFound, $"bucket '{name}' contains no OSDs"));
        }

        return [.. chosen.Distinct()];
    }
}
