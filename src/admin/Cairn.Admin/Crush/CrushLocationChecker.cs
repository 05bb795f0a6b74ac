using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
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

    /// <summary>
    /// Applies a CRUSH edit, and warns about the OSDs that it has moved and that would move back when they restart.
    /// </summary>
    public static async Task<CommandOutcome> ApplyAsync(
        MonitorConnection monitors,
        Command change,
        CancellationToken cancellationToken
    )
    {
        OsdMap before = await monitors.GetMapAsync(cancellationToken);
        CommandOutcome outcome = await monitors.ApplyAsync(change, cancellationToken);
        OsdMap after = await monitors.GetMapAsync(cancellationToken);

        List<MovedOsd> moved = [.. FindMovedOsds(before, after)];
        if (moved.Count == 0)
        {
            return outcome;
        }

        // An OSD stays in its new bucket if the central configuration pins it there. The others get one warning for
        // each bucket.
        GetConfigReply central = await monitors.GetConfigAsync(entity: "", cancellationToken);
        IEnumerable<MovedOsd> unpinned = moved.Where(m => !IsLocationPinned(central, m.Osd, m.Parent));
        foreach (IGrouping<CrushLocation, MovedOsd> siblings in unpinned.GroupBy(static m => m.Parent))
        {
            monitors.Notify(FormatWarning([.. siblings]));
        }

        return outcome;
    }

    /// <summary>Formats the warning for OSDs that have been moved into the same bucket.</summary>
    private static string FormatWarning(MovedOsd[] siblings)
    {
        MovedOsd first = siblings[0];
        string osds = string.Join(", ", siblings.Select(static m => m.Osd));
        string instruction = siblings.Length > 1 ? "run this for each OSD" : "run";
        string location = string.Join(' ', first.Ancestors.Reverse());
        return $"{osds} will move out of {first.Parent} at the next restart unless {Option} is updated. "
            + $"To make the new location permanent, {instruction}: "
            + $"cairn config set {first.Osd} {Option} \"{location}\"";
    }

    /// <summary>Finds the OSDs whose parent bucket changed.</summary>
    private static IEnumerable<MovedOsd> FindMovedOsds(OsdMap before, OsdMap after)
    {
        foreach (int device in after.Crush.Devices.Keys.Where(d => after.GetOsd(new OsdId(d)) is not null))
        {
            ImmutableArray<CrushLocation> previous = before.Crush.Tree.GetLocation(device);
            ImmutableArray<CrushLocation> location = after.Crush.Tree.GetLocation(device);
            if (previous.Length > 0 && location.Length > 0 && previous[0] != location[0])
            {
                yield return new MovedOsd(new OsdId(device), location);
            }
        }
    }

    /// <summary>
    /// Whether the central configuration keeps the OSD in the bucket. A central option overrides the OSD's own file,
    /// which is not visible here. With an empty location, the OSD does not move itself.
    /// </summary>
    private static bool IsLocationPinned(GetConfigReply central, OsdId osd, CrushLocation bucket)
    {
        // The most specific section that sets the option applies.
        string? location = FindLocation(central, osd.ToString())
            ?? FindLocation(central, "osd")
            ?? FindLocation(central, "global");
        if (location is null)
        {
            return false;
        }

        if (string.IsNullOrWhiteSpace(location))
        {
            return true;
        }

        return location.Split(' ', ',', '\t').Contains(bucket.ToString());
    }

    private static string? FindLocation(GetConfigReply central, string section) =>
        central.Options.LastOrDefault(o => o.Name == Option && o.Section == section)?.Value;

    /// <summary>An OSD and its new ancestors, nearest first.</summary>
    private readonly record struct MovedOsd(OsdId Osd, ImmutableArray<CrushLocation> Ancestors)
    {
        public CrushLocation Parent => Ancestors[0];
    }
}
