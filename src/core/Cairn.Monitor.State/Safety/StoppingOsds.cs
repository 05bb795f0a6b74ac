using Cairn.Maps;

namespace Cairn.Monitor.State.Safety;

/// <summary>The OSDs that already have permission to stop, and that safety checks therefore treat as down.</summary>
/// <param name="InMaintenance">The OSDs whose hosts are in maintenance mode.</param>
/// <param name="Leaving">The OSDs that an operation is stopping in order to replace or remove them.</param>
internal readonly record struct StoppingOsds(OsdId[] InMaintenance, OsdId[] Leaving)
{
    public IEnumerable<OsdId> All => InMaintenance.Concat(Leaving);

    /// <summary>Returns the remarks to append to a refusal, or an empty string if no OSD is stopping.</summary>
    public string Describe(OsdMap map)
    {
        string remarks = "";
        if (InMaintenance.Length > 0)
        {
            string hosts = string.Join(", ", OsdHostResolver.GetCrushHosts(map, InMaintenance));
            remarks += $" (already in maintenance mode: {hosts})";
        }

        if (Leaving.Length > 0)
        {
            remarks += $" (already being replaced or removed: {string.Join(", ", Leaving)})";
        }

        return remarks;
    }
}
