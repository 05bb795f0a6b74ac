using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Simulation.Cluster;

/// <summary>An OSD or client that the monitor notifies of new maps.</summary>
public interface IMapSubscriber
{
    /// <param name="maps">
    /// One or more consecutive epochs. They may already be known, or may not follow the receiver's newest epoch.
    /// </param>
    /// <param name="historyPoint">
    /// A point in the monitors' map history near the receiver's newest epoch, with which it can verify that they share
    /// its history.
    /// </param>
    /// <param name="oldest">The oldest map that the monitors retain.</param>
    void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? historyPoint, Epoch oldest);
}
