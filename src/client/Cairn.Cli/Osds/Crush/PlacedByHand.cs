using System.Collections.Immutable;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>
/// Handles edits that move OSDs to other buckets. Each OSD puts itself at its <c>crush_location</c> when it starts. So the user is told
/// that its data will move back, and how to prevent that.
/// </summary>
internal static class PlacedByHand
{
    private const string Option = "crush_location";

    public static async Task ApplyPlacingAsync(this Invocation cli, Change change, CancellationToken cancellationToken)
    {
        OsdMap before = await cli.Monitors.MapAsync(cancellationToken);
        await cli.ApplyAsync(change, cancellationToken);
        OsdMap after = await cli.Monitors.MapAsync(cancellationToken);
        if (FindMoved(before, after).ToList() is not { Count: > 0 } moved)
        {
            return;
        }

        GetConfigReply central = await cli.Monitors.CallAsync(
            static (m, options) => m.GetConfigAsync(new GetConfigRequest(), options), cancellationToken);
        var restless = moved.Where(m => !Stays(central, m.Osd, m.Place[0])).GroupBy(static m => m.Place[0]);
        foreach (IGrouping<CrushLocation, (OsdId Osd, ImmutableArray<CrushLocation> Place)> group in restless)
        {
            (OsdId first, ImmutableArray<CrushLocation> place) = group.First();
            string osds = string.Join(", ", group.Select(static m => m.Osd));
            await cli.Error.WriteLineAsync(
                $"cairn: {osds} will leave {group.Key} at the next start, unless {Option} there says so too. "
                + $"To stay{(group.Count() > 1 ? ", for each" : "")}: "
                + $"cairn config set {first} {Option} \"{string.Join(' ', place.Reverse())}\"");
        }
    }

    /// <summary>OSDs that are in another bucket than before, and all buckets that they are in now, the nearest first.</summary>
    private static IEnumerable<(OsdId Osd, ImmutableArray<CrushLocation> Place)> FindMoved(OsdMap before, OsdMap after)
    {
        foreach (int device in after.Crush.Devices.Keys.Where(d => after.Osd(new OsdId(d)) is not null))
        {
            ImmutableArray<CrushLocation> was = before.Crush.Tree.LocationOf(device), place = after.Crush.Tree.LocationOf(device);
            if (was.Length > 0 && place.Length > 0 && was[0] != place[0])
            {
                yield return (new OsdId(device), place);
            }
        }
    }

    /// <summary>
    /// A central option overrides the OSD's own file, which is not visible here. With an empty location the OSD stays where it is.
    /// </summary>
    private static bool Stays(GetConfigReply central, OsdId osd, CrushLocation bucket)
    {
        string[] sections = ["global", "osd", osd.ToString()];
        string? location = central.Options.Where(o => o.Name == Option).OrderBy(o => Array.IndexOf(sections, o.Section))
            .LastOrDefault(o => sections.Contains(o.Section))?.Value;
        return location is not null && (location.Trim().Length == 0 || location.Split(' ', ',', '\t').Contains(bucket.ToString()));
    }
}
