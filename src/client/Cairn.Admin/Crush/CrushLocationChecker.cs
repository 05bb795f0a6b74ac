using System.Collections.Immutable;
using Cairn.Admin.Connection;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Messaging.Wire;
using CrushLocation = Cairn.Crush.CrushLocation;

namespace Cairn.Admin.Crush;

/// <summary>
/// Handles edits that move OSDs to other buckets. Each OSD moves itself to its <c>crush_location</c> when it starts, so
/// the user is warned that its data will move back, and shown how to prevent that.
/// </summary>
internal static class CrushLocationChecker
{
    private const string Option = "crush_location";

    public static async Task<CommandOutcome> ApplyAsync(
        MonitorConnection monitors,
        Command change,
        CancellationToken cancellationToken
    )
    {
        OsdMap before = await monitors.GetMapAsync(cancellationToken);
        CommandOutcome outcome = await monitors.ApplyAsync(change, cancellationToken);
        OsdMap after = await monitors.GetMapAsync(cancellationToken);
        if (FindMovedOsds(before, after).ToList() is not { Count: > 0 } moved)
        {
            return outcome;
        }

        GetConfigReply central = await monitors.GetConfigAsync("", cancellationToken);
        var unpinned = moved
            .Where(m => !IsLocationPinned(central, m.Osd, m.Location[0]))
            .GroupBy(static m => m.Location[0]);
        foreach (IGrouping<CrushLocation, (OsdId Osd, ImmutableArray<CrushLocation> Location)> group in unpinned)
        {
            (OsdId first, ImmutableArray<CrushLocation> location) = group.First();
            string osds = string.Join(", ", group.Select(static m => m.Osd));
            monitors.Notify(
                $"{osds} will move out of {group.Key} at the next restart unless {Option} is updated. To make the new location "
                    + $"permanent{(group.Count() > 1 ? ", run this for each OSD" : ", run")}: "
                    + $"cairn config set {first} {Option} \"{string.Join(' ', location.Reverse())}\""
            );
        }

        return outcome;
    }

    /// <summary>Finds the OSDs whose parent bucket changed, with their new ancestors, nearest first.</summary>
    private static IEnumerable<(OsdId Osd, ImmutableArray<CrushLocation> Location)> FindMovedOsds(
        OsdMap before,
        OsdMap after
    )
    {
        foreach (int device in after.Crush.Devices.Keys.Where(d => after.GetOsd(new OsdId(d)) is not null))
        {
            ImmutableArray<CrushLocation> previous = before.Crush.Tree.GetLocation(device),
                location = after.Crush.Tree.GetLocation(device);
            if (previous.Length > 0 && location.Length > 0 && previous[0] != location[0])
            {
                yield return (new OsdId(device), location);
            }
        }
    }

    /// <summary>
    /// Whether the central configuration keeps the OSD in the bucket. A central option overrides the OSD's own file,
    /// which is not visible here. With an empty location, the OSD does not move itself.
    /// </summary>
    private static bool IsLocationPinned(GetConfigReply central, OsdId osd, CrushLocation bucket)
    {
        string[] sections = ["global", "osd", osd.ToString()];
        string? location = central
            .Options.Where(o => o.Name == Option)
            .OrderBy(o => Array.IndexOf(sections, o.Section))
            .LastOrDefault(o => sections.Contains(o.Section))
            ?.Value;
        return location is not null
            && (location.Trim().Length == 0 || location.Split(' ', ',', '\t').Contains(bucket.ToString()));
    }
}
