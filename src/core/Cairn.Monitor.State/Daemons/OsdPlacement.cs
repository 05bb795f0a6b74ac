using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>The place of a booting OSD in the CRUSH map.</summary>
/// <param name="Location">Empty if the CRUSH map is to be left as it is.</param>
/// <param name="Weight">In TiB. It applies only if the OSD is not in the CRUSH map yet.</param>
/// <param name="DeviceClass">It applies only if it is not empty, and the OSD has no class yet.</param>
internal sealed record OsdPlacement(ImmutableArray<CrushLocation> Location, double Weight, string DeviceClass)
{
    /// <summary>One clause for each part of the OSD's request that has not been granted.</summary>
    public ImmutableArray<string> Restrictions { get; init; } = [];

    /// <summary>Returns what an OSD has asked for.</summary>
    public static OsdPlacement From(OsdBooted boot)
    {
        IEnumerable<CrushLocation> location = boot.Location.Select(static l => new CrushLocation(l.Type, l.Name));
        return new OsdPlacement([.. location], boot.CrushWeight, boot.DeviceClass);
    }

    public OsdPlacement WithRestriction(string reason) => this with { Restrictions = Restrictions.Add(reason) };
}
