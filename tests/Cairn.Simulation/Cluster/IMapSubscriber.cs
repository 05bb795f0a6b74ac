using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Simulation.Cluster;

/// <summary>An OSD or client that the monitor tells of new maps.</summary>
public interface IMapSubscriber
{
    /// <param name="maps">One or more successive epochs; they may be known already, or not follow on what is known.</param>
    /// <param name="past">
    /// What the monitors have in their past near the receiver's newest epoch, by which it can tell whether they are the right ones.
    /// </param>
    /// <param name="oldest">The oldest map that the monitors keep.</param>
    void MapsReceived(IReadOnlyList<OsdMap> maps, MapPoint? past, Epoch oldest);
}
